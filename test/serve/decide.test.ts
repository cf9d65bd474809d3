/** Scripted cases of the rules by which hosts admit each other, and wait for each other. */
import assert from 'node:assert/strict';
import {
  decide,
  obstacleOfCopy,
  obstacleOfJoin,
  type Holding,
  type PeerAnswer,
  type PeerReport,
} from '../../src/serve/forming/decide.js';

const PEERS = ['db1', 'db2', 'db3'];

function member(more: Partial<Extract<Holding, { kind: 'cluster' }>> = {}): Holding {
  const usual = { id: 'v', generation: 5, isSelfSufficient: false, isCopy: false, isJoining: false };
  return { kind: 'cluster', ...usual, isWaiting: false, ...more };
}

const reportOf = (instance: string, holding: Holding): PeerReport => ({
  instance,
  changes: 0,
  peers: PEERS,
  holding,
});
const says = (peer: string, holding: Holding): PeerAnswer => ({ peer, report: reportOf(peer, holding) });
const silent = (peer: string): PeerAnswer => ({ peer, report: null, problem: 'does not answer' });

describe('a host whose directory is a copy', () => {
  const copy = member({ isCopy: true });
  const ofDb2 = (db1: PeerAnswer, db3: PeerAnswer, absent: string[]): string | null =>
    obstacleOfCopy(reportOf('db2', copy), [db1, says('db2', copy), db3], absent);

  it('waits for a single absent voter, which may have the only copy of a commit', () => {
    assert.match(ofDb2(silent('db1'), says('db3', member()), ['db1'])!, /commits that only db1 has/);
  });

  it('waits for an absent voter beside another copy', () => {
    assert.match(ofDb2(silent('db1'), says('db3', copy), ['db1', 'db3'])!, /db1 or db3/);
  });

  it('starts when all voters answer, or are copies that wait for it', () => {
    assert.equal(ofDb2(says('db1', member()), says('db3', member()), []), null);
    assert.equal(ofDb2(says('db1', copy), says('db3', copy), ['db1', 'db3']), null);
  });
});

describe('an empty host', () => {
  const nothing: Holding = { kind: 'nothing' };
  const ofDb2 = (db1: Holding): unknown =>
    decide(reportOf('db2', nothing), [says('db1', db1), says('db2', nothing), says('db3', nothing)], null);

  it('does not keep a restored host waiting by asking it for an invitation', () => {
    assert.deepEqual(ofDb2(member({ isSelfSufficient: true, isWaiting: true })), {
      step: 'wait',
      reason: 'db1 has the cluster, and is not running yet',
    });
    assert.deepEqual(ofDb2(member({ isSelfSufficient: true })), { step: 'join', through: ['db1'] });
  });
});

describe('a member that is asked for an invitation', () => {
  type States = Parameters<typeof obstacleOfJoin>[2];
  const ask = (self: string, peers: string, own = PEERS, states: States = new Map()): string | null =>
    obstacleOfJoin({ address: self, self, peers: peers.split(',') }, own, states);

  it('admits a host that it names, or that names most of its hosts', () => {
    assert.equal(ask('db3', 'db1,db3'), null);
    assert.equal(ask('db4', 'db1,db2,db3,db4,db5'), null);
    assert.equal(ask('db4', 'db1,db2,db4'), null);
  });

  it('refuses a host of another cluster that names one of its hosts by mistake', () => {
    assert.match(ask('test1', 'test1,test2,db3')!, /does not expect this one.*aurora host add test1$/);
    assert.match(ask('test1', 'test1,db2', ['db1', 'db2'])!, /does not expect/);
  });

  it("follows the cluster's list before any list of peers", () => {
    assert.equal(ask('test1', 'test1,db3', PEERS, new Map([['test1', 'invited']])), null);
    assert.match(ask('db3', 'db1,db2,db3', PEERS, new Map([['db3', 'removed']]))!, /was removed/);
  });
});
