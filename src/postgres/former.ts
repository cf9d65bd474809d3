/**
 * The remains of a former PostgreSQL: the processes that a killed daemon left behind, and a killed
 * postmaster's memory.
 */
import { execFile } from 'node:child_process';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { Logger } from 'pino';
import { readIfThere, removeFile } from '../base/absent-files.js';
import { processOf, signalTo, stillRuns, type KnownProcess } from '../base/daemon/signals.js';
import { DbError, errorMessage } from '../base/errors.js';
import { pollUntil, retrying } from '../base/time/waiting.js';
import { titleOf } from './children.js';
import { serverCommand, type PgInstall } from './install.js';

const TIMEOUT_MS = 10_000;
const ASK_MS = 20;
/** How long the sessions of a killed postmaster may take to notice, and to end. */
const SESSIONS_MS = 2000;

/**
 * Waits for a postmaster that a killed daemon has left behind (it gets SIGQUIT when its parent dies), and
 * kills it if it does not exit, because its socket and port are needed now. It cannot harm the volume either
 * way, since its epoch is over.
 *
 * `current` is the link to its data directory, which may be gone. The lock file next to the socket names it
 * too, and is removed if no process holds it: PostgreSQL itself mistakes an unreaped process for a live one.
 * `hasActivator`: the socket is in use and must stay. Throws COMPUTE_OLD_POSTGRES.
 */
export async function evictFormerPostgres(
  current: string,
  socketDir: string,
  port: number,
  log: Pick<Logger, 'info'>,
  hasActivator = false,
): Promise<void> {
  const socket = path.join(socketDir, `.s.PGSQL.${port}`);
  for (const file of [path.join(current, 'postmaster.pid'), `${socket}.lock`]) await evict(file, log);
  if (!hasActivator) removeFile(socket);
  removeFile(`${socket}.lock`);
}

/**
 * Stops a postmaster at once, for a daemon that must do nothing else any more. It blocks until that has exited, or for
 * some seconds, so that whoever waits for the daemon finds the port free.
 */
export function endPostgresNow(pid: number | null): void {
  const postmaster = processOf(pid);
  if (postmaster === null) return;
  signalTo(postmaster, 'SIGQUIT');
  const neverSet = new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT));
  for (
    const deadline = performance.now() + SESSIONS_MS;
    stillRuns(postmaster) && performance.now() < deadline;
  )
    Atomics.wait(neverSet, 0, 0, ASK_MS);
}

/**
 * Frees the shared memory of a killed postmaster. Linux keeps it, and has only 4096 ids. PostgreSQL frees it
 * when it starts in the same data directory, which no server here does, so its settings check is run there
 * instead. Throws that program's error, for instance if an old session stays alive.
 */
export async function freeSharedMemory(install: PgInstall, dataDir: string): Promise<void> {
  const lockFile = path.join(dataDir, 'postmaster.pid');
  if (!existsSync(lockFile) || postmasterOf(lockFile) !== null) return;
  removeFile(lockFile); // its pid may be another program's by now
  const small = ['--config_file=/dev/null', '--shared_buffers=16', '--huge_pages=off'];
  const { file, args, options } = serverCommand(install, ['--check', '-D', dataDir, ...small], {});
  const run = (): Promise<unknown> =>
    promisify(execFile)(file, args, { ...options, cwd: '/', timeout: TIMEOUT_MS });
  await retrying(run, (err) => errorMessage(err).includes('is still in use'), SESSIONS_MS, ASK_MS);
}

/**
 * Waits a moment for the children of a killed postmaster, or until `isDone`. As for PostgreSQL itself, they are
 * the processes that are attached to the System V segment which its lock file names.
 */
export async function whileSessionsEnd(dataDir: string, isDone: () => boolean): Promise<void> {
  const [key, id] = (readIfThere(path.join(dataDir, 'postmaster.pid'))?.split('\n')[6] ?? '')
    .trim()
    .split(/\s+/);
  const isInUse = (line: string): boolean => {
    const fields = line.trim().split(/\s+/);
    return fields[0] === key && fields[1] === id && fields[6] !== '0';
  };
  const areAttached = (): boolean => readIfThere('/proc/sysvipc/shm')?.split('\n').some(isInUse) ?? false;
  // They are not our children: there is no event to wait for.
  await pollUntil(() => isDone() || !areAttached(), SESSIONS_MS, ASK_MS);
}

/** Whether the sweeper and the prewarmer of a killed daemon are gone, after a short wait. Their titles name the directory. */
export async function helpersHaveEnded(dataDir: string): Promise<boolean> {
  const run = `/${path.basename(path.dirname(dataDir))}/`;
  const isHelper = (title: string): boolean => title.startsWith('aurora: ') && title.includes(run);
  let pids = (await fs.readdir('/proc')).filter((entry) => /^\d+$/.test(entry)).map(Number);
  for (const deadline = performance.now() + SESSIONS_MS; performance.now() < deadline; await sleep(ASK_MS)) {
    const left: number[] = [];
    for (const pid of pids) if (isHelper(await titleOf(pid))) left.push(pid);
    if (left.length === 0) return true;
    pids = left;
  }
  return false;
}

async function evict(lockFile: string, log: Pick<Logger, 'info'>): Promise<void> {
  const postmaster = postmasterOf(lockFile);
  if (postmaster === null) return;
  const { pid } = postmaster;
  log.info({ pid }, 'waiting for the former PostgreSQL to end');
  signalTo(postmaster, 'SIGQUIT');
  // It is not our child: there is no event to wait for.
  const hasEnded = (): Promise<boolean> =>
    pollUntil(() => postmasterOf(lockFile)?.pid !== pid, TIMEOUT_MS, ASK_MS);
  if (await hasEnded()) return;
  signalTo(postmaster, 'SIGKILL');
  if (await hasEnded()) return;
  throw new DbError(
    'COMPUTE_OLD_POSTGRES',
    `a former postgres (pid ${pid}, named in ${lockFile}) cannot be ended`,
  );
}

/**
 * The postmaster that a lock file names (line 1 its pid, line 2 its data directory), null if it does
 * not run any more.
 */
export function postmasterOf(lockFile: string): KnownProcess | null {
  const [first, dataDir] = (readIfThere(lockFile) ?? '').split('\n');
  const pid = Number(first);
  if (!Number.isInteger(pid) || pid <= 1 || !dataDir) return null;
  // The pid may have been given to another program since: only
  // a postgres on that directory counts, and only a living one.
  const known = processOf(pid);
  return readIfThere(`/proc/${pid}/cmdline`)?.includes(dataDir) ? known : null;
}
