/** Runs pgbench, PostgreSQL's load generator, and parses its output. */
import path from 'node:path';
import { findPostgres } from '../../src/postgres/install.js';
import { isProgram, onPath } from '../../src/postgres/machine.js';
import { DbError } from '../../src/base/errors.js';
import type { LoadResult } from '../../src/experiment/index.js';
import type { Load } from './options.js';
import { PgbenchLog } from './pgbench-log.js';
import { DATABASE, runProgram, withDirectory, type ProgramRun, type Target } from './target.js';

/** The server that gets the load. */
export type PgbenchTarget = Target;

export interface PgbenchResult extends Pick<LoadResult, 'tps' | 'latencyMs' | 'transactions'> {
  readonly failed: number;
}

export interface PgbenchLoad {
  readonly clients: number;
  readonly seconds: number;
  /** Transactions a second; default: as many as it can. */
  readonly rate?: number;
  /** A script instead of TPC-B. */
  readonly script?: string;
  readonly signal?: AbortSignal;
}

/** Threads of pgbench: one for each of the two processors that clients and servers share. */
const THREADS = 2;

/**
 * Runs the stock pgbench; `input` is its standard input. If that is a function, pgbench starts only when it has
 * returned. Throws LAB_PGBENCH with its error output when it fails.
 */
export async function pgbench(
  target: Target,
  args: readonly string[],
  { input = '', signal }: ProgramRun = {},
): Promise<string> {
  const program = onPath('pgbench') ?? path.join((await findPostgres()).bindir, 'pgbench');
  if (!isProgram(program))
    throw new DbError('LAB_NO_PGBENCH', `cannot run pgbench: it is neither on the PATH nor at ${program}`, {
      reaction: 'usage',
      hint: 'It comes with PostgreSQL: some systems have it in a package of its own, such as postgresql-contrib.',
    });
  const all = ['-h', target.host, '-p', String(target.port), '-U', target.user, ...args, DATABASE];
  const { status, out, err } = await (typeof input === 'string'
    ? runProgram(target, program, all, { input, signal })
    : // The shell waits for an empty line, and then becomes pgbench under the same pid.
      runProgram(target, '/bin/sh', ['-c', 'read -r go && exec "$@"', 'sh', program, ...all], {
        input: async (pid) => `\n${await input(pid)}`,
        signal,
      }));
  if (status !== 0) throw new DbError('LAB_PGBENCH', `pgbench ended with ${status}: ${err}`);
  return out;
}

function argumentsOf({ clients, seconds, rate, script }: PgbenchLoad, threads: number): string[] {
  const args = ['-n', '-c', String(clients), '-j', String(threads), '-T', String(seconds), '-M', 'prepared'];
  if (rate !== undefined) args.push('-R', String(rate));
  if (script !== undefined) args.push('-f', '-');
  return args;
}

function summaryOf(out: string): PgbenchResult {
  const number = (pattern: RegExp): number => Number(pattern.exec(out)?.[1] ?? NaN);
  return {
    tps: number(/tps = ([\d.]+)/),
    latencyMs: number(/latency average = ([\d.]+)/),
    transactions: number(/actually processed: (\d+)/),
    failed: number(/failed transactions: (\d+)/) || 0,
  };
}

/** Runs a load without a log of its transactions, so it has only means. */
export async function load(target: Target, options: PgbenchLoad): Promise<PgbenchResult> {
  const { clients, script = '', signal } = options;
  const args = argumentsOf(options, Math.min(THREADS, clients));
  return summaryOf(await pgbench(target, args, { signal, input: script }));
}

/** Runs a built-in script or the load's own, with the latency of each transaction. */
export function runPgbench(target: Target, options: Load, signal: AbortSignal): Promise<LoadResult> {
  const { clients, seconds, seed, script, workload, threads = Math.min(THREADS, clients) } = options;
  return withDirectory(async (directory) => {
    const log = new PgbenchLog(path.join(directory, 'log'), threads);
    const args = argumentsOf(options, threads);
    args.push('-l', `--log-prefix=${log.prefix}`, `--random-seed=${seed}`);
    if (script === undefined) args.push('-b', String(workload).replace('pgbench:', ''));
    const input = (pid: number): Promise<string> => log.open(pid).then(() => script ?? '');
    const out = await pgbench(target, args, { input, signal }).finally(() => log.close());
    const { failed, ...summary } = summaryOf(out);
    if (failed > 0)
      throw new DbError(
        'LAB_LOAD',
        `${failed} transactions of the load failed, and ${summary.transactions} succeeded`,
        {
          hint: 'pgbench counts deadlocks and serialization failures. Write the script so that it has none.',
        },
      );
    const logged = log.result(seconds);
    if (logged.transactions !== summary.transactions)
      throw new DbError(
        'LAB_PGBENCH',
        `pgbench reported ${summary.transactions} transactions, but logged ${logged.transactions}`,
      );
    return { ...logged, ...summary, seed, retries: 0 };
  });
}
