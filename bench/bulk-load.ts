/** The latency of one client's transactions beside a bulk load. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { Server } from '../src/experiment/index.js';
import type { LabBench } from '../lab/servers/bench.js';
import { pgbench, type PgbenchTarget } from '../lab/workloads/pgbench.js';
import { sql } from '../lab/servers/sessions.js';
import { quantile } from '../lab/statistics.js';
import { timed } from './benchmark.js';
import type { Step, System } from './runner.js';

/** Runs one client's TPC-B, and returns the milliseconds of each transaction. */
async function latencies(bench: LabBench, server: PgbenchTarget, seconds: number): Promise<number[]> {
  const directory = await bench.folder();
  const args = ['-n', '-c', '1', '-T', String(seconds), '-M', 'prepared', '-l'];
  await pgbench(server, [...args, `--log-prefix=${path.join(directory, 'latency')}`], {
    signal: bench.signal,
  });
  const [log] = await fs.readdir(directory);
  const lines = (await fs.readFile(path.join(directory, log!), 'utf8')).trim().split('\n');
  // client, transaction, microseconds, script, time
  return lines.map((line) => Number(line.split(' ')[2]) / 1000);
}

/** Measures one client's transactions while another session makes a large table and an index on it. */
export function besideBulkLoad(
  bench: LabBench,
  { bulkRows, seconds }: { bulkRows: number; seconds: number },
): Step<PgbenchTarget & Pick<Server, 'client'> & System> {
  const bulk = `create table bulk as select g as id, md5(g::text) as name from generate_series(1, ${bulkRows}) g;
    create index on bulk (name)`;
  return {
    async measure(server) {
      await sql(server, 'drop table if exists bulk');
      await server.rest();
      const [bulkMs, ms] = await Promise.all([
        timed(() => sql(server, bulk)),
        latencies(bench, server, seconds),
      ]);
      return {
        'one client beside a bulk load, p50, ms': quantile(ms, 0.5),
        'the same, p99, ms': quantile(ms, 0.99),
        'the same, longest, ms': quantile(ms, 1),
        'that bulk load, s': bulkMs / 1000,
      };
    },
  };
}
