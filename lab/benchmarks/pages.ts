/**
 * npm run bench -- pages: bulk writes, cold reads, and reads after a restart, on three storage nodes and on plain
 * PostgreSQL. Each round begins with new servers, which take turns at every step. EARLIER (none; another
 * OpenAurora to compare with: a directory with a build, or a commit), SCALE (40), ROUNDS (3; the median
 * counts), STEPS ("scan,restart,wake,switchover,lookups,update"; the load is always measured). Prints Markdown
 * for docs/PERFORMANCE.md.
 */
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import type { Session } from '../../src/experiment.js';
import type { LabBench } from '../servers/bench.js';
import type { BuildCluster } from '../servers/build-cluster.js';
import { pgbench } from '../servers/pgbench.js';
import type { PlainPostgres } from '../servers/plain-postgres.js';
import { DEFAULT_SETTINGS } from '../servers/postgres-instance.js';
import { describeMachine, namesSetting, numberSetting, onBench, print, say, timed } from './benchmark.js';
import { buildsToCompare } from './builds.js';
import { Comparison, figuresText } from './comparison.js';

const run = promisify(execFile);
const scale = numberSetting('SCALE', 40);
const rounds = numberSetting('ROUNDS', 3);
const chosen = namesSetting('STEPS', ['scan', 'restart', 'wake', 'switchover', 'lookups', 'update']);
/** A quarter of the table. */
const UPDATED_ROWS = scale * 25_000;
const LOOKUPS = scale * 150;
/** Autovacuum would run at an arbitrary time, and be charged to another step. */
const SETTINGS = { autovacuum: 'off' };
/** After a write the nodes must be idle for this long: longer than they hold back any work that it causes. */
const IDLE_AFTER_WRITE_MS = 3000;
const POSTGRES = 'PostgreSQL';

type Server = BuildCluster | PlainPostgres;
/** What happens to a server before a step. It is not measured. */
type Preparation = 'erase' | 'restart' | 'wake' | 'switchover';

interface Contender {
  readonly name: string;
  readonly server: Server;
  /** Null for plain PostgreSQL. */
  readonly cluster: BuildCluster | null;
  prepare(how: Preparation): Promise<void>;
}

interface Step {
  readonly title: string;
  /** Its name in STEPS. */
  readonly name?: (typeof chosen)[number];
  /** A step without one is a write. */
  readonly after?: Preparation;
  /** `session` is open already, so that the time of a wake is not part of the step. */
  work(session: Session, server: Server, bench: LabBench): Promise<unknown>;
}

async function scan(session: Session, expected = 0): Promise<void> {
  const { rows } = await session.query<{ sum: string }>('select sum(abalance) from pgbench_accounts');
  if (rows[0]!.sum !== String(expected)) throw new Error(`a scan found ${rows[0]!.sum}, not ${expected}`);
}

const STEPS: readonly Step[] = [
  { title: '`pgbench -i`', work: (_, server, bench) => bench.fill(server, scale) },
  { title: 'cold scan', name: 'scan', after: 'erase', work: (session) => scan(session) },
  {
    title: 'scan after a clean restart',
    name: 'restart',
    after: 'restart',
    work: (session) => scan(session),
  },
  { title: 'scan after a wake', name: 'wake', after: 'wake', work: (session) => scan(session) },
  {
    title: 'scan after a switchover to a warm replica',
    name: 'switchover',
    after: 'switchover',
    work: (session) => scan(session),
  },
  {
    title: `${LOOKUPS} cold lookups by key`,
    name: 'lookups',
    after: 'erase',
    work: (_, server, { signal }) =>
      pgbench(server, ['-S', '-n', '-t', String(LOOKUPS), '--random-seed=1'], { signal }),
  },
  {
    title: `UPDATE of ${UPDATED_ROWS} rows`,
    name: 'update',
    work: (session) =>
      session.query(`update pgbench_accounts set abalance = abalance + 1 where aid <= ${UPDATED_ROWS}`),
  },
  {
    title: 'cold scan after the UPDATE',
    name: 'update',
    after: 'erase',
    work: (session) => scan(session, UPDATED_ROWS),
  },
];

async function aurora(bench: LabBench, name: string, build: string): Promise<Contender> {
  const cluster = await bench.clusterOf(build, SETTINGS);
  const prepare = async (how: Preparation): Promise<void> => {
    if (how === 'wake') return cluster.suspend();
    if (how === 'switchover') {
      await cluster.ensureReplica();
      await scan(await cluster.replicaClient());
      await cluster.switchOver();
      // It would start as a replica during the step, on the same processors.
      return cluster.removeReplica();
    }
    await cluster.stopPrimary();
    await (how === 'erase' ? cluster.startPrimaryCold() : cluster.startPrimary());
  };
  return { name, server: cluster, cluster, prepare };
}

/** PostgreSQL restarts for every preparation. In place of an erased disk, its files leave the kernel's cache. */
async function postgres(bench: LabBench): Promise<Contender> {
  const { shared_buffers } = DEFAULT_SETTINGS;
  const server = await bench.postgres({ settings: { ...SETTINGS, shared_buffers, wal_keep_size: '0' } });
  const prepare = async (how: Preparation): Promise<void> => {
    await server.primary.stop();
    if (how === 'erase') await dropFromKernelCache(path.join(server.primary.dir, 'base'));
    await server.restart({});
  };
  return { name: POSTGRES, server, cluster: null, prepare };
}

/** Affects the files of over 1 MiB, which must be synced. */
async function dropFromKernelCache(directory: string): Promise<void> {
  for (const name of await fs.readdir(directory, { recursive: true })) {
    const file = path.join(directory, name);
    if ((await fs.stat(file)).size > 1024 * 1024)
      await run('dd', [`if=${file}`, 'iflag=nocache', 'count=0', 'status=none']);
  }
}

const TIME = 'Time, s';
const NODES = 'Processor time of the three nodes, s';
const BLOCKS = 'Blocks read from storage';

/** Returns the step's figures by the headings of their tables. */
async function measure(bench: LabBench, one: Contender, step: Step): Promise<Record<string, number>> {
  const { server, cluster } = one;
  // Otherwise the kernel would write the files of earlier steps during this one.
  await run('sync', ['--file-system', bench.root]);
  if (step.after) await one.prepare(step.after);
  const session = await server.client();
  const nodesBefore = cluster?.nodesMs() ?? 0;
  const seconds = (await timed(() => step.work(session, server, bench))) / 1000;
  await session.end();
  if (!cluster) return { [TIME]: seconds };
  await cluster.rest(step.after ? undefined : IDLE_AFTER_WRITE_MS);
  return {
    [TIME]: seconds,
    [NODES]: (cluster.nodesMs() - nodesBefore) / 1000,
    // These show whether a cold step was cold, and whether a cache has survived.
    ...(step.after && { [BLOCKS]: await cluster.blocksServed() }),
  };
}

const builds = buildsToCompare();
const machine = describeMachine();
const systems = [...builds.map(({ name }) => name), POSTGRES];
const found = new Map<string, Comparison>();
const tables = (): string[] => [...found].map(([heading, comparison]) => comparison.table(heading));

for (let round = 1; round <= rounds; round++) {
  await onBench(async (bench) => {
    const all = await Promise.all([
      ...builds.map(({ name, directory }) => aurora(bench, name, directory)),
      postgres(bench),
    ]);
    await Promise.all(all.map(async ({ cluster }) => cluster?.rest()));
    if (round % 2 === 0) all.reverse();
    for (const step of STEPS.filter(({ name }) => name === undefined || chosen.includes(name)))
      for (const one of all) {
        const figures = await measure(bench, one, step);
        say(
          `[${process.uptime().toFixed(0)} s] round ${round}, ${step.title}, ${one.name}: ${figuresText(figures)}`,
        );
        for (const [heading, value] of Object.entries(figures)) {
          if (!found.has(heading)) found.set(heading, new Comparison(systems));
          found.get(heading)!.add(one.name, step.title, value);
        }
      }
  });
  if (round < rounds) say(['', `After round ${round}:`, ...tables(), ''].join('\n\n'));
}
print(`Machine: ${machine} Scale ${scale}, rounds: ${rounds}.`, ...tables());
