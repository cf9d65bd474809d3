import { strict as assert } from 'node:assert';
import { lsn } from '../../src/engine/lsn.js';
import type { Configuration } from '../../src/engine/quorum/index.js';
import { heldByOthers, type KnownPeer } from '../../src/storage/volume/log/log-upkeep.js';

const HISTORY = [
  { epoch: 1, startLsn: lsn(100) },
  { epoch: 4, startLsn: lsn(500) },
];
const member = (id: string, voter = true): Configuration['members'][number] => ({
  id,
  host: 'h',
  port: 1,
  zone: '',
  voter,
});
const configuration = (...members: Configuration['members'][number][]): Configuration => ({
  generation: 1,
  writeQuorum: 2,
  readQuorum: 2,
  members,
});
const peer = (id: string, about: Partial<NonNullable<KnownPeer['status']>> = {}): KnownPeer => ({
  id,
  status: { history: HISTORY, scl: lsn(900), voter: true, damaged: [], ...about },
});

describe('WAL that all other voters have', () => {
  const three = configuration(member('1'), member('2'), member('3'));
  const held = (volume: Configuration | null, ...peers: KnownPeer[]): number =>
    heldByOthers('1', { history: HISTORY, end: lsn(800) }, volume, peers);

  it('ends where the shortest of them does, and no later than what is committed', () => {
    assert.equal(held(three, peer('2'), peer('3')), 800);
    assert.equal(held(three, peer('2'), peer('3', { scl: lsn(650) })), 650);
  });

  it('ends where the epoch history of a voter differs', () => {
    assert.equal(held(three, peer('2'), peer('3', { history: HISTORY.slice(0, 1) })), 500);
    assert.equal(held(three, peer('2'), peer('3', { history: [{ epoch: 2, startLsn: lsn(100) }] })), 0);
  });

  it("is empty when a voter's status is unknown or shows a loss, or when there is no other", () => {
    assert.equal(held(three, peer('2')), 0);
    assert.equal(held(three, peer('2'), { id: '3', status: null }), 0);
    assert.equal(held(three, peer('2'), peer('3', { voter: false })), 0);
    const damaged = [{ begin: lsn(700), end: lsn(710), file: 'x' }];
    assert.equal(held(three, peer('2'), peer('3', { damaged })), 0);
    assert.equal(held(configuration(member('1')), peer('2')), 0);
    assert.equal(held(null, peer('2'), peer('3')), 0);
  });

  it('need not be on a member without a vote', () => {
    const joining = configuration(member('1'), member('2'), member('4', false));
    assert.equal(held(joining, peer('2'), peer('4', { scl: lsn(0), voter: false })), 800);
  });
});
