/** Runs sysbench's OLTP workloads on one table, with keys that are spread evenly. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { onPath } from '../../src/compute/postgres/machine.js';
import type { PgbenchTarget } from './pgbench.js';

/** Returns the seconds and the number of events of a `run`. */
export async function sysbench(
  { host, port, user }: PgbenchTarget,
  rows: number,
  args: readonly string[],
  signal: AbortSignal,
): Promise<{ seconds: number; events: number }> {
  if (onPath('sysbench') === null) throw new Error('this benchmark needs sysbench on the PATH');
  const server = [
    `--pgsql-host=${host}`,
    `--pgsql-port=${port}`,
    `--pgsql-user=${user}`,
    '--pgsql-db=postgres',
  ];
  const common = ['--db-driver=pgsql', ...server, `--table-size=${rows}`, '--rand-type=uniform', '--time=0'];
  const { stdout } = await promisify(execFile)('sysbench', [...common, ...args], { signal });
  return {
    seconds: Number(/total time:\s+([\d.]+)s/.exec(stdout)?.[1]),
    events: Number(/total number of events:\s+(\d+)/.exec(stdout)?.[1]),
  };
}
