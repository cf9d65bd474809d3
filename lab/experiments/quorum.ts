/** Experiment: the cost of a copy, a slow node and a lost zone for the commits and reads of a quorum. */
import type {
  AuroraServer,
  Bench,
  ClusterOptions,
  Counters,
  Experiment,
  Figures,
  Plan,
  Point,
} from '../../src/experiment/index.js';
import { ColdTable } from './cold-table.js';
import { assertCount } from './counts.js';

const SCALE = 1;
/** Round trips to a slow node, and to another zone. */
const SLOW_MS = 10;
const ZONE_MS = 1;
/** Longer than a second request waits, and often enough that one read in a hundred meets it. */
const STALLS = { forMs: 40, everyMs: 100 };
const ZONES = ['a', 'b', 'c'];

/** Copies, and how many of them a commit waits for. */
const quorum = (write: number, copies: number): ClusterOptions => ({
  storageNodes: copies,
  writeQuorum: write,
});

async function filled(bench: Bench, options: ClusterOptions): Promise<AuroraServer> {
  const server = await bench.cluster(options);
  await bench.fill(server, SCALE);
  await server.settle();
  return server;
}

function assertCopies(before: Counters, after: Counters, nodes: number): void {
  const sent = (after.sentBytes - before.sentBytes) / (after.walBytes - before.walBytes);
  assertCount('copies sent of the WAL', sent, nodes - 0.5, nodes + 0.5);
}

/** A point for the cost of copies. */
function copies(write: number, all: number): Point {
  return {
    series: 'copies',
    x: `${write} of ${all}`,
    group: 'copies',
    async prepare(bench) {
      const server = await filled(bench, quorum(write, all));
      return {
        async measure(): Promise<Figures> {
          const { latencyMs } = await bench.load(server, { clients: 1 });
          const before = await server.counters();
          const { tps, transactions } = await bench.load(server, { clients: 8 });
          const after = await server.counters();
          assertCopies(before, after, all);
          return {
            'latency, 1 client, ms': latencyMs,
            'transactions/s, 8 clients': tps,
            'processor time of one, ms': (after.processorMs - before.processorMs) / transactions,
            'log sent for one, bytes': (after.sentBytes - before.sentBytes) / transactions,
          };
        },
      };
    },
  };
}

/** One node of three is slow: for commits, and for reads of pages that the compute lacks. */
function slowNode(x: string, write: number, slowMs: number): Point {
  return {
    series: 'slow node',
    x,
    group: 'slow node',
    async prepare(bench) {
      const roundTripUs = { '3': slowMs * 1000 };
      const server = await filled(bench, { ...quorum(write, 3), compute: { switches: { roundTripUs } } });
      const table = await ColdTable.make(server, bench.plan);
      // That has emptied the compute's caches, and the transactions are to wait for commits, not for reads.
      const client = await server.client();
      await client.query(
        `create extension pg_prewarm; select pg_prewarm(oid) from pg_class where relname like 'pgbench%'`,
      );
      await client.end();
      return {
        async measure(): Promise<Figures> {
          const { latencyMs } = await bench.load(server, { clients: 1 });
          if (write === 3) assertCount('milliseconds of a commit on all nodes', latencyMs, slowMs);
          const { p50, p99 } = await table.read(bench.signal);
          return { 'commit latency, ms': latencyMs, 'read p50, ms': p50, 'read p99, ms': p99 };
        },
      };
    },
  };
}

/** Each node stalls now and then, so that no reader can avoid it. */
function stalls(x: string, hedgedReads: boolean): Point {
  return {
    series: 'stalls',
    x,
    group: 'stalls',
    async prepare(bench) {
      const server = await filled(bench, {
        ...quorum(2, 3),
        compute: { switches: { hedgedReads, pagePool: false } },
      });
      const table = await ColdTable.make(server, bench.plan);
      return {
        async measure(): Promise<Figures> {
          const { p50, p99 } = await server.whileStalling(STALLS, () => table.read(bench.signal));
          const hedges = Object.entries((await server.metrics()).compute).filter(([name]) =>
            name.includes('hedges'),
          );
          if (!hedgedReads) for (const [name, count] of hedges) assertCount(name, count, 0, 0);
          return { 'half of the reads, ms': p50, '1 in 100 takes longer, ms': p99 };
        },
      };
    },
  };
}

/** The nodes in three zones, all of them there, and one zone lost. */
function zones(write: number, all: number): Point {
  const zoneOf = (id: string): string => ZONES[(Number(id) - 1) % ZONES.length]!;
  const ids = Array.from({ length: all }, (_, i) => String(i + 1));
  const lost = ids.filter((id) => zoneOf(id) === ZONES.at(-1));
  return {
    series: 'zones',
    x: `${write} of ${all}`,
    group: 'zones',
    async prepare(bench) {
      const away = Object.fromEntries(ids.map((id) => [id, zoneOf(id) === ZONES[0] ? 0 : ZONE_MS * 1000]));
      const server = await filled(bench, {
        ...quorum(write, all),
        zones: ZONES,
        compute: { switches: { roundTripUs: away } },
      });
      return {
        async measure(): Promise<Figures> {
          const whole = await bench.load(server, { clients: 1 });
          for (const id of lost) await server.killNode(id);
          const before = await server.counters();
          const without = await bench.load(server, { clients: 1 });
          assertCopies(before, await server.counters(), all - lost.length);
          assertCount('milliseconds of a commit in two zones', whole.latencyMs, ZONE_MS);
          for (const id of lost) await server.startNode(id);
          await server.settle();
          return { 'all zones, ms': whole.latencyMs, 'one zone lost, ms': without.latencyMs };
        },
      };
    },
  };
}

const experiment: Experiment = {
  name: 'quorum',
  question: 'What does a commit pay for more copies, for a slow node, and for the loss of a zone?',
  paper:
    'A. Verbitski et al., Amazon Aurora: Design Considerations for High Throughput Cloud-Native Relational Databases (SIGMOD 2017), and On Avoiding Distributed Consensus for I/Os, Commits, and Membership Changes (SIGMOD 2018). They keep six copies in three zones, and a commit waits for any four.',
  method: `pgbench's TPC-B at scale ${SCALE} on clusters that differ only in their copies. The default is 2 of 3, with hedged requests. A slow node is one whose messages take ${SLOW_MS} ms longer per round trip; zones are ${ZONE_MS} ms apart, and the compute is in one of them. Reads are of pages that the compute does not have, one at a time. Every ${STALLS.everyMs} ms the processes of another node are stopped for ${STALLS.forMs} ms, to show the benefit of hedged requests. A zone is lost when the processes of its nodes are killed.`,
  expect:
    'A quorum waits for the fastest copies, so a slow node costs nothing until a commit needs all of them, and a lost zone costs nothing at all. A read goes to one node, and computes learn which one is slow. A hedged request helps against a node that stalls without warning: it is sent to another node when the first takes unusually long. Here all copies share one machine, so each further copy takes processor time from the database; on machines of their own they would take only what the compute spends on sending.',
  points: ({ quick }: Plan) => [
    copies(1, 1),
    copies(2, 3),
    ...(quick ? [] : [copies(3, 3)]),
    copies(4, 6),
    slowNode('all near, 2 of 3', 2, 0),
    slowNode('one slow, 2 of 3', 2, SLOW_MS),
    slowNode('one slow, 3 of 3', 3, SLOW_MS),
    stalls('a second request', true),
    stalls('none', false),
    zones(2, 3),
    zones(4, 6),
  ],
  charts: [
    {
      title: 'How long does a transaction take, by the copies that a commit waits for?',
      value: 'latency, 1 client, ms',
      kind: 'bars',
      series: ['copies'],
      x: { title: 'Copies that a commit waits for', unit: '' },
      y: { title: 'Mean latency of a transaction, 1 client', unit: 'ms' },
    },
    {
      title: 'How many transactions are left when all copies share one machine?',
      value: 'transactions/s, 8 clients',
      kind: 'bars',
      series: ['copies'],
      x: { title: 'Copies that a commit waits for', unit: '' },
      y: { title: 'Transactions a second, 8 clients', unit: '' },
    },
    {
      title: `One node of three is ${SLOW_MS} ms away: do commits and reads wait for it?`,
      value: {
        'transaction, mean': 'commit latency, ms',
        'read, median': 'read p50, ms',
        'read, 99th percentile': 'read p99, ms',
      },
      kind: 'bars',
      series: ['slow node'],
      x: { title: '', unit: '' },
      y: { title: 'Latency', unit: 'ms' },
    },
    {
      title: `Each node stops for ${STALLS.forMs} ms now and then: what is a second request to another one worth?`,
      value: {
        'half of the reads': 'half of the reads, ms',
        '1 in 100 takes longer': '1 in 100 takes longer, ms',
      },
      kind: 'bars',
      series: ['stalls'],
      x: { title: 'When a read takes longer than most', unit: '' },
      y: { title: 'Time of a read', unit: 'ms' },
    },
    {
      title: `Copies in three zones, ${ZONE_MS} ms apart: what does a commit pay when one zone is lost?`,
      value: { 'all zones': 'all zones, ms', 'one zone lost': 'one zone lost, ms' },
      kind: 'bars',
      series: ['zones'],
      x: { title: 'Copies that a commit waits for', unit: '' },
      y: { title: 'Mean latency of a transaction, 1 client', unit: 'ms' },
    },
  ],
};
export default experiment;
