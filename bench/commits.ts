/**
 * npm run bench -- commits: what steady commits cost the storage nodes, beside PostgreSQL with two synchronous standbys,
 * and what must not suffer while WAL gathers. EARLIER (none; a directory with a build, or a commit), ROUNDS (5; the median
 * counts), SECONDS_EACH (10), ROWS (500000; of sysbench's table), WAREHOUSES (2), RATE (1200; of the load
 * beside a new branch or replica, which is the same for all builds; 0: no limit), STEPS
 * ("write-only,tpcc,one,scan,cold,branch,replica,failover,memory"). Prints Markdown.
 */
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { freePort } from '../src/cluster/ports.js';
import type { Figures, LoadOptions, LoadResult } from '../src/experiment/index.js';
import type { LabBench } from '../lab/servers/bench.js';
import { BuildCluster } from '../lab/servers/build-cluster.js';
import type { PlainPostgres } from '../lab/servers/plain-postgres.js';
import { SHARED_SETTINGS } from '../lab/servers/postgres-instance.js';
import { postgresMs, processorMs, procField } from '../lab/servers/processor-time.js';
import { firstQuery, sql } from '../lab/servers/sessions.js';
import { median } from '../lab/statistics.js';
import type { PgbenchTarget } from '../lab/workloads/pgbench.js';
import { describeMachine, namesSetting, numberSetting, onBench, print, timed } from './benchmark.js';
import { buildsToCompare } from './builds.js';
import { runSteps, type Step } from './runner.js';

const chosen = namesSetting('STEPS', [
  'write-only',
  'tpcc',
  'one',
  'scan',
  'cold',
  'branch',
  'replica',
  'failover',
  'memory',
]);
const rounds = numberSetting('ROUNDS', 5);
const seconds = numberSetting('SECONDS_EACH', 10);
const rows = numberSetting('ROWS', 500_000);
const warehouses = numberSetting('WAREHOUSES', 2);
const rate = numberSetting('RATE', 1200);
/** The length of the loads that only accompany something else. */
const BRIEF_SECONDS = 3;
/** The usual time for which a node lets WAL gather. */
const GATHER_MS = 2000;
const BRANCHES = 10;
const WRITE_ONLY = { workload: 'sysbench:oltp_write_only', clients: 8 } as const;
const TPCC = { workload: 'tpcc', clients: 8, isolation: 'read committed', check: false } as const;
const ONE_CLIENT = {
  workload: 'sysbench:oltp_update_non_index',
  clients: 1,
  seconds: BRIEF_SECONDS,
} as const;
const SCAN = 'select max(c) from sbtest1';
const FIRST_QUERY = 'select k from sbtest1 where id = 1';
/** Autovacuum would run at an arbitrary time, also during another server's turn. */
const SETTINGS = { ...SHARED_SETTINGS, autovacuum: 'off' };

type Server = BuildCluster | PlainPostgres;

/** The processor time so far of a storage node or a standby, as the mean of all. */
function copyMs(server: Server): number {
  const times =
    server instanceof BuildCluster
      ? server.nodePids.map(processorMs)
      : [...server.standbys].map(({ pid }) => postgresMs(pid).others);
  return times.reduce((sum, ms) => sum + ms) / times.length;
}

const speedOf = (name: string, { tps, p99 }: LoadResult): Figures => ({
  [`${name}: tps`]: tps,
  [`${name}: p99, ms`]: p99,
});

/** Processor time counts until the copies rest, so that work which is put off is not free. */
const steady = (bench: LabBench, name: string, load: LoadOptions): Step<Server> => ({
  prepare: (server) => bench.load(server, { seconds, ...load }), // warms up
  skipsRests: true,
  async measure(server) {
    const before = copyMs(server);
    const result = await bench.load(server, { seconds, ...load });
    await server.rest();
    const us = ((copyMs(server) - before) * 1000) / result.transactions;
    return { ...speedOf(name, result), [`${name}: a copy's processor time for a transaction, µs`]: us };
  },
});

const ofClusters = (measure: (cluster: BuildCluster) => Promise<Figures>): Step<Server> => ({
  skipsRests: true,
  measure: (server) =>
    server instanceof BuildCluster ? measure(server).finally(() => server.rest()) : Promise.resolve({}),
});

/** How many operations each cluster has begun under load. */
const begun = new Map<BuildCluster, number>();

/** Times `operation` under load. The rounds begin it at evenly spread moments of the time for which WAL gathers. */
async function underLoad(
  bench: LabBench,
  cluster: BuildCluster,
  operation: () => Promise<unknown>,
): Promise<number> {
  const count = begun.get(cluster) ?? 0;
  begun.set(cluster, count + 1);
  const [ms] = await Promise.all([
    sleep(GATHER_MS * (0.25 + (count % rounds) / rounds)).then(() => timed(operation)),
    bench.load(cluster, { ...WRITE_ONLY, seconds: 2 * BRIEF_SECONDS, ...(rate > 0 && { rate }) }),
  ]);
  return ms;
}

async function newBranch(cluster: BuildCluster, name: string): Promise<PgbenchTarget> {
  const port = await freePort();
  await cluster.aurora('branch', 'create', name, `--port=${port}`);
  const address = await cluster.branchAddress(name, port);
  await firstQuery(address, FIRST_QUERY);
  return address;
}

/** Erases the compute's disk, so that each page comes from the nodes. */
async function makeCold(cluster: BuildCluster): Promise<void> {
  await cluster.stopPrimary();
  await cluster.startPrimaryCold();
}

const coldScan = (bench: LabBench): Step<Server> =>
  ofClusters(async (cluster) => {
    await bench.load(cluster, { ...WRITE_ONLY, seconds: BRIEF_SECONDS });
    await cluster.rest();
    await makeCold(cluster);
    return { 'a cold scan after the load, ms': await timed(() => sql(cluster, SCAN)) };
  });

const stepsOn = (bench: LabBench): Record<(typeof chosen)[number], Step<Server>> => ({
  'write-only': steady(bench, 'write-only', WRITE_ONLY),
  tpcc: steady(bench, 'TPC-C', TPCC),
  one: steady(bench, 'one client', ONE_CLIENT),
  scan: { ...coldScan(bench), prepare: (server) => coldScan(bench).measure(server) }, // which warms up
  cold: ofClusters(async (cluster) => {
    await makeCold(cluster);
    const result = await bench.load(cluster, { ...WRITE_ONLY, seconds: BRIEF_SECONDS });
    await sql(cluster, SCAN); // the later steps need a warm primary
    return speedOf('write-only on a cold compute', result);
  }),
  branch: ofClusters(async (cluster) => {
    const ms = await underLoad(bench, cluster, () => newBranch(cluster, 'measured'));
    await cluster.aurora('branch', 'delete', 'measured');
    return { 'a new branch under load, to its first answer, ms': ms };
  }),
  replica: ofClusters(async (cluster) => {
    await sql(cluster, 'checkpoint');
    const ms = await underLoad(bench, cluster, async () => {
      await cluster.addReplica();
      await firstQuery(cluster.replicaAddress, FIRST_QUERY);
    });
    await cluster.removeReplica();
    return { 'a new replica under load, to its first answer, ms': ms };
  }),
  failover: ofClusters(async (cluster) => {
    await cluster.ensureReplica();
    const before = (): Promise<unknown> => bench.load(cluster, { ...WRITE_ONLY, seconds: BRIEF_SECONDS });
    const ms = await cluster.failOver('update sbtest1 set k = k + 1 where id = 1', { before });
    return { 'a failover at the end of a load, to the first commit, ms': ms };
  }),
  memory: {
    rounds: 1,
    ...ofClusters(async (cluster) => {
      const names = Array.from({ length: BRANCHES }, (_, i) => `busy${i}`);
      const branches = [];
      for (const name of names) branches.push(await newBranch(cluster, name));
      await Promise.all(
        branches.map((one) => bench.load(one, { ...WRITE_ONLY, clients: 1, seconds: 2 * seconds })),
      );
      const mib = median(cluster.nodePids.map((pid) => procField(pid, 'status', 'VmRSS') / 1024));
      for (const name of names) await cluster.aurora('branch', 'delete', name);
      return { [`a node's memory with ${BRANCHES} busy branches, MiB`]: mib };
    }),
  },
});

const builds = buildsToCompare();
const machine = describeMachine();
const found = await onBench(async (bench) => {
  setMaxListeners(2 * BRANCHES, bench.signal);
  const servers: Record<string, Server> = {};
  for (const { name, directory } of builds) servers[name] = await bench.clusterOf(directory, SETTINGS);
  servers['PostgreSQL with two standbys'] = await bench.postgres({ standbys: 2, settings: SETTINGS });
  for (const server of Object.values(servers)) {
    await bench.fill(server, { workload: 'sysbench', rows });
    if (chosen.includes('tpcc')) await bench.fill(server, { workload: 'tpcc', warehouses, check: false });
    await sql(server, 'checkpoint');
  }
  const steps = stepsOn(bench);
  return runSteps(
    servers,
    chosen.map((name) => steps[name]),
    rounds,
  );
});
print(`Machine: ${machine} Rows: ${rows}, rounds: ${rounds}.`, found.table(''));
