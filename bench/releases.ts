/**
 * npm run bench -- releases: a short check that this code is no worse than an earlier one at commits, replication,
 * failover, starts and memory. Both run, and take turns. EARLIER (a directory with a build, or a commit; without
 * it this code is measured alone), SCALE (10), SECONDS_EACH (4), CLIENTS ("1,8"), BULK_ROWS (700000), ROUNDS (3;
 * the median counts), ROWS (200000; of sysbench's table), BUFFERS_MB (512), STEPS
 * ("tpcb,sysbench,load,scan,beside,memory,lag,failover,start,crash,wake,branch"). Prints Markdown.
 */
import type { LabBench } from '../lab/servers/bench.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { measureLags, PROBE_TABLE } from '../lab/servers/lag.js';
import { SHARED_SETTINGS } from '../lab/servers/postgres-instance.js';
import { procField } from '../lab/servers/processor-time.js';
import { sql } from '../lab/servers/sessions.js';
import { median, quantile } from '../lab/statistics.js';
import { sysbench } from '../lab/workloads/sysbench.js';
import {
  describeMachine,
  namesSetting,
  numberSetting,
  numbersSetting,
  onBench,
  print,
  timed,
} from './benchmark.js';
import { buildsToCompare } from './builds.js';
import { besideBulkLoad } from './bulk-load.js';
import { runSteps, type Step } from './runner.js';

const chosen = namesSetting('STEPS', [
  'tpcb',
  'sysbench',
  'load',
  'scan',
  'beside',
  'memory',
  'lag',
  'failover',
  'start',
  'crash',
  'wake',
  'branch',
]);
const scale = numberSetting('SCALE', 10);
const seconds = numberSetting('SECONDS_EACH', 4);
const clients = numbersSetting('CLIENTS', '1,8');
const bulkRows = numberSetting('BULK_ROWS', 700_000);
const rows = numberSetting('ROWS', 200_000);
const rounds = numberSetting('ROUNDS', 3);
/** Transactions a second, while the lag is measured. */
const RATE = 400;
const FIRST_QUERY = 'select abalance from pgbench_accounts where aid = 1';
const SCAN = 'select sum(abalance) from pgbench_accounts;';
/** Autovacuum would run at an arbitrary time, also during the other cluster's turn. */
const SETTINGS = {
  ...SHARED_SETTINGS,
  autovacuum: 'off',
  shared_buffers: `${numberSetting('BUFFERS_MB', 512)}MB`,
};

/** The median of a field of /proc/PID/status over the nodes. */
function nodeMib({ nodePids }: BuildCluster, field: 'VmRSS' | 'VmHWM'): number {
  return median(nodePids.map((pid) => procField(pid, 'status', field) / 1024));
}

/** Measures the time from the beginning of `start` to the first answer. */
const untilAnswer = (cluster: BuildCluster, start?: () => Promise<void>): Promise<number> =>
  timed(async () => {
    await start?.();
    await sql(cluster, FIRST_QUERY);
  });

async function sysbenchMs(bench: LabBench, cluster: BuildCluster): Promise<number> {
  // Some kernels drop idle files from their cache, so the cluster that was loaded first would read its disk more often.
  await sql(
    cluster,
    `select pg_prewarm(name, 'read') from unnest('{sbtest1,sbtest1_pkey,k_1}'::regclass[]) name`,
  );
  const args = ['--threads=8', `--time=${seconds}`, 'oltp_read_write', 'run'];
  const ran = await sysbench(cluster, rows, args, bench.signal);
  return (ran.seconds * 1000) / ran.events;
}

/** The steps that empty a cache come last. */
const stepsOn = (bench: LabBench): Record<(typeof chosen)[number], Step<BuildCluster>> => ({
  tpcb: {
    prepare: (cluster) => bench.load(cluster, { clients: 8, seconds }), // warms up
    async measure(cluster) {
      const figures: Record<string, number> = {};
      for (const count of clients)
        figures[`TPC-B, ${count} clients, tps`] = (
          await bench.load(cluster, { clients: count, seconds })
        ).tps;
      return figures;
    },
  },
  sysbench: {
    async prepare(cluster) {
      await sysbench(cluster, rows, ['oltp_read_write', 'prepare'], bench.signal);
      await sql(cluster, 'vacuum analyze sbtest1');
      await sql(cluster, 'create extension pg_prewarm');
      await sysbenchMs(bench, cluster); // warms up
    },
    measure: async (cluster) => ({
      'sysbench read-write, ms for each transaction': await sysbenchMs(bench, cluster),
    }),
  },
  load: { measure: async (cluster) => ({ 'pgbench -i, ms': await timed(() => bench.fill(cluster, scale)) }) },
  scan: {
    rounds: 50 * rounds,
    skipsRests: true,
    // A scan of a large table leaves none of it in the shared buffers.
    prepare: (cluster) => cluster.stopPrimary().then(() => cluster.startPrimary()),
    async measure(cluster) {
      const session = await cluster.client();
      const ms = await timed(() => session.query(SCAN));
      await session.end();
      return { "a scan from the compute's files, ms": ms };
    },
  },
  beside: besideBulkLoad(bench, { bulkRows, seconds }),
  memory: {
    rounds: 1,
    measure: (cluster) =>
      Promise.resolve({
        "a node's memory after these loads, MiB": nodeMib(cluster, 'VmRSS'),
        'its peak, MiB': nodeMib(cluster, 'VmHWM'),
      }),
  },
  lag: {
    async prepare(cluster) {
      await cluster.ensureReplica();
      // Replay would otherwise fetch nearly every block that it changes.
      const reader = await cluster.replicaClient();
      await reader.query(`select sum(abalance) from pgbench_accounts;
        set enable_seqscan = off; select count(aid) from pgbench_accounts`);
      await reader.end();
    },
    async measure(cluster) {
      const [writing, reading] = [await cluster.client(), await cluster.replicaClient()];
      const lags = await measureLags(
        writing,
        reading,
        bench.load(cluster, { clients: 8, seconds, rate: RATE }),
      );
      await Promise.all([writing.end(), reading.end()]);
      return {
        [`a replica's lag at ${RATE} tps, p50, ms`]: quantile(lags, 0.5),
        'that lag, p99, ms': quantile(lags, 0.99),
      };
    },
  },
  failover: {
    async measure(cluster) {
      await cluster.ensureReplica();
      // The nodes have WAL to apply when the primary dies.
      await bench.load(cluster, { clients: 8, seconds: 1 });
      return {
        'failover: from kill -9 to a commit, ms': await cluster.failOver('insert into probe default values'),
      };
    },
  },
  start: {
    prepare: (cluster) => cluster.removeReplica(),
    async measure(cluster) {
      await cluster.stopPrimary();
      const computeMs = await untilAnswer(cluster, () => cluster.startPrimary());
      await cluster.stopAll();
      const clusterMs = await untilAnswer(cluster, () => cluster.startAll());
      await cluster.findProcesses();
      return {
        'start of the compute to an answer, ms': computeMs,
        'start of the cluster to an answer, ms': clusterMs,
      };
    },
  },
  crash: {
    prepare: (cluster) => cluster.removeReplica(),
    async measure(cluster) {
      await bench.load(cluster, { clients: 8, seconds });
      await cluster.stopAll('immediate');
      const ms = await untilAnswer(cluster, () => cluster.startAll());
      await cluster.findProcesses();
      return { 'start of the cluster after a crash to an answer, ms': ms };
    },
  },
  wake: {
    rounds: 2 * rounds,
    prepare: (cluster) => cluster.removeReplica(),
    async measure(cluster) {
      await cluster.suspend();
      return { 'wake to an answer, ms': await untilAnswer(cluster) };
    },
  },
  branch: {
    async measure(cluster) {
      await bench.load(cluster, { clients: 8, seconds: 1 });
      const ms = await timed(() => cluster.aurora('branch', 'create', 'measured'));
      await cluster.aurora('branch', 'delete', 'measured');
      return { 'aurora branch create, ms': ms };
    },
  },
});

const builds = buildsToCompare();
const machine = describeMachine();
const found = await onBench(async (bench) => {
  const clusters: Record<string, BuildCluster> = {};
  for (const { name, directory } of builds) {
    const cluster = (clusters[name] = await bench.clusterOf(directory, SETTINGS));
    await bench.fill(cluster, scale);
    await sql(cluster, PROBE_TABLE);
  }
  const steps = stepsOn(bench);
  return runSteps(
    clusters,
    chosen.map((name) => steps[name]),
    rounds,
  );
});
print(`Machine: ${machine} Scale ${scale}, rounds: ${rounds}.`, found.table(''));
