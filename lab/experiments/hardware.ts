/** Experiment: what faster disks and networks would be worth, and where the bottleneck goes. */
import type { AuroraServer, Experiment, Figures, Plan, Point } from '../../src/experiment/index.js';
import { assertCount, countsOf } from './counts.js';

/** Disks, with the time of a sync in microseconds. The real one is the default. */
const DISKS: readonly (readonly [name: string, syncUs: number | null])[] = [
  ["this machine's disk", null],
  ['persistent memory, 10 us', 10],
  ['NVMe, 100 us', 100],
  ['network disk, 1 ms', 1000],
];
/** Round trips in microseconds: RDMA, a good rack, a data centre, zones that are near, and far. */
const ROUND_TRIPS = [10, 50, 200, 500, 2000];
const CLIENTS = 8;

/** One change, so that the commit dominates the time. */
const CHANGE = String.raw`\set id random(1, 100000)
update pgbench_accounts set abalance = abalance + 1 where aid = :id;`;

/** Reads how long syncs and simulated round trips really took: the medians of the last ones. */
async function pretended(server: AuroraServer, roundTripUs: number): Promise<{ sync: number; trip: number }> {
  const { compute, nodes } = await server.metrics();
  return {
    sync: 1e6 * nodes['1']!['aurora_storage_log_sync_seconds']!,
    trip: roundTripUs + 1e6 * compute['aurora_compute_pretended_round_trip_late_seconds']!,
  };
}

function point([series, syncUs]: (typeof DISKS)[number], roundTripUs: number): Point {
  return {
    series,
    x: roundTripUs,
    async prepare(bench) {
      const server = await bench.cluster({
        storageNodes: 1,
        storage: { switches: { syncUs } },
        compute: { switches: { roundTripUs } },
      });
      await bench.fill(server, 1);
      await server.settle();
      return {
        async measure(): Promise<Figures> {
          const synced = async (): Promise<number> =>
            (await countsOf(server)).nodes('log_write_duration_seconds_count');
          const before = await synced();
          const { latencyMs, p50, transactions } = await bench.load(server, { clients: 1, script: CHANGE });
          assertCount(`syncs for ${transactions} commits`, (await synced()) - before, transactions);
          assertCount('microseconds of a commit', 1000 * latencyMs, (syncUs ?? 0) + roundTripUs);
          const { sync, trip } = await pretended(server, roundTripUs);
          const { tps } = await bench.load(server, { clients: CLIENTS, script: CHANGE });
          return {
            'commit latency, ms': latencyMs,
            'median latency, ms': p50,
            // The times of both are medians, so the whole must be one too.
            'software, % of it': 100 * Math.max(0, 1 - (sync + trip) / 1000 / p50),
            'commits/s': tps,
            'sync as it was, us': sync,
            'round trip as it was, us': trip,
          };
        },
      };
    },
  };
}

const experiment: Experiment = {
  name: 'hardware',
  question: 'What would persistent memory or RDMA be worth here, and where does the bottleneck go?',
  paper:
    'A. Verbitski et al., Amazon Aurora: Design Considerations for High Throughput Cloud-Native Relational Databases (SIGMOD 2017), hold that in such a database the bottleneck moves from disks to the network. Systems that use RDMA and persistent memory since, such as PolarDB Serverless (W. Cao et al., SIGMOD 2021), ask what is next.',
  method: `Single-row updates on a cluster with one storage node, so that only the commit path is measured. The node syncs to the real disk, or simulates one: then a sync takes the given time and writes nothing. The compute simulates the network: each message to and from the node is delayed. Both delays add to the time of the software, which includes this machine's loopback interface; the table shows how long both really were. Commits of ${CLIENTS} clients share syncs and messages.`,
  expect:
    'With a slow disk or distant zones a commit takes the sum of both delays, and software hardly matters. When both are fast, only software remains: PostgreSQL, two processes that pass the WAL on, and the system calls between them. From there on, faster hardware gains nothing, and only fewer steps help. Throughput depends less on latency than a single client does, because commits that arrive meanwhile share the next sync.',
  points: ({ quick }: Plan) =>
    DISKS.flatMap((disk) => ROUND_TRIPS.filter((_, i) => !quick || i % 2 === 0).map((us) => point(disk, us))),
  charts: [
    {
      title: 'How long does an update with its commit take?',
      value: 'median latency, ms',
      kind: 'lines',
      x: { title: 'Added round trip to storage', unit: 'us', scale: 'log' },
      y: { title: 'Median latency, 1 client', unit: 'ms', scale: 'log' },
    },
    {
      title: 'How much of that is neither disk nor network?',
      value: 'software, % of it',
      kind: 'lines',
      x: { title: 'Added round trip to storage', unit: 'us', scale: 'log' },
      y: { title: 'Share of software', unit: '%' },
    },
    {
      title: `How many commits do ${CLIENTS} clients get?`,
      value: 'commits/s',
      kind: 'lines',
      x: { title: 'Added round trip to storage', unit: 'us', scale: 'log' },
      y: { title: `Commits a second, ${CLIENTS} clients`, unit: '' },
    },
  ],
};
export default experiment;
