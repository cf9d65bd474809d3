/**
 * A new directory that a command fills. If the command fails, only the entries that it made are removed
 * again.
 */
import {
  accessSync,
  constants,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import path from 'node:path';
import { removeFile, unlessAbsentNow } from '../../base/absent-files.js';
import { DbError, errnoWords, hasErrno, isAbsent } from '../../base/errors.js';
import { syncPathNow } from '../../base/sync-path.js';
import { writePid, isAlive } from '../../base/daemon/pid-file.js';
import { clusterLayout } from '../directory/layout.js';
import { SPARE_DIRECTORY, spareHint } from '../records/spare-copies.js';

/** The pid file of the process that creates a cluster; removed once the cluster is complete. */
const MAKER = 'initdb.pid';
/** Entries that a cluster's directory may have before it is complete. */
const PARTS = [
  'cluster.db',
  'cluster.db-journal',
  'cluster.db.new',
  'cluster.db.new-journal',
  'secret',
  'secret.new',
  'tls',
  'storage',
  'compute',
  'sockets',
  'follow',
  SPARE_DIRECTORY,
  '.probe',
];

/**
 * Creates a directory and its missing parents, and returns the new directories, outermost first. (Node.js's
 * "recursive" option loops forever if a directory neither exists nor can be created, as in /proc.) Throws
 * CLUSTER_DIR.
 */
export function makeDirectories(dir: string, mode: number): string[] {
  const made: string[] = [];
  const make = (directory: string): void => {
    if (lstatSync(directory, { throwIfNoEntry: false })?.isDirectory()) return;
    const parent = path.dirname(directory);
    if (parent !== directory && !lstatSync(parent, { throwIfNoEntry: false })) make(parent);
    try {
      mkdirSync(directory, { mode });
      made.push(directory);
    } catch (err) {
      if ((err as NodeJS.ErrnoException).code !== 'EEXIST' || !isDirectory(directory)) throw err;
    }
  };
  try {
    make(path.resolve(dir));
    return made;
  } catch (cause) {
    removeEmpty(made);
    throw new DbError(
      'CLUSTER_DIR',
      `could not create directory "${dir}": ${whyNot(dir) ?? errnoWords(cause)}`,
      { cause },
    );
  }
}

/** Removes directories, the innermost first, as long as they are empty. */
export function removeEmpty(made: readonly string[]): void {
  for (const directory of [...made].reverse()) {
    try {
      rmdirSync(directory);
    } catch (err) {
      if (!hasErrno(err, 'ENOTEMPTY', 'EEXIST', 'ENOENT', 'EBUSY')) throw err;
      return;
    }
  }
}

/**
 * `beside`: entries that do not count, like the lost+found of a file system's root. Throws CLUSTER_NOT_EMPTY,
 * CLUSTER_BUSY when another process is creating a cluster there, CLUSTER_DIR.
 */
export function assertEmpty(root: string, beside: readonly string[] = []): void {
  let names: string[];
  try {
    names = readdirSync(root);
  } catch (cause) {
    if (isAbsent(cause) && whyNot(root) === null) return;
    throw new DbError(
      'CLUSTER_DIR',
      `could not access directory "${root}": ${whyNot(root) ?? errnoWords(cause)}`,
      { cause },
    );
  }
  if (names.every((name) => name === 'lost+found' || beside.includes(name))) return;
  const maker = makerOf(root);
  if (maker !== null) throw busy(root, maker);
  throw new DbError('CLUSTER_NOT_EMPTY', `directory "${root}" exists but is not empty`, {
    hint: `If you want to create a new cluster, either remove or empty the directory "${root}" or run aurora initdb with an argument other than "${root}".`,
  });
}

/**
 * The directory of a cluster that is being created. Of several processes that try at once, the first gets it.
 */
export class NewClusterDirectory {
  private constructor(
    private readonly root: string,
    /** Directories, the outermost first. */
    private readonly made: readonly string[],
    /** Outside of the cluster's directory. */
    private readonly outside: string[] = [],
  ) {}

  /** Throws what assertEmpty throws. */
  static claim(root: string, beside: readonly string[] = []): NewClusterDirectory {
    const made = makeDirectories(root, 0o700);
    const { run } = clusterLayout(root);
    try {
      assertEmpty(root, beside);
      mkdirSync(run, { mode: 0o700 });
    } catch (cause) {
      const isTaken = (cause as NodeJS.ErrnoException).code === 'EEXIST';
      // On a network file system, a mkdir can fail after it has taken effect.
      if (!isTaken && !(cause instanceof DbError)) removeEmpty([run]);
      removeEmpty(made);
      if (isTaken) throw busy(root, makerOf(root));
      throw cause;
    }
    const directory = new NewClusterDirectory(root, made);
    try {
      writePid(path.join(run, MAKER), process.pid);
    } catch (err) {
      directory.undo();
      throw err;
    }
    return directory;
  }

  /** Registers a path outside the directory for undo() to remove as well. */
  add(outside: string): void {
    this.outside.push(outside);
  }

  /** Marks the cluster as complete, once a power failure can no longer lose its directory or the entries in it. */
  complete(): void {
    syncPathNow(this.root);
    // Not only the parents of `made`: an attempt that failed can have left a directory behind, unsynced.
    for (let dir = path.resolve(this.root); dir !== path.dirname(dir); dir = path.dirname(dir)) {
      if (!isWritable(path.dirname(dir))) break;
      syncPathNow(path.dirname(dir));
    }
    removeFile(path.join(clusterLayout(this.root).run, MAKER));
  }

  /** Removes the unfinished cluster. Files that other programs have put beside it stay. */
  undo(): void {
    for (const file of this.outside) rmSync(file, { recursive: true, force: true });
    removeUnfinishedCluster(this.root);
    removeEmpty(this.made);
  }
}

/** Whether a command has begun to make a cluster here, and has not finished. */
export function isUnfinishedCluster(root: string): boolean {
  const { run, manifest } = clusterLayout(root);
  return (
    existsSync(path.join(run, MAKER)) || (existsSync(run) && !existsSync(manifest) && !spareHint(manifest))
  );
}

/** Removes what a process that was killed has made of a cluster. The caller knows that no daemon has run in it. */
export function removeUnfinishedCluster(root: string): void {
  // Remove the pid file last.
  for (const file of [...PARTS.map((name) => path.join(root, name)), clusterLayout(root).run])
    rmSync(file, { recursive: true, force: true });
}

/** Removes an unfinished cluster whose creator has died. Throws CLUSTER_BUSY if another process is removing it. */
export function removeAbandonedCluster(root: string): void {
  const { run, manifest } = clusterLayout(root);
  const pid = recordedMaker(root);
  // Every daemon has a log, so a directory with one may have had data.
  if (!(pid > 0) || isAlive(pid) || existsSync(manifest) || existsSync(path.join(root, 'log'))) return;
  try {
    writeFileSync(path.join(run, `${MAKER}.after-${pid}`), '', { flag: 'wx' });
  } catch (err) {
    if (hasErrno(err, 'EEXIST', 'ENOENT')) throw busy(root, null);
    throw err;
  }
  writePid(path.join(run, MAKER), process.pid);
  removeUnfinishedCluster(root);
}

/** NaN if there is none. */
function recordedMaker(root: string): number {
  const file = path.join(clusterLayout(root).run, MAKER);
  return Number.parseInt(
    unlessAbsentNow(() => readFileSync(file, 'utf8'), '', 'ENOTDIR', 'EACCES'),
    10,
  );
}

function makerOf(root: string): number | null {
  const pid = recordedMaker(root);
  return pid > 0 && isAlive(pid) ? pid : null;
}

function busy(root: string, maker: number | null): DbError {
  const who = maker === null ? 'another process' : `another process (PID: ${maker})`;
  return new DbError('CLUSTER_BUSY', `${who} is creating a cluster in "${root}"`);
}

function isWritable(directory: string): boolean {
  try {
    accessSync(directory, constants.R_OK | constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

function isDirectory(file: string): boolean {
  try {
    readdirSync(file);
    return true;
  } catch {
    return false;
  }
}

/** Describes a dangling symbolic link, which looks like a missing file but blocks creating one. */
function whyNot(file: string): string | null {
  const link = lstatSync(file, { throwIfNoEntry: false })?.isSymbolicLink() ? readlinkSync(file) : null;
  if (link === null || isDirectory(file)) return null;
  return `it is a symbolic link to "${link}", which is not a directory or does not exist (perhaps not mounted)`;
}
