/** A short run of npm run verify:redo, and the bits of visibility maps that the verifier lets pass. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import path from 'node:path';
import { LOADER } from '../helpers/loader.js';
import { isLeftOutOfLog } from '../../src/engine/verify/verifier.js';
import { succeeded } from '../helpers/fixture.js';

describe('npm run verify:redo', function () {
  this.timeout(300_000);

  it('finds every page of a copied database as PostgreSQL made it', () => {
    const args = [...LOADER, path.join(import.meta.dirname, 'redo.ts'), 'copied-maps'];
    const { stdout } = succeeded(spawnSync(process.execPath, args, { encoding: 'utf8' }));
    assert.equal(stdout.match(/^\d{3,} pages compared, all as PostgreSQL made them$/gm)?.length, 2);
    for (const type of ['Heap/LOCK', 'Heap2/VISIBLE', 'Btree/', 'Gin/', 'Gist/', 'SPGist/', 'Hash/', 'BRIN/'])
      assert.ok(stdout.includes(`\n${type}`), type);
  });

  it('excuses only a bit that was missing before a lock', () => {
    assert.ok(isLeftOutOfLog('Heap/LOCK', { before: 0, ours: 0, theirs: 1 }));
    assert.ok(!isLeftOutOfLog('Heap/LOCK', { before: 3, ours: 0, theirs: 1 }), 'cleared too much');
    assert.ok(!isLeftOutOfLog('Heap/LOCK', { before: 3, ours: 3, theirs: 1 }), 'cleared too little');
    assert.ok(!isLeftOutOfLog('Heap2/VISIBLE', { before: 0, ours: 0, theirs: 1 }), 'not set');
  });
});
