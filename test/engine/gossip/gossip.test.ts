// The parts of gossip on their own: merging updates is commutative, associative and idempotent, so that no
// order of messages matters; messages keep their bounds whatever a member knows, and fit the wire; what
// breaks a bound is refused whole; any sound message, however wild its claims, leaves the machine within its
// bounds and its own update above all claims about it.
import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { isDbError } from '../../../src/base/errors.js';
import { lsn } from '../../../src/engine/lsn.js';
import { digestOf, emptyVector, fitUpdates, isNewer, join } from '../../../src/engine/gossip/members.js';
import {
  Gossip,
  ADDRESS_BYTES_MAX,
  COUNTER_MAX,
  ID_BYTES_MAX,
  MEMBERS_MAX,
  MESSAGE_KINDS,
  STATUSES,
  type GossipMessage,
  type LocalState,
  type MemberUpdate,
} from '../../../src/engine/gossip/index.js';
import { gossipBody, gossipIn } from '../../../src/net/codecs.js';
import * as m from '../../../src/net/messages.js';

const STATE: LocalState = {
  epoch: 1,
  scl: lsn(1),
  commitLsn: lsn(1),
  appliedLsn: lsn(1),
  gcLsn: lsn(0),
  load: 0,
  condition: 'ok',
};

/** A version of an incarnation has one content: what the laws ask for. */
const updateOf = (
  id: string,
  incarnation: number,
  status: (typeof STATUSES)[number],
  version: number,
): MemberUpdate => ({
  id,
  incarnation,
  status,
  vector: { ...emptyVector(`${id}:1`), version, scl: lsn(incarnation * 1000 + version) },
});

const anyNews = (ids: fc.Arbitrary<string>, countMax = 4): fc.Arbitrary<MemberUpdate> =>
  fc
    .tuple(ids, fc.nat(countMax), fc.constantFrom(...STATUSES), fc.nat(countMax))
    .map((parts) => updateOf(...parts));

const ids = fc.constantFrom('a', 'b', 'c', 'self', 'd');

const anyMessage: fc.Arbitrary<GossipMessage> = fc
  .record({
    kind: fc.constantFrom(...MESSAGE_KINDS),
    seq: fc.nat(0xffff_ffff),
    target: ids,
    digest: fc.uniqueArray(anyNews(ids, 100_000).map(digestOf), { maxLength: 5, selector: ({ id }) => id }),
    news: fc.array(anyNews(ids, 100_000), { maxLength: 5 }),
    wants: fc.array(ids, { maxLength: 5 }),
  })
  .map((message) => ({
    ...message,
    target: ['ping-req', 'relayed-ack'].includes(message.kind) ? message.target : '',
    digest: message.kind === 'ping' ? message.digest : [],
    wants: message.kind === 'ack' ? message.wants : [],
  }));

function machine(id = 'self', seeds: string[] = ['a', 'b']): Gossip {
  return new Gossip({
    id,
    address: `${id}:1`,
    incarnation: 10_000,
    seeds: seeds.map((seed) => ({ id: seed, address: `${seed}:1` })),
    intervalMs: 1000,
    random: () => 0.5,
    nowMs: 0,
  });
}

const message = (kind: GossipMessage['kind'], parts: Partial<GossipMessage> = {}): GossipMessage => ({
  kind,
  seq: 1,
  target: '',
  digest: [],
  news: [],
  wants: [],
  ...parts,
});

describe('gossip: updates', () => {
  const one = anyNews(fc.constant('x'));

  it('merge to the same result in any order, any number of times', async () => {
    await fc.assert(
      fc.property(one, one, one, (a, b, c) => {
        assert.deepEqual(join(a, b), join(b, a));
        assert.deepEqual(join(join(a, b), c), join(a, join(b, c)));
        assert.equal(join(a, a), a);
        const both = join(a, b);
        assert.equal(join(both, b), both);
      }),
    );
  });

  it('are newer exactly when merging them changes something', async () => {
    await fc.assert(
      fc.property(one, one, (a, b) => {
        assert.equal(isNewer(digestOf(b), digestOf(a)), join(a, b) !== a);
      }),
    );
  });

  it('let a higher incarnation overrule death, and a suspicion overrule any version of "alive"', () => {
    assert.equal(join(updateOf('x', 1, 'dead', 9), updateOf('x', 2, 'alive', 1)).status, 'alive');
    const suspect = join(updateOf('x', 2, 'alive', 9), updateOf('x', 2, 'suspect', 1));
    assert.deepEqual([suspect.status, suspect.vector.version], ['suspect', 9]);
  });
});

describe("within gossip's bounds,", () => {
  const longId = (i: number): string => `${i}-`.padEnd(ID_BYTES_MAX, 'x');
  const flood = Array.from({ length: MEMBERS_MAX + 50 }, (_, i) => {
    const news = updateOf(longId(i), 1, 'alive', 1);
    return { ...news, vector: { ...news.vector, address: 'h'.repeat(ADDRESS_BYTES_MAX) } };
  });

  it('a member that knows the most members, with the longest names, still sends valid messages that fit a frame', () => {
    const gossip = machine();
    for (const news of flood) gossip.receive('a', message('news', { news: [news] }), 0);
    assert.equal(gossip.view(0).members.length, MEMBERS_MAX);
    assert.equal(gossip.counters.membersRefused, 53); // self and two seeds have their place
    const receiver = machine('b', ['self']);
    const out = gossip.tick(1000, () => STATE);
    const ping = message('ping', { digest: [digestOf(updateOf('unknown', 0, 'dead', 0))] });
    out.push(...gossip.receive('b', ping, 1000));
    out.push(
      ...gossip.receive(
        'b',
        message('ack', { wants: flood.slice(0, MEMBERS_MAX).map(({ id }) => id) }),
        1000,
      ),
    );
    assert.deepEqual(
      out.map((one) => one.message.kind),
      ['ping', 'ack', 'news'],
    );
    for (const { message: sent } of out) {
      const frame = m.encodeFrame(m.Gossip, gossipBody(sent));
      assert.ok(frame.length < m.GOSSIP_BYTES_MAX, `${sent.kind} of ${frame.length} bytes`);
      const arrived = gossipIn(m.decodeFrame(frame))!;
      assert.deepEqual(arrived, sent);
      receiver.receive('self', arrived, 0);
    }
  });

  it('updates that do not fit one message are sent with the next ones', () => {
    const all = flood.slice(0, 400);
    const sender = new Gossip({
      id: 'self',
      address: 'self:1',
      incarnation: 1,
      seeds: [],
      intervalMs: 1000,
      nowMs: 0,
      random: Math.random,
    });
    for (const news of all) sender.receive('a', message('news', { news: [news] }), 0);
    const receiver = machine('b', ['self']);
    let exchanges = 0;
    for (; receiver.view(0).members.length < 402 && exchanges < 20; exchanges++) {
      const ping = receiver
        .tick((exchanges + 1) * 5000, () => STATE)
        .find((out) => out.message.kind === 'ping');
      for (const { message: answer } of sender.receive('b', ping?.message ?? message('ping'), 0))
        receiver.receive('self', answer, (exchanges + 1) * 5000);
    }
    assert.ok(exchanges > 1 && exchanges < 20, `${exchanges} exchanges`);
  });

  it('fitNews takes each member once', () => {
    const news = updateOf('x', 1, 'alive', 1);
    assert.deepEqual(fitUpdates([news, news]), [news]);
  });

  const sound = updateOf('c', 1, 'alive', 1);
  const bad: [string, GossipMessage][] = [
    ['an empty id', message('news', { news: [{ ...sound, id: '' }] })],
    ['an id that is too long', message('news', { news: [{ ...sound, id: 'x'.repeat(ID_BYTES_MAX + 1) }] })],
    ['an id that would write to a terminal', message('news', { news: [{ ...sound, id: 'a\x1b[2J' }] })],
    [
      'an incarnation that cannot be counted to',
      message('news', { news: [{ ...sound, incarnation: COUNTER_MAX + 1 }] }),
    ],
    [
      'a negative version',
      message('news', { news: [{ ...sound, vector: { ...sound.vector, version: -1 } }] }),
    ],
    ['a load above all', message('news', { news: [{ ...sound, vector: { ...sound.vector, load: 1001 } }] })],
    [
      'an address that is too long',
      message('news', {
        news: [{ ...sound, vector: { ...sound.vector, address: 'h'.repeat(ADDRESS_BYTES_MAX + 1) } }],
      }),
    ],
    ['too much news', message('news', { news: flood.slice(0, 400) })],
    ['too long a digest', message('ping', { digest: flood.map(digestOf) })],
    ['a digest where none belongs', message('ack', { digest: [digestOf(sound)] })],
    ['a digest with a member twice', message('ping', { digest: [digestOf(sound), digestOf(sound)] })],
    ['wants where none belong', message('news', { wants: ['a'] })],
    ['a ping-req without a target', message('ping-req')],
    ['a fraction', message('ping', { seq: 1.5 })],
  ];
  for (const [what, wrong] of bad)
    it(`${what} is refused, and nothing of the message counts`, () => {
      const gossip = machine();
      const mixed = { ...wrong, news: [updateOf('d', 1, 'alive', 1), ...wrong.news] };
      assert.throws(
        () => gossip.receive('a', mixed, 0),
        (err) => isDbError(err, 'GOSSIP_BAD_MESSAGE'),
      );
      assert.deepEqual(
        gossip.view(0).members.map(({ id }) => id),
        ['a', 'b', 'self'],
      );
    });

  it('a frame longer than any gossip is refused before it is decoded', () => {
    const frame = m.encodeFrame(m.Gossip, gossipBody(message('news')));
    const long = Buffer.concat([frame, Buffer.alloc(m.GOSSIP_BYTES_MAX)]);
    assert.throws(
      () => m.decodeFrame(long),
      (err) => isDbError(err, 'WIRE_TOO_LONG'),
    );
  });
});

describe('gossip: a machine among liars', () => {
  it('keeps its own update above all claims about it, never goes back, and stays within its bounds, whatever valid messages say', async () => {
    await fc.assert(
      fc.property(fc.array(fc.tuple(ids, anyMessage, fc.nat(3000)), { maxLength: 40 }), (steps) => {
        const gossip = machine();
        let now = 0;
        let incarnation = gossip.incarnation;
        for (const [from, incoming, passes] of steps) {
          now += passes;
          const out = [...gossip.receive(from, incoming, now), ...gossip.tick(now, () => STATE)];
          assert.ok(gossip.incarnation >= incarnation);
          incarnation = gossip.incarnation;
          for (const item of [...incoming.news, ...incoming.digest])
            if (item.id === 'self' && from !== 'self')
              assert.ok(item.incarnation <= incarnation, 'someone is ahead of its own incarnation');
          const self = gossip.view(now).members.find((member) => member.self)!;
          assert.equal(self.state, 'alive');
          assert.ok(out.length <= 8);
          for (const { to, message: sent } of out) {
            assert.notEqual(to, 'self');
            machine('other', []).receive('self', sent, 0); // throws on a message that is not sound
          }
        }
      }),
    );
  });

  it('takes on a bounded number of probes for others, and answers for them once', () => {
    const gossip = machine();
    const asked = Array.from({ length: 100 }, (_, i) =>
      gossip.receive('b', message('ping-req', { seq: i + 1, target: 'a' }), 0),
    ).flat();
    assert.equal(asked.length, 64);
    const { seq } = asked[0]!.message;
    assert.deepEqual(gossip.receive('b', message('ack', { seq }), 0), [], 'not the one that was probed');
    const [answer] = gossip.receive('a', message('ack', { seq }), 0);
    assert.deepEqual(
      [answer?.to, answer?.message.kind, answer?.message.seq, answer?.message.target],
      ['b', 'relayed-ack', 1, 'a'],
    );
    assert.deepEqual(gossip.receive('a', message('ack', { seq }), 0), []);
  });

  it('declares no member dead whose messages it could not read during a pause (SIGSTOP, a jump of the clock)', () => {
    const gossip = machine();
    const [ping] = gossip.tick(0, () => STATE);
    for (let now = 200; now <= 1200; now += 200) gossip.tick(now, () => STATE);
    const stateOf = (now: number): string =>
      gossip.view(now).members.find(({ id }) => id === ping!.to)!.state;
    gossip.receive(
      'b',
      message('news', { news: [updateOf('a', 1, 'suspect', 1), updateOf('b', 1, 'suspect', 1)] }),
      1200,
    );
    const late = 1200 + 3_600_000;
    gossip.tick(late, () => STATE);
    gossip.tick(late + 200, () => STATE);
    assert.equal(stateOf(late + 200), 'suspect');
    for (let now = late + 400; now < late + 8000; now += 200) gossip.tick(now, () => STATE);
    assert.equal(stateOf(late + 8000), 'dead');
  });

  it('passes a rumour on unasked, a bounded number of times', () => {
    const gossip = machine();
    const news = [updateOf('c', 1, 'alive', 1)];
    gossip.receive('a', message('news', { news }), 0);
    const pings: GossipMessage[] = [];
    for (let now = 500; pings.length < 12; now += 500)
      for (const { to, message: sent } of gossip.tick(now, () => STATE)) {
        pings.push(sent);
        gossip.receive(to, message('ack', { seq: sent.seq }), now);
      }
    const told = pings.map((ping) => ping.news.some(({ id }) => id === 'c'));
    assert.deepEqual(told, [...Array(7).fill(true), ...Array(5).fill(false)]); // 3 log2(4 members + 1), rounded up
  });

  it('probes a silent member through others', () => {
    const gossip = machine();
    const [ping] = gossip.tick(0, () => STATE);
    const target = ping!.to;
    assert.deepEqual(
      gossip.tick(200, () => STATE),
      [],
    );
    const [request] = gossip.tick(500, () => STATE);
    assert.deepEqual([request?.message.kind, request?.message.target], ['ping-req', target]);
    gossip.receive(request!.to, message('relayed-ack', { seq: request!.message.seq, target }), 700);
    gossip.tick(1000, () => STATE);
    gossip.tick(1400, () => STATE);
    assert.deepEqual([gossip.counters.rounds, gossip.counters.probesFailed], [2, 0]);
  });
});

describe('gossip: the details of a vector', () => {
  const details = { logStart: lsn(1), archivedLsn: lsn(2), freeBytes: 3, factsHash: '0123456789abcdef' };
  const plain = updateOf('a', 1, 'alive', 2);
  const detailed: MemberUpdate = { ...plain, vector: { ...plain.vector, details } };
  const carrying = (...news: MemberUpdate[]): GossipMessage => ({
    kind: 'news',
    seq: 0,
    target: '',
    digest: [],
    news,
    wants: [],
  });

  it('travel in the frame', () => {
    const body = gossipBody(carrying(detailed, plain));
    assert.deepEqual(gossipIn(m.decodeFrame(m.encodeFrame(m.Gossip, body))), carrying(detailed, plain));
  });

  it('are refused with an invalid hash', () => {
    const vector = { ...plain.vector, details: { ...details, factsHash: 'x' } };
    assert.throws(
      () => machine().receive('a', carrying({ ...plain, vector }), 0),
      (err) => isDbError(err, 'GOSSIP_BAD_MESSAGE'),
    );
  });

  it('are sent to the members at once when the facts change, also to one that was configured later', () => {
    const gossip = machine('self', ['a']);
    gossip.setSeeds(
      ['a', 'b'].map((id) => ({ id, address: `${id}:1` })),
      0,
    );
    const receivers = (nowMs: number, factsHash: string): string[] => {
      const state = (): LocalState => ({ ...STATE, details: { ...details, factsHash } });
      const out = [nowMs, nowMs + 500].flatMap((now) => gossip.tick(now, state));
      return out.flatMap(({ to, message }) => (message.kind === 'news' ? [to] : [])).sort();
    };
    assert.deepEqual(receivers(0, details.factsHash), []);
    assert.deepEqual(receivers(1000, details.factsHash), []);
    assert.deepEqual(receivers(2000, 'f'.repeat(16)), ['a', 'b']);
  });
});
