// A branch's parent is the one that the user named at its creation, however names have been swapped since.
import assert from 'node:assert/strict';
import { formerStates } from '../../src/cluster/branches/create/former.js';
import { parentOf, type Branch } from '../../src/cluster/branches/registry/registry.js';
import { parseMoment } from '../../src/engine/moment.js';

const branch = (name: string, parentId: string, day: number, more: Partial<Branch> = {}): Branch => ({
  name,
  volumeId: `v-${name}`,
  parentId,
  lsn: '0/1',
  committedAt: null,
  createdAt: `2026-01-0${day}T00:00:00.000Z`,
  expiresAt: null,
  isProtected: false,
  state: 'ready',
  ...more,
});

describe("a branch's former states", () => {
  const all = [
    branch('first', '', 1, { lsn: '0/0', keptAt: '2026-01-03T00:00:00.000Z' }),
    branch('second', 'v-first', 3, { lsn: '0/50', keptAt: '2026-01-05T00:00:00.000Z' }),
    branch('main', 'v-first', 5, { lsn: '0/70' }),
    branch('dev_old', 'v-main', 6, { lsn: '0/80', lineId: 'v-dev_old' }),
    branch('dev', 'v-dev_old', 8, { lsn: '0/90', lineId: 'v-dev_old' }),
  ];
  const at = (name: string, moment: string): string[] =>
    formerStates(all, name, parseMoment(moment, new Date()));

  it('for a time are the branches that were put aside after it', () => {
    assert.deepEqual(at('main', '2026-01-02'), ['first', 'second']);
    assert.deepEqual(at('main', '2026-01-04'), ['second']);
    assert.deepEqual(at('main', '2026-01-06'), []);
    assert.deepEqual([at('dev', '2026-01-07'), at('dev', '2026-01-09')], [['dev_old'], []]);
  });

  it('for an LSN are the branches whose WAL it continues', () => {
    assert.deepEqual([at('main', '0/60'), at('main', '0/78')], [['first'], []]);
    assert.deepEqual([at('dev', '0/88'), at('dev', '0/78')], [['dev_old'], []]);
  });
});

describe("a branch's parent", () => {
  const main = branch('main', 'v-before', 4);
  const before = branch('before', '', 1, { keptAt: '2026-01-04T00:00:00.000Z' });

  it('is the main branch, also when a restore has put another in its place', () => {
    const all = [main, before, branch('dev', 'v-before', 3), branch('look', 'v-before', 5)];
    const of = (name: string): string | null =>
      parentOf(
        all,
        all.find((one) => one.name === name)!,
        'v-main',
      );
    assert.deepEqual([of('dev'), of('look'), of('main')], ['main', 'before', 'before']);
    assert.equal(parentOf([], branch('new', 'v-main', 5), 'v-main'), 'main');
  });

  it('stays the same when the branch is rewound repeatedly', () => {
    const line = { lineId: 'v-first' };
    const all = [
      branch('staging', 'v-main', 1),
      branch('first', 'v-staging', 2, line),
      branch('second', 'v-first', 3, line),
      branch('dev', 'v-second', 4, line),
      branch('of-second', 'v-second', 4),
    ];
    assert.equal(parentOf(all, all[3]!, 'v-main'), 'staging');
    assert.equal(parentOf(all, all[4]!, 'v-main'), 'second');
  });

  it('is the branch that it was made from, also after resets of that and of its kept state', () => {
    const until = (identity: string, day: number) => ({ identity, until: `2026-01-0${day}T00:00:00.000Z` });
    const kept = branch('older', 'v-main', 1, { identity: 'c', formerly: [until('a', 3), until('b', 5)] });
    const all = [
      kept,
      branch('masked', 'v-main', 3, { identity: 'a' }),
      branch('former', 'v-main', 5, { identity: 'b' }),
    ];
    const parents = [2, 4, 6].map((day) => parentOf(all, branch('child', 'v-older', day), 'v-main'));
    assert.deepEqual(parents, ['masked', 'former', 'older']);
    assert.equal(parentOf([kept], branch('child', 'v-older', 2), 'v-main'), null);
  });

  it('is null when it was deleted, or given up', () => {
    const gone = branch('before', '', 1, { isGivenUp: true });
    assert.equal(parentOf([gone], branch('dev', 'v-before', 2), 'v-main'), null);
    assert.equal(parentOf([], branch('dev', 'v-before', 2), 'v-main'), null);
  });
});
