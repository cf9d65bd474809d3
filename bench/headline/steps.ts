/** What the headline benchmark measures. docs/research/METHODS.md describes it. */
import { freePort } from '../../src/cluster/ports.js';
import type { Figures } from '../../src/experiment/index.js';
import type { LabBench } from '../../lab/servers/bench.js';
import { BuildCluster } from '../../lab/servers/build-cluster.js';
import type { PgbenchTarget } from '../../lab/workloads/pgbench.js';
import type { PlainPostgres } from '../../lab/servers/plain-postgres.js';
import { postgresMs, processorMs } from '../../lab/servers/processor-time.js';
import { Sessions, sql } from '../../lab/servers/sessions.js';
import { sysbench } from '../../lab/workloads/sysbench.js';
import { timed } from '../benchmark.js';
import { beginStep, IDLE_AFTER_WRITE_MS, pageSteps, type Contender, type PageStep } from '../page-steps.js';
import type { Step, System } from '../runner.js';
import { figureName, type Size, type STATEMENTS, type Workload } from './results.js';

export const CLIENTS = 8;
const FIRST_QUERY = 'select abalance from pgbench_accounts where aid = 1';

export type Measured = Contender & System;
type Server = Contender['server'];

function allOfPostgresMs(postmaster: number | null): number {
  const { senders, others } = postgresMs(postmaster);
  return senders + others;
}

/** Returns a function that reads the processor time so far: of the compute or primary, and then of each copy. */
async function meterOf(server: Server): Promise<() => number[]> {
  if (!(server instanceof BuildCluster))
    return () => [server.primary, ...server.standbys].map(({ pid }) => allOfPostgresMs(pid));
  const { daemon, postmaster } = await server.computePids();
  return () => [processorMs(daemon) + allOfPostgresMs(postmaster), ...server.nodePids.map(processorMs)];
}

/**
 * Measures `work`, which returns its time and the number of its units. Processor time counts until the server is
 * idle, and storage nodes for `idleMs`, so that work which is put off is not free.
 */
async function measure(
  server: Server,
  workload: Workload,
  work: () => Promise<{ ms: number; units: number }>,
  idleMs?: number,
): Promise<Figures> {
  const meter = await meterOf(server);
  const before = meter();
  const { ms, units } = await work();
  await (server instanceof BuildCluster ? server.rest(idleMs) : server.rest());
  const [compute, ...copies] = meter().map((now, i) => (now - before[i]!) / units);
  return Object.fromEntries([
    [figureName(workload, 'elapsed'), ms / units],
    [figureName(workload, 'compute'), compute!],
    ...copies.sort((a, b) => b - a).map((one, i) => [figureName(workload, `copy ${i + 1}`), one]),
  ]) as Figures;
}

export async function loadSysbench(bench: LabBench, server: Server, { rows }: Size): Promise<void> {
  await sysbench(server, rows, ['oltp_read_write', 'prepare'], bench.signal);
  await sql(server, 'vacuum analyze');
  await sql(server, 'checkpoint');
}

function transactions(
  bench: LabBench,
  size: Size,
  workload: Workload,
  test: string,
  clients: number,
): Step<Measured> {
  const run = async (server: Server, seconds: number): Promise<{ ms: number; units: number }> => {
    const args = [`--threads=${clients}`, `--time=${seconds}`, test, 'run'];
    const ran = await sysbench(server, size.rows, args, bench.signal);
    if (!(ran.events > 0)) throw new Error(`${test} has finished no transaction`);
    return { ms: ran.seconds * 1000, units: ran.events };
  };
  return {
    prepare: ({ server }) => run(server, Math.ceil(size.seconds / 3)), // warms up
    measure: ({ server }) => measure(server, workload, () => run(server, size.seconds)),
  };
}

/** Reads the large table and its index. */
async function warmUp(one: Measured): Promise<void> {
  await sql(
    one.server,
    'select sum(abalance) from pgbench_accounts; set enable_seqscan = off; select count(aid) from pgbench_accounts',
  );
  await one.rest();
}

/** Each round loads the table again, so that its pages are built for the first time. */
function statements(bench: LabBench, { scale }: Size): Step<Measured> {
  const { load, coldScan, restart, lookups, update } = pageSteps(scale);
  const steps: Record<(typeof STATEMENTS)[number], PageStep> = {
    load,
    'cold scan': coldScan,
    'warm scan': restart,
    'cold lookups': lookups,
    update,
  };
  return {
    async measure(one) {
      const figures = {};
      for (const [workload, step] of Object.entries(steps) as [Workload, PageStep][]) {
        // The cold lookups have left the compute with a part of the table only.
        if (step === update) await warmUp(one);
        const session = await beginStep(bench, one, step);
        const work = async (): Promise<{ ms: number; units: number }> => ({
          ms: await timed(() => step.work(session, one.server, bench)),
          units: 1,
        });
        Object.assign(
          figures,
          await measure(one.server, workload, work, step.after ? undefined : IDLE_AFTER_WRITE_MS),
        );
        await session.end();
      }
      return figures;
    },
  };
}

/** The time of a new session's first query. */
async function answerMs(target: PgbenchTarget, database?: string): Promise<number> {
  const sessions = new Sessions();
  try {
    return await timed(async () => (await sessions.connect(target, database)).query(FIRST_QUERY));
  } finally {
    await sessions.end();
  }
}

async function branchMs(cluster: BuildCluster): Promise<number> {
  const port = await freePort();
  const createMs = await timed(() => cluster.aurora('branch', 'create', 'copied', `--port=${port}`));
  const ms = createMs + (await answerMs(await cluster.branchAddress('copied', port)));
  await cluster.aurora('branch', 'delete', 'copied');
  return ms;
}

async function templateCopyMs(server: PlainPostgres): Promise<number> {
  const createMs = await timed(() =>
    sql(server, 'create database copied template postgres strategy file_copy'),
  );
  const ms = createMs + (await answerMs(server, 'copied'));
  await sql(server, 'drop database copied with (force)');
  return ms;
}

async function wakeMs(server: Server): Promise<number> {
  if (server instanceof BuildCluster) {
    await server.suspend();
    return answerMs(server);
  }
  await server.primary.stop();
  const ms = (await timed(() => server.restart({}))) + (await answerMs(server));
  await server.standbysConnected();
  return ms;
}

async function failoverMs(bench: LabBench, cluster: BuildCluster): Promise<number> {
  await cluster.ensureReplica();
  // The nodes have WAL to apply when the primary dies.
  await bench.load(cluster, { clients: CLIENTS, seconds: 1 });
  return cluster.failOver('update pgbench_branches set bbalance = 0');
}

/** `time` returns null for a server that has no such operation. */
const operation = (workload: Workload, time: (server: Server) => Promise<number> | null): Step<Measured> => ({
  async measure({ server }) {
    const ms = await time(server);
    return ms === null ? {} : { [figureName(workload, 'elapsed')]: ms };
  },
});

export const headlineSteps = (bench: LabBench, size: Size): Step<Measured>[] => [
  transactions(bench, size, 'read-only', 'oltp_read_only', CLIENTS),
  transactions(bench, size, 'write-only', 'oltp_write_only', CLIENTS),
  transactions(bench, size, 'read-write', 'oltp_read_write', CLIENTS),
  transactions(bench, size, 'one client', 'oltp_update_non_index', 1),
  statements(bench, size),
  operation('copy', (server) => (server instanceof BuildCluster ? branchMs(server) : templateCopyMs(server))),
  operation('wake', wakeMs),
  {
    ...operation('failover', (server) => (server instanceof BuildCluster ? failoverMs(bench, server) : null)),
    // A primary that has slept has an activator, which would restart it before a replica takes over.
    async prepare({ server }) {
      if (!(server instanceof BuildCluster)) return;
      await server.stopPrimary();
      await server.startPrimary();
    },
  },
];
