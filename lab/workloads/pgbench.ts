/** Runs pgbench, PostgreSQL's load generator, and parses its output. */
import { spawn } from 'node:child_process';
import path from 'node:path';
import { findPostgres } from '../../src/compute/postgres/install.js';
import { onPath } from '../../src/compute/postgres/machine.js';
import { DbError } from '../../src/engine/errors.js';
import type { LoadResult } from '../../src/experiment/index.js';

/** The server that gets the load. */
export interface PgbenchTarget {
  readonly host: string;
  readonly port: number;
  readonly user: string;
  /** Programs get it in their environment, since any user can read a command line. */
  readonly password?: string;
}

export interface PgbenchResult extends Pick<LoadResult, 'tps' | 'latencyMs' | 'transactions'> {
  readonly failed: number;
}

export interface PgbenchLoad {
  readonly clients: number;
  readonly seconds: number;
  readonly selectOnly?: boolean;
  /** Transactions a second; default: as many as it can. */
  readonly rate?: number;
  /** A script instead of TPC-B. */
  readonly script?: string;
  readonly signal?: AbortSignal;
}

/** Threads of pgbench: one for each of the two processors that clients and servers share. */
const THREADS = 2;

/** Runs the stock pgbench; `input` is its standard input. Throws LAB_PGBENCH with its error output when it fails. */
export async function pgbench(
  target: PgbenchTarget,
  args: readonly string[],
  { input = '', signal }: { input?: string; signal?: AbortSignal | undefined } = {},
): Promise<string> {
  const program = onPath('pgbench') ?? path.join((await findPostgres()).bindir, 'pgbench');
  signal?.throwIfAborted();
  return new Promise((resolve, reject) => {
    const child = spawn(
      program,
      ['-h', target.host, '-p', String(target.port), '-U', target.user, ...args, 'postgres'],
      // A process group of its own: `signal` ends it, and not a ^C that the caller does not know of.
      {
        stdio: ['pipe', 'pipe', 'pipe'],
        detached: true,
        env: { ...process.env, ...(target.password !== undefined && { PGPASSWORD: target.password }) },
      },
    );
    let out = '';
    let err = '';
    const end = (): void => void child.kill('SIGKILL');
    signal?.addEventListener('abort', end, { once: true });
    child.stdout.on('data', (chunk: Buffer) => (out += chunk.toString()));
    child.stderr.on('data', (chunk: Buffer) => (err = (err + chunk.toString()).slice(-4000)));
    child.stdin.on('error', () => undefined); // it ended without reading all: its status says why
    child.stdin.end(input);
    child.once('error', (cause) =>
      reject(
        new DbError('LAB_NO_PGBENCH', `cannot run pgbench: ${cause.message}`, {
          reaction: 'usage',
          hint: 'It comes with PostgreSQL: some systems have it in a package of its own, such as postgresql-contrib.',
          cause,
        }),
      ),
    );
    child.once('close', (code) => {
      signal?.removeEventListener('abort', end);
      if (signal?.aborted) reject(signal.reason as Error);
      else if (code === 0) resolve(out);
      else reject(new DbError('LAB_PGBENCH', `pgbench ended with ${code}: ${err.trim()}`));
    });
  });
}

export async function load(target: PgbenchTarget, options: PgbenchLoad): Promise<PgbenchResult> {
  const { clients, seconds, selectOnly, rate, script, signal } = options;
  const args = ['-n', '-c', String(clients), '-j', String(Math.min(THREADS, clients))];
  args.push('-T', String(seconds), '-M', 'prepared');
  if (selectOnly) args.push('-S');
  if (rate !== undefined) args.push('-R', String(rate));
  if (script !== undefined) args.push('-f', '-');
  const out = await pgbench(target, args, { signal, ...(script === undefined ? {} : { input: script }) });
  const number = (pattern: RegExp): number => Number(pattern.exec(out)?.[1] ?? NaN);
  return {
    tps: number(/tps = ([\d.]+)/),
    latencyMs: number(/latency average = ([\d.]+)/),
    transactions: number(/actually processed: (\d+)/),
    failed: number(/failed transactions: (\d+)/) || 0,
  };
}
