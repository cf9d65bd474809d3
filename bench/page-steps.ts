/** Bulk writes and reads of pgbench's large table, and the kinds of restart before them. */
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import type pg from 'pg';
import type { Session } from '../src/experiment/index.js';
import type { LabBench } from '../lab/servers/bench.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { pgbench } from '../lab/workloads/pgbench.js';
import type { PlainPostgres } from '../lab/servers/plain-postgres.js';
import { randomBelow, whileWriting } from './while-writing.js';

const run = promisify(execFile);
export const STEP_NAMES = ['scan', 'written', 'restart', 'wake', 'switchover', 'lookups', 'update'] as const;
/** For each unit of the scale. */
const ROWS = 100_000;
const UPDATED_ROWS = ROWS / 4;
const LOOKUPS = 150;
/** After a write the nodes must be idle for this long: longer than they hold back any work that it causes. */
export const IDLE_AFTER_WRITE_MS = 3000;

type Server = BuildCluster | PlainPostgres;
/** What happens to a server before a step. It is not measured. */
type Preparation = 'erase' | 'restart' | 'wake' | 'switchover';

export interface Contender {
  readonly server: Server;
  /** Null for plain PostgreSQL. */
  readonly cluster: BuildCluster | null;
  prepare(how: Preparation): Promise<void>;
}

export interface PageStep {
  readonly title: string;
  /** Its name in STEPS. */
  readonly name?: (typeof STEP_NAMES)[number];
  /** A step without one is a write. */
  readonly after?: Preparation;
  /** `session` is open already, so that the time of a wake is not part of the step. */
  work(session: Session, server: Server, bench: LabBench): Promise<unknown>;
}

/** Prepares the contender for the step, and opens the step's session. */
export async function beginStep(bench: LabBench, one: Contender, step: PageStep): Promise<pg.Client> {
  // Otherwise the kernel would write the files of earlier steps during this one.
  await run('sync', ['--file-system', bench.root]);
  if (step.after) await one.prepare(step.after);
  return one.server.client();
}

async function scan(session: Session, expected = 0): Promise<void> {
  const { rows } = await session.query<{ sum: string }>('select sum(abalance) from pgbench_accounts');
  if (rows[0]!.sum !== String(expected)) throw new Error(`a scan found ${rows[0]!.sum}, not ${expected}`);
}

/** Another client writes new versions of random rows, with the same values. */
async function scanWhileWriting(session: Session, server: Server, rows: number): Promise<void> {
  const writer = await server.client();
  const update = 'update pgbench_accounts set abalance = abalance where aid = $1';
  await whileWriting(
    () => writer.query(update, [1 + randomBelow(rows)]),
    () => scan(session),
  ).finally(() => writer.end());
}

type Key =
  | 'load'
  | 'coldScan'
  | 'writtenScan'
  | 'restart'
  | 'wake'
  | 'switchover'
  | 'lookups'
  | 'update'
  | 'updatedScan';

/** The steps at pgbench's `scale`, in the order in which they run. */
export function pageSteps(scale: number): Record<Key, PageStep> {
  const updated = scale * UPDATED_ROWS;
  const lookups = scale * LOOKUPS;
  return {
    load: { title: '`pgbench -i`', work: (_, server, bench) => bench.fill(server, scale) },
    coldScan: { title: 'cold scan', name: 'scan', after: 'erase', work: (session) => scan(session) },
    writtenScan: {
      title: 'cold scan beside updates',
      name: 'written',
      after: 'erase',
      work: (session, server) => scanWhileWriting(session, server, scale * ROWS),
    },
    restart: {
      title: 'scan after a clean restart',
      name: 'restart',
      after: 'restart',
      work: (session) => scan(session),
    },
    wake: { title: 'scan after a wake', name: 'wake', after: 'wake', work: (session) => scan(session) },
    switchover: {
      title: 'scan after a switchover to a warm replica',
      name: 'switchover',
      after: 'switchover',
      work: (session) => scan(session),
    },
    lookups: {
      title: `${lookups} cold lookups by key`,
      name: 'lookups',
      after: 'erase',
      work: (_, server, { signal }) =>
        pgbench(server, ['-S', '-n', '-t', String(lookups), '--random-seed=1'], { signal }),
    },
    update: {
      title: `UPDATE of ${updated} rows`,
      name: 'update',
      work: (session) =>
        session.query(`update pgbench_accounts set abalance = abalance + 1 where aid <= ${updated}`),
    },
    updatedScan: {
      title: 'cold scan after the UPDATE',
      name: 'update',
      after: 'erase',
      work: (session) => scan(session, updated),
    },
  };
}

export function auroraContender(cluster: BuildCluster): Contender {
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
  return { server: cluster, cluster, prepare };
}

/** PostgreSQL restarts for every preparation. In place of an erased disk, its files leave the kernel's cache. */
export function postgresContender(server: PlainPostgres): Contender {
  const prepare = async (how: Preparation): Promise<void> => {
    await server.primary.stop();
    if (how === 'erase') await dropFromKernelCache(path.join(server.primary.dir, 'base'));
    await server.restart({});
    await server.standbysConnected();
  };
  return { server, cluster: null, prepare };
}

/** Affects the files of over 1 MiB, which must be synced. */
async function dropFromKernelCache(directory: string): Promise<void> {
  for (const name of await fs.readdir(directory, { recursive: true })) {
    const file = path.join(directory, name);
    if ((await fs.stat(file)).size > 1024 * 1024)
      await run('dd', [`if=${file}`, 'iflag=nocache', 'count=0', 'status=none']);
  }
}
