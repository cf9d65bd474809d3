/** The latency of one client's transactions beside a bulk load. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { Server } from '../../src/experiment.js';
import type { LabBench } from '../servers/bench.js';
import { pgbench, type PgbenchTarget } from '../servers/pgbench.js';
import { sql } from '../servers/sessions.js';
import { quantile } from '../statistics.js';
import { timed } from './benchmark.js';

/** Runs one client's TPC-B, and returns the milliseconds of each transaction. */
async function latencies(bench: LabBench, server: PgbenchTarget, seconds: number): Promise<number[]> {
  const directory = await bench.folder();
  const args = [
    '-n',
    '-c',
    '1',
    '-T',
    String(seconds),
    '-M',
    'prepared',
    '-l',
    `--log-prefix=${path.join(directory, 'latency')}`,
  ];
  await pgbench(server, args, { signal: bench.signal });
  const [log] = await fs.readdir(directory);
  const lines = (await fs.readFile(path.join(directory, log!), 'utf8')).trim().split('\n');
  // client, transaction, microseconds, script, time
  return lines.map((line) => Number(line.split(' ')[2]) / 1000);
}

/**
 * Measures one client's transactions, in milliseconds, while another session makes a large table and an index
 * on it. `caughtUp` waits until the server has applied its WAL.
 */
export async function commitsBesideBulkLoad(
  bench: LabBench,
  server: PgbenchTarget & Pick<Server, 'client'>,
  caughtUp: () => Promise<unknown>,
  { bulkRows, seconds }: { bulkRows: number; seconds: number },
): Promise<{ p50: number; p99: number; max: number; bulkMs: number }> {
  await sql(server, 'drop table if exists bulk');
  await caughtUp();
  const bulk = `create table bulk as select g as id, md5(g::text) as name from generate_series(1, ${bulkRows}) g;
    create index on bulk (name)`;
  const [bulkMs, ms] = await Promise.all([timed(() => sql(server, bulk)), latencies(bench, server, seconds)]);
  await caughtUp(); // the next measurement, of either server, must not share the processors with its ingest
  return { p50: quantile(ms, 0.5), p99: quantile(ms, 0.99), max: quantile(ms, 1), bulkMs };
}
