/** Connects to the server that gets a load: with sessions of this process, or with a program such as pgbench. */
import { spawn } from 'node:child_process';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import pg from 'pg';
import { DbError } from '../../src/base/errors.js';
import { serverEnvironment } from '../../src/base/daemon/environment.js';
import { processOf, signalGroup } from '../../src/base/daemon/signals.js';
import { orAfter, unlessAborted } from '../../src/base/time/waiting.js';

export interface Target {
  readonly host: string;
  readonly port: number;
  readonly user: string;
  /** Programs get it in their environment, since any user can read a command line. */
  readonly password?: string;
}

export const DATABASE = 'postgres';
/** How long a server may take to answer the end of a session. */
const GOODBYE_MS = 1000;

/** What is missing would be taken from PGHOST and its like, and a fill drops tables. Throws LAB_WORKLOAD. */
export function checkTarget(target: Target): void {
  const { host, port, user } = (target as Partial<Target> | null) ?? {};
  if (host && port && user) return;
  throw new DbError('LAB_WORKLOAD', 'the server has no host, port and user', {
    reaction: 'usage',
    hint: 'Give it a server of the bench. Is an "await" missing before bench.cluster(), bench.postgres() or addReader()?',
  });
}

/** A client that is not connected yet. With options of its own, it does not take those of PGOPTIONS. */
export function clientOf(target: Target, database = DATABASE): pg.Client {
  checkTarget(target);
  const { host, port, user, password } = target;
  // As in libpq, PGSSLMODE does not apply to a unix socket.
  const plain = host.startsWith('/') && ({ ssl: false, sslnegotiation: 'postgres' } as const);
  return new pg.Client({ host, port, user, password, database, options: ' ', ...plain });
}

/** Opens a session at the target's present address. It drops the session that it `replaces`. */
export type Connect = (replaces?: pg.Client) => Promise<pg.Client>;

/** Runs `work`, and closes the sessions that it has opened. `signal` ends it at once, even if `work` never returns. */
export async function withConnect<T>(
  target: Target,
  signal: AbortSignal,
  work: (connect: Connect) => Promise<T>,
): Promise<T> {
  signal.throwIfAborted();
  const sessions = new Set<pg.Client>();
  const drop = (session: pg.Client): void => {
    sessions.delete(session);
    session.connection.stream.destroy();
  };
  const connect: Connect = async (replaces) => {
    if (replaces) drop(replaces);
    signal.throwIfAborted();
    const session = clientOf(target);
    session.on('error', () => undefined); // the current or next query fails too, and says so
    sessions.add(session);
    await session.connect().catch((err: unknown) => {
      drop(session);
      throw err;
    });
    return session;
  };
  try {
    return await unlessAborted(work(connect), signal);
  } finally {
    await orAfter(Promise.allSettled([...sessions].map((session) => session.end())), GOODBYE_MS, null);
    for (const session of sessions) drop(session);
  }
}

/** Like `withConnect`, with one session. */
export function withSession<T>(
  target: Target,
  signal: AbortSignal,
  work: (session: pg.Client) => Promise<T>,
): Promise<T> {
  return withConnect(target, signal, async (connect) => work(await connect()));
}

export interface ProgramRun {
  /** The standard input, or a function that prepares it once the process exists. */
  readonly input?: string | ((pid: number) => Promise<string>);
  readonly signal?: AbortSignal | undefined;
}

export interface ProgramEnd {
  /** The exit status, or the name of the signal that ended the program. */
  readonly status: number | string;
  readonly out: string;
  /** The end of the standard error. */
  readonly err: string;
}

/** Returns or throws only when the process has ended. */
export async function runProgram(
  target: Target,
  file: string,
  args: readonly string[],
  { input = '', signal }: ProgramRun,
): Promise<ProgramEnd> {
  signal?.throwIfAborted();
  checkTarget(target);
  // PGHOSTADDR or PGSERVICE would lead to another server, whatever the arguments say.
  const env = { ...serverEnvironment(), PGPASSWORD: target.password ?? process.env['PGPASSWORD'] };
  // A process group of its own: `signal` ends it, and not a ^C that the caller does not know of.
  const child = spawn(file, args, { detached: true, env });
  // The whole group, since a script of pgbench's can start programs.
  const leader = processOf(child.pid);
  const kill = (): void => signalGroup(leader, 'SIGKILL');
  const ended = new Promise<number | string>((resolve, reject) => {
    child.once('error', reject);
    child.once('close', (code, name) => resolve(code ?? name!));
  });
  if (child.pid === undefined) await ended; // throws the reason
  let out = '';
  let err = '';
  child.stdout.on('data', (chunk: Buffer) => (out += chunk.toString()));
  child.stderr.on('data', (chunk: Buffer) => (err = (err + chunk.toString()).slice(-4000)));
  child.stdin.on('error', () => undefined); // it ended without reading all: its status says why
  signal?.addEventListener('abort', kill, { once: true });
  try {
    child.stdin.end(typeof input === 'string' ? input : await input(child.pid!));
    const status = await ended;
    signal?.throwIfAborted();
    return { status, out, err: err.trim() };
  } finally {
    signal?.removeEventListener('abort', kill);
    kill();
    await ended;
  }
}

/** Runs `work` with an empty directory for a program's files, and removes it. */
export async function withDirectory<T>(work: (directory: string) => Promise<T>): Promise<T> {
  await using directory = await fs.mkdtempDisposable(path.join(os.tmpdir(), 'oa-load-'));
  return await work(directory.path);
}
