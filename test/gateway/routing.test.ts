/** A gateway's routing, and the sessions that it ends, from the storage nodes' reports on the computes. */
import assert from 'node:assert/strict';
import { DEFAULT_FAILOVER_TIMES, type NodeReport } from '../../src/engine/computes/policy.js';
import type { KnownCompute } from '../../src/engine/computes/types.js';
import { lsn } from '../../src/engine/lsn.js';
import {
  endOf,
  guardedBalance,
  NOWHERE,
  pickReader,
  routingOf,
  type Routing,
} from '../../src/gateway/routing.js';
import { knownCompute } from '../helpers/known-compute.js';

const RULES = { readQuorum: 2, lagMsMax: 10_000, times: DEFAULT_FAILOVER_TIMES };
const SILENT = 60_000;

const primary = (name: string, more: Partial<KnownCompute> = {}): KnownCompute =>
  knownCompute(name, { role: 'primary', ...more });
const report = (nodeId: string, computes: KnownCompute[], sinceMs = 100): NodeReport => ({
  nodeId,
  sinceMs,
  heardForMs: 60_000,
  view: { promisedEpoch: 3, promisedTo: 'p:1', commitLsn: lsn(100), computes },
});
/** Three nodes that all say the same. */
const all = (...computes: KnownCompute[]): NodeReport[] => ['1', '2', '3'].map((id) => report(id, computes));
const names = ({ writer, readers }: Routing): [string | null, string[]] => [
  writer?.name ?? null,
  readers.map(({ name }) => name),
];

describe("a gateway's routing", () => {
  const usual = routingOf(all(primary('p'), knownCompute('a'), knownCompute('b')), RULES, NOWHERE);

  it('sends writers to the primary, readers to the replicas', () => {
    assert.deepEqual(names(usual), ['p', ['a', 'b']]);
  });

  it('sends readers to the primary when no replica runs, or none is near enough', () => {
    for (const a of [
      knownCompute('a', { state: 'starting' }),
      knownCompute('a', { lagMs: 10_001 }),
      knownCompute('a', { ageMs: SILENT }),
    ])
      assert.deepEqual(names(routingOf(all(primary('p'), a), RULES, NOWHERE)), ['p', ['p']]);
  });

  it('sends all clients to a primary that sleeps, and keeps their sessions while it wakes', () => {
    const sleeps = { state: 'asleep', ageMs: SILENT, connected: false };
    const asleep = [primary('p', { ...sleeps, resigned: 'stopped' }), knownCompute('a', sleeps)];
    const routing = routingOf(all(...asleep), RULES, usual);
    assert.deepEqual(names(routing), ['p', ['p']]);
    const waking = [
      report('1', [primary('p', { state: 'starting' })]),
      report('2', asleep),
      report('3', asleep),
    ];
    assert.deepEqual(names(routingOf(waking, RULES, routing)), ['p', ['p']]);
    assert.deepEqual(names(routingOf(waking, RULES, usual)), [null, []]);
    for (const now of [routing, routingOf(waking, RULES, routing)])
      assert.equal(endOf({ purpose: 'write', server: 'p' }, now), null);
    assert.equal(routingOf(all(asleep[0]!, primary('a', { epoch: 9 })), RULES, routing).writer?.name, 'a');
  });

  it('sends no readers to a dead replica that all nodes but one have forgotten', () => {
    const forgotten = [report('1', [primary('p')]), report('2', [primary('p')])];
    const readersWith = (a: KnownCompute): string[] =>
      names(routingOf([...forgotten, report('3', [primary('p'), a])], RULES, usual))[1];
    assert.deepEqual(readersWith(knownCompute('a', { ageMs: 30_000, connected: false })), ['p']);
    assert.deepEqual(readersWith(knownCompute('a')), ['a']);
  });

  it('follows a failover to the newer epoch, and ends the sessions of writers on the old primary', () => {
    const now = routingOf(all(primary('p'), primary('a', { epoch: 4 }), knownCompute('b')), RULES, usual);
    assert.deepEqual(names(now), ['a', ['b']]);
    assert.match(endOf({ purpose: 'write', server: 'p' }, now)!, /a is the primary now/);
    assert.equal(endOf({ purpose: 'write', server: 'a' }, now), null);
    assert.equal(endOf({ purpose: 'read', server: 'b' }, now), null);
  });

  it('has no writer while the primary starts, hands over, or is stopped, and leaves its sessions alone', () => {
    for (const more of [{ state: 'starting' }, { state: 'handing-over' }, { resigned: 'stopped' as const }]) {
      const now = routingOf(all(primary('p', more), knownCompute('a')), RULES, usual);
      assert.deepEqual(names(now), [null, ['a']]);
      assert.equal(endOf({ purpose: 'write', server: 'p' }, now), null);
    }
  });

  it('ends the sessions on a compute that a read quorum has not heard of for long, once another takes writes', () => {
    const gone = primary('p', { ageMs: SILENT });
    const cut = routingOf(
      [report('1', [primary('p')]), report('2', [gone]), report('3', [gone])],
      RULES,
      usual,
    );
    assert.deepEqual(names(cut), [null, []]);
    const other = { name: 'a', host: 'h', port: 1, lagMs: 0 };
    for (const purpose of ['write', 'read'] as const) {
      const session = { purpose, server: 'p' };
      for (const stalled of [cut, { ...cut, readers: [other] }, { ...cut, source: 's' }])
        assert.equal(endOf(session, stalled), null);
      for (const replaced of [
        { ...cut, writer: other },
        { ...cut, source: 's', readers: [other] },
      ])
        assert.match(endOf(session, replaced)!, /p is cut off from the storage nodes/);
    }
    const heard = routingOf(
      [report('1', [primary('p')]), report('2', [primary('p')]), report('3', [gone])],
      RULES,
      usual,
    );
    assert.equal(names(heard)[0], 'p');
    assert.equal(endOf({ purpose: 'write', server: 'p' }, heard), null);
  });

  it('does not end sessions because connections to storage nodes broke: they are soon made again', () => {
    const now = routingOf(all(primary('p', { ageMs: 2000, connected: false })), RULES, usual);
    assert.equal(names(now)[0], null, 'new sessions wait');
    assert.equal(endOf({ purpose: 'write', server: 'p' }, now), null);
  });

  it('routes as before while storage nodes are down, or have just started and know no compute', () => {
    for (const reports of [
      [],
      [report('1', [primary('x')])],
      all(primary('x')).map((one) => ({ ...one, sinceMs: 5000 })),
      all(),
    ]) {
      const now = routingOf(reports, RULES, usual);
      assert.deepEqual(names(now), ['p', ['a', 'b']]);
      assert.equal(endOf({ purpose: 'write', server: 'p' }, now), null);
    }
    const first = routingOf(all(knownCompute('a')), RULES, usual);
    assert.deepEqual(names(first), ['p', ['a']], 'a replica was faster than the primary to connect again');
  });

  it('finds a compute that listens everywhere on its own host, and others at the address that is not loopback', () => {
    const hostOf = (host: string): string =>
      routingOf(all(primary('p', { host })), RULES, NOWHERE).writer!.host;
    assert.equal(hostOf('0.0.0.0'), '127.0.0.1');
    assert.equal(hostOf('127.0.0.1, 10.0.0.5'), '10.0.0.5');
    assert.equal(hostOf('db1.example'), 'db1.example');
  });

  it('picks the reader with the fewest sessions, and one at random in a tie', () => {
    const { readers } = usual;
    assert.equal(pickReader(readers, (name) => (name === 'a' ? 2 : 1))?.name, 'b');
    const pick = (random: number): string | undefined =>
      pickReader(
        readers,
        () => 1,
        undefined,
        () => random,
      )?.name;
    assert.equal(pick(0), 'a');
    assert.equal(pick(0.99), 'b');
    assert.equal(
      pickReader([], () => 0),
      null,
    );
  });

  it("asks a user's own policy, and the default once that names no reader", () => {
    const { readers } = routingOf(
      all(primary('p'), knownCompute('a', { lagMs: 40 }), knownCompute('b', { lagMs: 7 })),
      RULES,
      NOWHERE,
    );
    const seen: unknown[] = [];
    const nearest = pickReader(
      readers,
      (name) => (name === 'a' ? 0 : 9),
      (loads) => {
        seen.push(...loads);
        return [...loads].sort((x, y) => x.lagMs - y.lagMs)[0]!.name;
      },
    );
    assert.equal(nearest?.name, 'b');
    assert.deepEqual(seen, [
      { name: 'a', lagMs: 40, sessions: 0 },
      { name: 'b', lagMs: 7, sessions: 9 },
    ]);
    const said: string[] = [];
    const answers = ['b', 'c', 'b'];
    const policy = guardedBalance(
      () => answers.shift(),
      'own.mjs',
      (line) => said.push(line),
    );
    const pick = (): unknown => pickReader(readers, (name) => (name === 'a' ? 0 : 9), policy)?.name;
    assert.deepEqual([pick(), pick(), pick()], ['b', 'a', 'a']);
    assert.deepEqual(said, [
      `policy balance of own.mjs was replaced by the default: choose() answered 'c'; it must answer "a" or "b"`,
    ]);
  });
});
