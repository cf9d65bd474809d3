// The branch rows that storage nodes exchange: equal lists have the same digest, branches that are being made or were
// dropped long ago are left out, and invalid rows are refused.
import assert from 'node:assert/strict';
import { lsn } from '../../src/engine/lsn.js';
import { digestOf, parseAnnounced, announced, type BranchRow } from '../../src/storage/branch-row.js';

const DAY_MS = 24 * 3_600_000;
const member = { id: 'n1', host: 'localhost', port: 1, zone: '', voter: true };
const row = (volumeId: string, changed: Partial<BranchRow> = {}): BranchRow => ({
  volumeId,
  parentId: 'main',
  at: lsn(5000),
  configuration: { generation: 1, members: [member], writeQuorum: 1, readQuorum: 1 },
  state: 'ready',
  shares: true,
  droppedMs: 0,
  ...changed,
});

describe('updates about branches', () => {
  it('are the same whatever a node does with its own copy', () => {
    const here = [row('a'), row('b', { state: 'dropping', droppedMs: 10 }), row('c', { state: 'making' })];
    const there = [
      row('b', { state: 'dropped', droppedMs: 20, shares: false }),
      row('a', { state: 'elsewhere' }),
    ];
    assert.equal(digestOf(here, 30), digestOf(there, 30));
    assert.notEqual(digestOf(here, 30), digestOf([row('a'), row('b')], 30));
    assert.equal(digestOf([row('c', { state: 'making' })], 30), undefined);
    const told = parseAnnounced(JSON.parse(JSON.stringify(announced(here, 30))));
    assert.deepEqual(
      told.map(({ volumeId, state }) => [volumeId, state]),
      [
        ['a', 'ready'],
        ['b', 'dropped'],
      ],
    );
  });

  it('carry the highest commit LSN, but not that of the own copy', () => {
    const [commitLsn, ownLsn] = [lsn(900), lsn(800)];
    const here = [row('a', { commitLsn, ownLsn, lacksOldLog: true })];
    assert.equal(digestOf(here, 0), digestOf([row('a', { commitLsn })], 0));
    assert.notEqual(digestOf(here, 0), digestOf([row('a', { commitLsn: ownLsn })], 0));
    assert.deepEqual(parseAnnounced(announced(here, 0)), [row('a', { commitLsn, shares: false })]);
  });

  it('leave out branches that were dropped a month ago', () => {
    const dropped = [row('a', { state: 'dropped', droppedMs: 1 })];
    assert.equal(announced(dropped, 29 * DAY_MS).length, 1);
    assert.equal(digestOf(dropped, 31 * DAY_MS), undefined);
  });

  it('are refused when they are invalid', () => {
    const good = announced([row('a')], 0)[0]!;
    const bad: [unknown, string][] = [
      [{}, 'WIRE_BAD_VALUE'],
      [[null], 'WIRE_BAD_VALUE'],
      [[{ ...good, at: -1 }], 'WIRE_BAD_VALUE'],
      [[{ ...good, commitLsn: '1' }], 'WIRE_BAD_VALUE'],
      [[{ ...good, state: 'making' }], 'WIRE_BAD_VALUE'],
      [[{ ...good, state: 'dropped' }], 'WIRE_BAD_VALUE'],
      [[{ ...good, volumeId: '../../etc' }], 'USAGE_BRANCH'],
      [[{ ...good, volumeId: 'a.partial' }], 'USAGE_BRANCH'],
      [[{ ...good, parentId: '' }], 'USAGE_BRANCH'],
      [[{ ...good, configuration: null }], 'MEMBER_BAD_CONFIGURATION'],
    ];
    for (const [told, code] of bad) assert.throws(() => parseAnnounced(told), { code }, JSON.stringify(told));
  });
});
