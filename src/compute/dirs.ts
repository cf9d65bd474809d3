/** The directories and sockets of a compute, and how each run gets directories of its own. */
import { randomBytes } from 'node:crypto';
import { existsSync, lstatSync, mkdirSync, promises as fs, renameSync, rmSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { makeSubdirectory, removeFile } from '../base/absent-files.js';
import { execFile, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { promisify } from 'node:util';

/**
 * The directories and sockets of one compute. All of them may be deleted while it is stopped, because the
 * database is in storage.
 */
export interface ComputeDirs {
  readonly root: string;
  /** Symbolic link to the data directory in use. */
  readonly current: string;
  readonly agentSocket: string;
  readonly postgresLog: string;
}

/** The directories of one run, built from storage. The next run gets new ones. */
export interface RunDirs extends ComputeDirs {
  /** PostgreSQL's data directory. */
  readonly data: string;
  /**
   * The page-in library's remote maps. They are outside the data directory, so that a copy of it is a plain
   * PostgreSQL data directory.
   */
  readonly maps: string;
  /** See back-pressure.ts. */
  readonly walGate: string;
}

/**
 * The directory of the sockets from which replicas stream WAL. libpq names a socket after a port, so each
 * replica uses its own PostgreSQL's port.
 */
export function relaySocketDir(socketDir: string): string {
  return path.join(socketDir, 'relay');
}

/** The socket of a compute's activator, which answers while there is no daemon. A longer name would not fit MAX_SOCKET_DIR. */
export function activatorSocketPath(socketDir: string, computeName: string): string {
  return path.join(socketDir, `.s.activ-${computeName}`);
}

/** The certificate and key that a compute's PostgreSQL has last loaded; absent while it offers no TLS. */
export function certificateCopyPath(socketDir: string, computeName: string): string {
  return path.join(socketDir, `ssl-${computeName}.pem`);
}

/** The file in which a compute tells the command that stops it what the stop could not keep. */
export function stopFailurePath(socketDir: string, computeName: string): string {
  return path.join(socketDir, `stop-failure-${computeName}`);
}

/** Directories of an empty data directory (initdb.c subdirs). */
export const SUBDIRS = [
  'global', 'base', 'pg_wal', 'pg_wal/archive_status', 'pg_wal/summaries', 'pg_commit_ts', 'pg_dynshmem', 'pg_notify', 'pg_serial',
  'pg_snapshots', 'pg_subtrans', 'pg_twophase', 'pg_multixact', 'pg_multixact/members', 'pg_multixact/offsets', 'pg_replslot',
  'pg_tblspc', 'pg_stat', 'pg_stat_tmp', 'pg_xact', 'pg_logical', 'pg_logical/snapshots', 'pg_logical/mappings',
]; // prettier-ignore

/** In a replica's last data directory, this file says that the next run wants its slots (replica/own-slots.ts). */
export const SLOTS_CONTROL_FILE = 'pg_replslot/pg_control';

const RUN_DIRECTORY_PREFIX = 'term-';
/** Next to a run's data directory; see settings/edits.ts. */
export const BASELINE_FILE = 'settings-baseline.json';

/** See ComputeDirs.current. */
export function currentDataDir(root: string): string {
  return path.join(root, 'pgdata');
}

export function computeDirs(root: string, socketDir: string, name: string): ComputeDirs {
  return {
    root,
    current: currentDataDir(root),
    agentSocket: path.join(socketDir, `.s.agent-${name}`),
    postgresLog: path.join(root, 'postgresql.log'),
  };
}

/**
 * Asks the file system to spread new subdirectories of `dir` over the disk (ext4's "top of directory
 * hierarchies" flag). Replacing a data directory deletes and creates thousands of files, and ext4 searches
 * past every inode of the block group that was freed in the last few minutes: 1 ms per file instead of 25 us.
 * With this flag on the parent and a new name for each data directory, the inodes come from a fresh group. It
 * only affects speed, and other file systems have neither the flag nor the search, so a failure is not
 * reported. Resolves to whether the flag was set.
 */
export function spreadDirectories(...dirs: string[]): Promise<boolean> {
  return new Promise((resolve) => {
    execFile('chattr', ['+T', ...dirs], (err) => resolve(err === null));
  });
}

/**
 * Creates the directories for a new run. They get a new name each time, and the file system is asked to
 * spread them (see spreadDirectories). `isOnly`: the compute has had no other run, so that step is skipped:
 * its own directory is new, in a parent for which other computes have set the flag.
 */
export async function newRunDirs(dirs: ComputeDirs, isOnly = false): Promise<RunDirs> {
  makeSubdirectory(dirs.root, 0o711);
  if (!isOnly) await spreadDirectories(dirs.root, path.dirname(dirs.root));
  const run = path.join(dirs.root, `${RUN_DIRECTORY_PREFIX}${randomBytes(4).toString('hex')}`);
  mkdirSync(run, { mode: 0o711 });
  const [data, maps, walGate] = ['data', 'maps', 'walgate'].map((name) => path.join(run, name)) as [
    string,
    string,
    string,
  ];
  return { ...dirs, data, maps, walGate };
}

/** Points `dirs.current` at this run's data directory. */
export function publishRun(dirs: RunDirs): void {
  const next = `${dirs.current}.new`;
  removeFile(next);
  symlinkSync(path.relative(dirs.root, dirs.data), next);
  // A real directory of that name was not made by us. A link is replaced atomically.
  if (lstatSync(dirs.current, { throwIfNoEntry: false })?.isDirectory())
    rmSync(dirs.current, { recursive: true });
  renameSync(next, dirs.current);
}

/** The longest that the daemon's exit waits for removals. */
const REMOVALS_MS = 2000;
const unfinished = new Set<Promise<unknown>>();
const removers = new Set<ChildProcess>();
let hasEnded = false;

/**
 * Removes a directory and its contents in a child process. Node.js would issue 100,000 requests at once for
 * as many files, which would hold up this compute's heartbeats for seconds, so that others would take it for
 * dead. The child runs at low priority, to favor the sessions. Throws the file system's error.
 */
export async function removeDirectory(directory: string): Promise<void> {
  if (hasEnded) return;
  const removal = promisify(execFile)('nice', ['rm', '-rf', '--', directory]);
  removers.add(removal.child);
  try {
    await clearing(removal);
  } catch {
    if (!hasEnded) await fs.rm(directory, { recursive: true, force: true }); // reports the reason, if the removal itself failed
  } finally {
    removers.delete(removal.child);
  }
}

/** Registers work that ends by removing a directory, for endRemovals(). */
export function clearing<T>(work: Promise<T>): Promise<T> {
  const done = work.finally(() => unfinished.delete(done));
  unfinished.add(done);
  return done;
}

/**
 * Call this before the process exits: whoever has stopped it may copy or remove its directory next. A removal that
 * takes long is cancelled, and the next start finishes it.
 */
export async function endRemovals(): Promise<void> {
  const patience = AbortSignal.timeout(REMOVALS_MS);
  while (unfinished.size > 0 && !patience.aborted)
    await Promise.race([Promise.allSettled(unfinished), once(patience, 'abort')]);
  hasEnded = true;
  const running = [...removers].filter(
    ({ exitCode, signalCode }) => exitCode === null && signalCode === null,
  );
  await Promise.all(running.map((child) => child.kill('SIGKILL') && once(child, 'exit')));
}

/** Lists the data directories of all runs of the compute in `root`. */
export async function dataDirs(root: string): Promise<string[]> {
  const runs = (await fs.readdir(root)).filter((name) => name.startsWith(RUN_DIRECTORY_PREFIX));
  return runs.map((run) => path.join(root, run, 'data'));
}

/**
 * Removes the directories of all other runs, which are no longer in use. The run with the data directory
 * `spared` keeps the files that are no cache, and loses everything else. The one with `cached` loses only its WAL.
 * A replica's slots are no cache, and neither is their WAL.
 */
export async function removeOtherRuns(dirs: RunDirs, spared?: string, cached?: string): Promise<void> {
  const hasSlots = spared !== undefined && existsSync(path.join(spared, SLOTS_CONTROL_FILE));
  const runs = [dirs.data, spared ?? dirs.data, cached ?? dirs.data].map((data) =>
    path.basename(path.dirname(data)),
  );
  await removeEntries(dirs.root, (name) => name.startsWith(RUN_DIRECTORY_PREFIX) && !runs.includes(name));
  const run = path.join(dirs.root, runs[1]!);
  if (cached !== undefined && !hasSlots) await removeDirectory(path.join(cached, 'pg_wal'));
  if (spared === undefined || spared === cached || !existsSync(path.join(run, 'data'))) return;
  await removeEntries(run, (name) => name !== 'data' && name !== BASELINE_FILE);
  const forSlots = hasSlots ? ['pg_logical', 'pg_replslot', 'pg_wal'] : [];
  await removeEntries(path.join(run, 'data'), (name) => SUBDIRS.includes(name) && !forSlots.includes(name));
}

async function removeEntries(directory: string, goes: (name: string) => boolean): Promise<void> {
  for (const name of (await fs.readdir(directory)).filter(goes))
    await removeDirectory(path.join(directory, name));
}

/**
 * The longest path of a socket directory, in bytes. sun_path holds 108 including the NUL, and the page
 * agent's socket is named after its compute, whose name has up to 32 characters.
 */
export const MAX_SOCKET_DIR = 107 - '/.s.agent-'.length - 32;

/** If a run starts with this file, applications cannot write (preload/calls/read-only.h). */
export function readOnlyMarker({ data }: RunDirs): string {
  return path.join(path.dirname(data), 'read-only');
}

/** The file that names the server which main follows. `directory`: ClusterLayout.follow. */
export function sourceFileIn(directory: string): string {
  return path.join(directory, 'source.json');
}
