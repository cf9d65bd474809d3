/** The folders and sockets of a compute, and how each term gets folders of its own. */
import { randomBytes } from 'node:crypto';
import { existsSync, lstatSync, mkdirSync, promises as fs, renameSync, rmSync, symlinkSync } from 'node:fs';
import path from 'node:path';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/**
 * The folders and sockets of one compute. All of them may be deleted while it is stopped: a compute has no
 * state of its own.
 */
export interface ComputeDirs {
  readonly root: string;
  /** Symbolic link to the data directory in use. */
  readonly current: string;
  readonly agentSocket: string;
  /** The managed pg_hba and pg_ident files. */
  readonly managed: string;
  readonly postgresLog: string;
}

/** The folders of one term, made anew from storage; the next term gets others. */
export interface RunDirs extends ComputeDirs {
  /** PostgreSQL's data directory. */
  readonly data: string;
  /**
   * Remote maps of the page-in library, beside the data
   * directory so that a copy of it is a plain PostgreSQL one.
   */
  readonly maps: string;
  /** See back-pressure.ts. */
  readonly walGate: string;
}

/**
 * Folder of the sockets where replicas get their log; libpq names
 * them after a port, so each replica uses its PostgreSQL's.
 */
export function relaySocketDir(socketDir: string): string {
  return path.join(socketDir, 'relay');
}

/** Socket of a compute's door, which answers while there is no daemon. */
export function activatorSocketPath(socketDir: string, computeName: string): string {
  return path.join(socketDir, `.s.door-${computeName}`);
}

const RUN_DIRECTORY_PREFIX = 'term-';
/** Beside a term's data directory: see settings/edits.ts. */
export const BASELINE_FILE = 'settings-baseline.json';

export function computeDirs(root: string, socketDir: string, name: string): ComputeDirs {
  return {
    root,
    current: path.join(root, 'pgdata'),
    managed: path.join(root, 'managed'),
    agentSocket: path.join(socketDir, `.s.agent-${name}`),
    postgresLog: path.join(root, 'postgresql.log'),
  };
}

/**
 * Asks the file system to place each folder made in `dir` from now on away from the others (ext4's "top of
 * directory hierarchies" flag). A data directory that is thrown away and made again is thousands of files
 * deleted and created, and ext4 searches past every inode of the group that was freed in the last minutes: 1
 * ms a file instead of 25 us. With this on the parent, and a new name for each data directory, they come out
 * of a fresh group. Only ever a matter of speed: other file systems have no such flag and no such search, so
 * failing is nothing to report. Resolves to whether it was set.
 */
export function spreadDirectories(...dirs: string[]): Promise<boolean> {
  return new Promise((resolve) => {
    execFile('chattr', ['+T', ...dirs], (err) => resolve(err === null));
  });
}

/**
 * Folders for a new term. A new name each time, and the file system asked to spread them: a data
 * directory made where one was just deleted costs ext4 a millisecond a file (see spreadDirectories). `isOnly`: the
 * compute has no other term, and so does without: its own folder is new, in one that other computes have had spread.
 */
export async function newRunDirs(dirs: ComputeDirs, isOnly = false): Promise<RunDirs> {
  mkdirSync(dirs.root, { recursive: true, mode: 0o711 });
  if (!isOnly) await spreadDirectories(dirs.root, path.dirname(dirs.root));
  const term = path.join(dirs.root, `${RUN_DIRECTORY_PREFIX}${randomBytes(4).toString('hex')}`);
  mkdirSync(term, { mode: 0o711 });
  const [data, maps, walGate] = ['data', 'maps', 'walgate'].map((name) => path.join(term, name)) as [
    string,
    string,
    string,
  ];
  return { ...dirs, data, maps, walGate };
}

/** Makes `dirs.current` name this term's data directory. */
export function publishRun(dirs: RunDirs): void {
  const next = `${dirs.current}.new`;
  rmSync(next, { force: true });
  symlinkSync(path.relative(dirs.root, dirs.data), next);
  // A directory under that name was not made by us; a link is replaced in one step.
  if (lstatSync(dirs.current, { throwIfNoEntry: false })?.isDirectory())
    rmSync(dirs.current, { recursive: true });
  renameSync(next, dirs.current);
}

/**
 * Removes a folder with all that is in it, by a process of its own. To Node.js a folder of 100,000 files is as
 * many requests at once: this compute's beats would stop for seconds, and others take it for dead. That process
 * runs at low priority, behind the sessions. Throws the file system's error.
 */
export async function removeDirectory(directory: string): Promise<void> {
  try {
    await promisify(execFile)('nice', ['rm', '-rf', '--', directory]);
  } catch {
    await fs.rm(directory, { recursive: true, force: true }); // reports the reason, if the removal itself failed
  }
}

/** Lists the data directories of all other terms. */
export async function otherDataDirs({ root, data }: RunDirs): Promise<string[]> {
  const terms = (await fs.readdir(root)).filter((name) => name.startsWith(RUN_DIRECTORY_PREFIX));
  return terms.map((term) => path.join(root, term, path.basename(data))).filter((dir) => dir !== data);
}

/**
 * Removes the folders of all other terms; nothing uses them any more. The term
 * of the data directory `edited` keeps its settings files, and loses all that is large.
 */
export async function removeOtherRuns(dirs: RunDirs, edited?: string): Promise<void> {
  const spared = [dirs.data, edited ?? dirs.data].map((data) => path.basename(path.dirname(data)));
  await removeEntries(dirs.root, (name) => name.startsWith(RUN_DIRECTORY_PREFIX) && !spared.includes(name));
  const term = path.join(dirs.root, spared[1]!);
  if (edited === undefined || !existsSync(path.join(term, 'data'))) return;
  await removeEntries(term, (name) => name !== 'data' && name !== BASELINE_FILE);
  await removeEntries(path.join(term, 'data'), (name) => /^(base|global|pg_[a-z_]+)$/.test(name));
}

async function removeEntries(directory: string, goes: (name: string) => boolean): Promise<void> {
  for (const name of (await fs.readdir(directory)).filter(goes))
    await removeDirectory(path.join(directory, name));
}

/**
 * Most bytes in the path of a folder for sockets: sun_path holds 108 with its NUL,
 * and the page agent's socket is named after its compute, with up to 32 letters.
 */
export const MAX_SOCKET_DIR = 107 - '/.s.agent-'.length - 32;
