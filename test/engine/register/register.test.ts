// The register's rules one by one; test/sim/register.test.ts has them all at once, under faults.
import assert from 'node:assert/strict';
import { defaultQuorum, quorumOf, type Configuration } from '../../../src/engine/quorum/index.js';
import {
  DocumentChange,
  RegisterAcceptor,
  Round,
  asOf,
  refillOf,
  type MembersDocument,
  type RegisterRecord,
  type RegisterState,
  type Standing,
  type Value,
} from '../../../src/engine/register/index.js';
import { TEXT_BYTES_MAX } from '../../../src/engine/register/value.js';
import { successor } from '../../../src/engine/register/value.js';

function configuration(generation: number, ...voters: string[]): Configuration {
  const members = voters.map((id) => ({ id, host: 'h', port: 1, zone: '', voter: true }));
  return { generation, members, ...defaultQuorum(voters.length) };
}

function documentOf(members: Configuration, more: object = {}): MembersDocument {
  return { configuration: members, retired: [], replacing: {}, homes: {}, hosts: [], ...more };
}

const THREE = configuration(1, 'a', 'b', 'c');
const ballot = (number: number, by = 'x'): { number: number; by: string } => ({ number, by });
const value = (version: number, members = THREE): Value => ({
  version,
  text: JSON.stringify(documentOf(members)),
  changes: [`change ${version}`],
});

/** A node whose standing the test sets. */
class Node {
  record: RegisterRecord | null = null;
  standing: Standing = { amnesia: false, life: 0, lives: {}, configuration: THREE, isVoter: true };
  private acceptor = this.start();

  start(): RegisterAcceptor {
    const memory = {
      load: () => this.record,
      save: (record: RegisterRecord | null) => void (this.record = record),
    };
    return (this.acceptor = new RegisterAcceptor(memory, () => this.standing));
  }

  get it(): RegisterAcceptor {
    return this.acceptor;
  }
}

describe('register: a node', () => {
  it('keeps its promise over a restart, and accepts its ballot again', () => {
    const node = new Node();
    assert.ok(node.it.prepare({ ballot: ballot(5), generation: 1 }).granted);
    node.start();
    assert.ok(!node.it.accept({ ballot: ballot(4, 'z'), generation: 1, value: value(1) }).granted);
    assert.ok(!node.it.prepare({ ballot: ballot(5, 'w'), generation: 1 }).granted);
    assert.ok(node.it.accept({ ballot: ballot(5), generation: 1, value: value(1) }).granted);
    assert.deepEqual(node.start().peek().accepted, { ballot: ballot(5), value: value(1) });
  });

  it('grants nothing in another generation than its own', () => {
    const node = new Node();
    for (const generation of [0, 2])
      assert.ok(!node.it.prepare({ ballot: ballot(1), generation }).granted, `generation ${generation}`);
    node.standing = { ...node.standing, configuration: null };
    assert.ok(!node.it.prepare({ ballot: ballot(1), generation: 0 }).granted);
    assert.equal(node.record, null);
  });

  it('is unchanged when its disk refuses a write', () => {
    const refuses = {
      load: () => null,
      save: () => {
        throw new Error('full');
      },
    };
    const acceptor = new RegisterAcceptor(refuses, () => new Node().standing);
    assert.throws(() => acceptor.prepare({ ballot: ballot(1), generation: 1 }), /full/);
    assert.equal(acceptor.peek().promised, null);
  });

  it('has no vote in a new disk generation until it was refilled', () => {
    const node = new Node();
    node.it.prepare({ ballot: ballot(1), generation: 1 });
    node.standing = { ...node.standing, life: 2 };
    assert.ok(!node.it.votes);
    assert.ok(!node.it.prepare({ ballot: ballot(9), generation: 1 }).granted);
    node.it.refill({ life: 1, promised: ballot(8), accepted: null });
    assert.ok(!node.it.votes, 'that was about another life');
    node.it.refill({ life: 2, promised: ballot(8), accepted: null });
    assert.ok(node.it.votes);
    assert.ok(!node.it.prepare({ ballot: ballot(7), generation: 1 }).granted);
  });

  it('votes in any disk generation if it never took part, but not if it may have forgotten something', () => {
    const node = new Node();
    node.standing = { ...node.standing, life: 3 };
    assert.ok(node.it.votes, 'of an older release, perhaps');
    node.standing = { ...node.standing, amnesia: true };
    node.start();
    node.standing = { ...node.standing, amnesia: false, life: 4 };
    assert.ok(!node.start().votes);
    node.it.refill({ life: 4, promised: null, accepted: null });
    assert.ok(node.start().votes, 'also when all start at once, and the register was never used');
  });

  it('has forgotten nothing when it is new, whichever configuration it got first', () => {
    const node = new Node();
    node.standing = { ...node.standing, amnesia: true, configuration: null };
    node.start();
    node.standing = { ...node.standing, configuration: THREE, isVoter: false };
    node.it.reconsider();
    node.standing = { ...node.standing, amnesia: false, life: 1, isVoter: true };
    assert.ok(node.it.votes);
    // An old configuration called it new; the present one comes before it votes again.
    const lost = new Node();
    lost.standing = { ...lost.standing, amnesia: true, isVoter: false };
    lost.start();
    lost.standing = { ...lost.standing, isVoter: true };
    lost.it.reconsider();
    lost.standing = { ...lost.standing, amnesia: false, life: 1 };
    assert.ok(!lost.it.votes);
  });
});

const state = (more: Partial<RegisterState> = {}): RegisterState => {
  return {
    granted: true,
    votes: true,
    promised: null,
    accepted: null,
    life: 0,
    lives: {},
    generation: 1,
    ...more,
  };
};

describe('register: the refill', () => {
  const standing: Standing = { amnesia: false, life: 1, lives: {}, configuration: THREE, isVoter: true };
  const b = state({ lives: { a: 1 }, promised: ballot(9), accepted: { ballot: ballot(3), value: value(3) } });
  const c = state({ lives: { a: 1 }, promised: ballot(4), accepted: { ballot: ballot(4), value: value(4) } });

  it('adopts the highest promise and accepted value of enough others', () => {
    const told = new Map([
      ['b', b],
      ['c', c],
    ]);
    assert.deepEqual(refillOf('a', standing, told), { life: 1, promised: ballot(9), accepted: c.accepted });
  });

  it('counts no node that has not recorded the new disk generation, holds another generation or does not vote', () => {
    for (const wrong of [{ lives: {} }, { generation: 2 }, { votes: false }]) {
      const told = new Map([
        ['b', b],
        ['c', { ...c, ...wrong }],
      ]);
      assert.equal(refillOf('a', standing, told), null, JSON.stringify(wrong));
    }
  });

  it('accepts the answer of the only other node of two copies, and fails without any', () => {
    const two = { ...standing, configuration: configuration(1, 'a', 'b') };
    assert.deepEqual(refillOf('a', two, new Map([['b', b]]))?.promised, ballot(9));
    assert.equal(refillOf('a', { ...standing, configuration: configuration(1, 'a') }, new Map()), null);
  });
});

describe('register: a round', () => {
  const promised = (...answers: [string, RegisterState][]): Round => {
    const round = new Round(ballot(5), quorumOf(THREE));
    for (const [id, answer] of answers) round.onPrepared(id, answer);
    return round;
  };

  it('reads the value that was accepted last', () => {
    const [old, now] = [3, 4].map((n) => state({ accepted: { ballot: ballot(n), value: value(n) } }));
    assert.equal(promised(['a', now!], ['b', old!]).read?.version, 4);
    assert.equal(promised(['a', state()], ['b', state()]).read, null);
  });

  it('does not count an answer from a disk generation that has ended, whichever node reports that and when', () => {
    const knowing = state({ lives: { a: 1 } });
    assert.ok(!promised(['a', state()], ['b', knowing]).isPrepared);
    assert.ok(!promised(['b', knowing], ['a', state()]).isPrepared);
    assert.ok(promised(['b', knowing], ['a', state({ life: 1 })]).isPrepared);
  });

  it('is done when the present members and those that the document begins have accepted', () => {
    const next = quorumOf(configuration(2, 'a', 'b', 'c', 'd'));
    const round = promised(['a', state()], ['b', state()]);
    round.accept(value(1), next);
    round.onAccepted('a', state());
    round.onAccepted('b', state());
    assert.ok(!round.isAccepted, 'two of four');
    round.onAccepted('d', state());
    assert.ok(round.isAccepted);
  });
});

describe('register: a change', () => {
  const now = quorumOf(THREE);
  const named = (name: string): DocumentChange => new DocumentChange(name, (before) => asOf(THREE, before));

  it('is not made again when an earlier attempt made it', () => {
    const change = named('mine');
    const { value: first } = change.proposal(null, now);
    const { value: then } = named('theirs').proposal(first, now);
    assert.equal(then?.version, 2);
    assert.deepEqual(change.proposal(then, now), { value: then, next: null, then: 'done' });
    const { value: instead } = named('theirs').proposal(null, now);
    assert.equal(change.proposal(instead, now).value?.version, 2, 'it was not made');
  });

  it('reports an unknown outcome when too many others followed', () => {
    const change = named('mine');
    let { value: latest } = change.proposal(null, now);
    for (let i = 0; i < 16; i++) latest = successor(latest, latest!.text, `theirs ${i}`);
    assert.throws(() => change.proposal(latest, now), { code: 'DOCUMENT_UNSURE' });
  });

  it('continues with the members that it finds', () => {
    const read = value(1, configuration(2, 'a', 'b'));
    const { value: same, next, then } = named('mine').proposal(read, now);
    assert.deepEqual([same, next?.generation, then], [read, 2, 'behind']);
  });

  it('keeps the fields that a later release has added', () => {
    const read = { ...value(1), text: JSON.stringify(documentOf(THREE, { later: [1, 2] })) };
    const changed = named('mine').proposal(read, now).value!;
    assert.deepEqual((JSON.parse(changed.text) as { later: unknown }).later, [1, 2]);
  });

  it('refuses a document that is too long or that it cannot read', () => {
    const long = new DocumentChange('long', () => documentOf(THREE, { text: 'x'.repeat(TEXT_BYTES_MAX) }));
    assert.throws(() => long.proposal(null, now), { code: 'DOCUMENT_TOO_LONG' });
    assert.throws(() => named('mine').proposal({ ...value(1), text: '{}' }, now), {
      code: 'DOCUMENT_UNREADABLE',
    });
  });
});
