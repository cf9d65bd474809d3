/** A suggestion for an unknown command is of the same kind, and never removes or stops anything. */
import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { proposal } from '../../src/cli/hints/proposal.js';

const NAMES = readdirSync(path.resolve(import.meta.dirname, '../../commands'), {
  recursive: true,
  encoding: 'utf8',
})
  .filter((file) => file.endsWith('.ts'))
  .map((file) => file.slice(0, -'.ts'.length).replace(path.sep, ' '));

describe('the suggestion for an unknown command', () => {
  it('is of the same kind, or the one that was misspelt', () => {
    const expected = {
      'replica create r1': 'replica add',
      'storage create': 'storage add',
      'branch add dev': 'branch create',
      'storage show': 'storage status',
      'storage ls': 'storage list',
      'replica status': 'replica list',
      'backup status': 'backup show',
      'backup now': 'backup start',
      show: 'status',
      strat: 'start',
      'replicas list': 'replica list',
      storag: 'storage',
      pgdump: 'pg_dump',
      'compute create': null,
      'replica delete r1': null,
      stpo: null,
    };
    const given = Object.keys(expected).map((typed) => [typed, proposal(typed, NAMES)]);
    assert.deepEqual(Object.fromEntries(given), expected);
  });

  it('is never a destructive command, whichever letter is missing or wrong', () => {
    for (const name of NAMES)
      for (let i = 0; i < name.length; i++)
        for (const letter of ['', 'x']) {
          const typed = name.slice(0, i) + letter + name.slice(i + 1);
          assert.doesNotMatch(
            proposal(typed, NAMES) ?? '',
            /remove|delete|drop|stop|restart|restore|reset|replace|promote/,
            typed,
          );
        }
  });
});
