/**
 * The input of bench -- redo: a base data directory, stopped cleanly, and
 * the WAL that PostgreSQL 18 wrote from there on until it was killed.
 */
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { parseLsn, type Lsn } from '../../src/engine/lsn.js';
import type { LabBench } from '../servers/bench.js';
import { pgbench } from '../workloads/pgbench.js';
import type { PlainPostgres } from '../servers/plain-postgres.js';
import { sql } from '../servers/sessions.js';
import { say, secondsText, timed } from './benchmark.js';

const run = promisify(execFile);

export interface RedoParameters {
  /** pgbench -s. */
  scale: number;
  transactions: number;
  clients: number;
  bulkRows: number;
  /** Share of the rows that are loaded after the indexes exist. */
  bulkAfter: number;
  /** Kinds of the bulk load's indexes; see INDEXES. */
  indexes: readonly string[];
  /** Computes run with off; on adds an image of each page at its first change. */
  fullPageWrites: 'on' | 'off';
}

export interface RecordedWal {
  readonly name: string;
  /** The server that wrote it: stopped, and without a data directory. */
  readonly server: PlainPostgres;
  /** The data directory as of the clean stop; its pg_wal ends there. */
  readonly baseDir: string;
  /** The segments from the base's last one on. */
  readonly walDir: string;
  /** pg_control as the killed server left it: with it, the base recovers from the WAL. */
  readonly crashedControl: string;
  /** At least up to here the WAL was on disk when the server was killed. */
  readonly flushedLsn: Lsn;
}

/** Nothing may be recycled or replayed from elsewhere: no checkpoint between the clean stop and the kill. */
const SERVER_SETTINGS = {
  fsync: 'off',
  maintenance_work_mem: '256MB',
  max_wal_size: '64GB',
  checkpoint_timeout: '1d',
  wal_recycle: 'off',
  wal_level: 'replica',
};

const INDEXES: Readonly<Record<string, readonly string[]>> = {
  btree: ['CREATE UNIQUE INDEX bulk_id ON bulk (id)', 'CREATE INDEX bulk_t ON bulk (t)'],
  hash: ['CREATE INDEX bulk_hash ON bulk USING hash (k)'],
  gin: ['CREATE INDEX bulk_gin ON bulk USING gin (a)'],
  gist: ['CREATE INDEX bulk_gist ON bulk USING gist (p)'],
  spgist: ['CREATE INDEX bulk_spgist ON bulk USING spgist (p)'],
  brin: ['CREATE INDEX bulk_brin ON bulk USING brin (at) WITH (pages_per_range = 16)'],
  bloom: ['CREATE EXTENSION bloom', 'CREATE INDEX bulk_bloom ON bulk USING bloom (k, id)'],
};

export const INDEX_KINDS: readonly string[] = Object.keys(INDEXES);

interface Workload {
  readonly name: string;
  /** Runs before the base is taken. */
  prepare(server: PlainPostgres, root: string, signal: AbortSignal): Promise<void>;
  run(server: PlainPostgres, root: string, signal: AbortSignal): Promise<void>;
}

/**
 * TPC-B as pgbench has it, on a loaded database: small
 * transactions all over a large table, and a few hot pages.
 */
export function pgbenchWorkload(parameters: RedoParameters): Workload {
  const { scale, transactions, clients } = parameters;
  return {
    name: `pgbench, scale ${scale}, ${transactions} transactions`,
    prepare: async (server, _root, signal) =>
      void (await pgbench(server, ['-i', '-q', '-s', String(scale)], { signal })),
    run: async (server, _root, signal) => {
      const each = Math.max(1, Math.round(transactions / clients));
      const args = ['-n', '-c', clients, '-j', 2, '-t', each, '-M', 'prepared'];
      await pgbench(server, args.map(String), { signal });
    },
  };
}

/** COPY into a bare table, index builds, and COPY of the rest into the indexed table. */
export function bulkWorkload(parameters: RedoParameters): Workload {
  const { bulkRows, bulkAfter, indexes } = parameters;
  const unknown = indexes.filter((kind) => !INDEXES[kind]);
  if (unknown.length > 0)
    throw new Error(`no such kind of index: ${unknown.join(', ')}; there are ${INDEX_KINDS.join(', ')}`);
  const rows = (from: number, to: number): string =>
    `SELECT g, hashint4(g) % 50000, md5(g::text), ARRAY[g % 97, g % 1009, hashint4(g) % 20011],
       point(hashint4(g) % 10007, hashint4(g + 1) % 10007), timestamp '2026-01-01' + g * interval '1 second'
     FROM generate_series(${from}, ${to}) g`;
  const first = Math.round(bulkRows * (1 - bulkAfter));
  return {
    name: `bulk load, ${bulkRows} rows, indexes ${indexes.join(', ')}, ${bulkAfter * 100} % of the rows after them`,
    prepare: async (server, root) => {
      await sql(server, `COPY (${rows(1, first)}) TO '${path.join(root, 'first.copy')}'`);
      await sql(server, `COPY (${rows(first + 1, bulkRows)}) TO '${path.join(root, 'second.copy')}'`);
    },
    run: async (server, root) => {
      await sql(server, 'CREATE TABLE bulk (id int, k int, t text, a int[], p point, at timestamp)');
      await sql(server, `COPY bulk FROM '${path.join(root, 'first.copy')}'`);
      for (const kind of indexes) for (const statement of INDEXES[kind]!) await sql(server, statement);
      await sql(server, `COPY bulk FROM '${path.join(root, 'second.copy')}'`);
      await sql(server, 'VACUUM bulk');
    },
  };
}

/** Lets PostgreSQL write the WAL. */
export async function recordWal(
  bench: LabBench,
  workload: Workload,
  parameters: RedoParameters,
): Promise<RecordedWal> {
  const server = await bench.postgres({
    settings: { ...SERVER_SETTINGS, full_page_writes: parameters.fullPageWrites },
  });
  const dataDir = server.primary.dir;
  // It belongs to the server's account, which writes the files for its COPY there.
  const root = path.dirname(dataDir);
  const [baseDir, walDir, crashedControl] = [
    path.join(root, 'base'),
    path.join(root, 'wal'),
    path.join(root, 'pg_control'),
  ];
  await workload.prepare(server, root, bench.signal);
  await server.primary.stop();
  await run('cp', ['-a', dataDir, baseDir]);
  await server.restart({});
  const tookMs = await timed(() => workload.run(server, root, bench.signal));
  const [row] = await sql<{ written: string }>(server, 'SELECT pg_current_wal_insert_lsn()::text AS written');
  await sql(server, "SELECT pg_logical_emit_message(true, 'bench', 'end')"); // its commit puts all before it on disk
  await server.primary.stop('SIGQUIT');
  say(`   recorded in ${secondsText(tookMs, 1)} s`);
  await fs.rename(path.join(dataDir, 'pg_wal'), walDir);
  await fs.rename(path.join(dataDir, 'global', 'pg_control'), crashedControl);
  for (const name of [dataDir, 'first.copy', 'second.copy'])
    await fs.rm(path.resolve(root, name), { recursive: true, force: true });
  return { name: workload.name, server, baseDir, walDir, crashedControl, flushedLsn: parseLsn(row!.written) };
}
