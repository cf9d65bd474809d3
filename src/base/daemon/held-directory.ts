/**
 * A directory that a process belongs to. Somebody may rename, replace or delete it at any time, and another cluster may
 * then appear under its name. So the process keeps it open, reaches its files through that descriptor, and ends when the
 * name leads elsewhere. docs/architecture/program.md has the rule.
 */
import { fstatSync, openSync, readlinkSync, statSync, watch, type BigIntStats } from 'node:fs';
import path from 'node:path';
import { unlessAbsentNow } from '../absent-files.js';
import { errorMessage, hasErrno } from '../errors.js';
import { addPlaceCheck, recordHeld } from '../held-paths.js';
import { everyTick, type Cancel } from '../time/clock.js';

/** A command starts a daemon inside the directory of its cluster or branch, and names that directory here. */
export const DIRECTORY_VARIABLE = 'AURORA_DAEMON_DIRECTORY';
/** The activator (preload/activator/place.c) has the same list and interval. */
const CLUSTER_ENTRIES = ['cluster.db', 'run'];
const CHECK_MS = 2000;

export class HeldDirectory {
  /** Leads to this directory wherever it is moved. Without /proc it is the name. */
  readonly path: string;
  private readonly fd: number;
  private readonly entries: { readonly name: string; readonly fd: number }[] = [];

  /** `at` is where the directory is now. It stays open until the process exits. Throws the file system's error. */
  constructor(
    readonly name: string,
    at = name,
  ) {
    this.fd = openSync(at, 'r');
    // With the pid, the path works in child processes too.
    const pid = unlessAbsentNow(() => readlinkSync('/proc/self'), null);
    const byDescriptor = `/proc/${pid}/fd/${this.fd}`;
    this.path = pid !== null && leadsTo(byDescriptor, this.fd) === true ? byDescriptor : name;
    recordHeld(this.path, name);
  }

  /** From now on, the directory counts as emptied if it loses all of these entries that it has now, if those are two or more. */
  keepsOneOf(entries: readonly string[]): this {
    for (const name of entries) {
      const fd = unlessAbsentNow(() => openSync(path.join(this.path, name), 'r'), null, 'EACCES');
      if (fd !== null) this.entries.push({ name, fd });
    }
    return this;
  }

  /** Says what has happened to the directory; null while it is in its place. */
  get loss(): string | null {
    const { name, fd, entries } = this;
    if (leadsTo(name, fd) === false)
      return `directory "${name}" was ${fstatSync(fd).nlink === 0 ? 'deleted' : 'moved or replaced'}`;
    const isGone = (entry: (typeof entries)[number]): boolean =>
      leadsTo(path.join(name, entry.name), entry.fd) === false;
    return entries.length > 1 && entries.every(isGone) ? `directory "${name}" was emptied` : null;
  }

  /** Calls `onLoss` at each check that finds the directory lost. */
  watch(onLoss: (loss: string) => void): Cancel {
    return everyTick(CHECK_MS, () => {
      const { loss } = this;
      if (loss !== null) onLoss(loss);
    });
  }

  /**
   * The same for a process with RocksDB, which writes by the directory's name. It also checks before each such write, and
   * as soon as the kernel reports a rename, because a compaction may be under way.
   */
  watchClosely(onLoss: (loss: string) => never, warn: (line: string) => void): void {
    const check = (): void => {
      const { loss } = this;
      if (loss !== null) onLoss(loss);
    };
    const failed = (err: unknown): void =>
      warn(`a move of "${this.name}" may go unnoticed for ${CHECK_MS / 1000} s: ${errorMessage(err)}`);
    this.watch(onLoss);
    addPlaceCheck(check);
    try {
      watch(this.path, { persistent: false }, (event) => event === 'rename' && check()).on('error', failed);
    } catch (err) {
      failed(err);
    }
  }

  /** Options of spawn() for a process that will start this daemon again, and belongs to the same directory. */
  get forSuccessor(): { cwd: string; env: NodeJS.ProcessEnv } {
    // The child changes its directory before the exec, while it still has the descriptor. It may not look at those of
    // its parent, if Node.js has a capability.
    const cwd = this.path === this.name ? this.name : `/proc/self/fd/${this.fd}`;
    return { cwd, env: { [DIRECTORY_VARIABLE]: this.name } };
  }
}

/** Holds the directory of a cluster or branch. Throws the file system's error. */
function holdCluster(root: string, at = root): HeldDirectory {
  return new HeldDirectory(root, at).keepsOneOf(CLUSTER_ENTRIES);
}

/** Holds the directory in which this daemon was started; null if no command has started it. */
export function holdOwnDirectory(): HeldDirectory | null {
  const root = process.env[DIRECTORY_VARIABLE];
  if (root === undefined) return null;
  delete process.env[DIRECTORY_VARIABLE];
  const held = holdCluster(root, '.');
  process.chdir('/'); // PostgreSQL's account, which child processes have, may be unable to read it
  return held;
}

/** Ends a command that serves a cluster in the foreground when that directory goes away, as the cluster's daemons do. */
export function exitWithCluster(root: string, say: (line: string) => void): Cancel {
  return holdCluster(root).watch((loss) => {
    say(`error: ${loss}`);
    process.exit(1);
  });
}

/** Ends this process as a crash would. An orderly exit writes and removes files, which may be another cluster's by now. */
export function exitWithoutWriting(): never {
  process.kill(process.pid, 'SIGKILL');
  return process.exit(1); // the first process of a container ignores that signal
}

/** Null: unknown, as after an I/O error or without permission. That is no reason to end a daemon. */
function leadsTo(file: string, fd: number): boolean | null {
  let named: BigIntStats;
  let held: BigIntStats;
  try {
    held = fstatSync(fd, { bigint: true });
    named = statSync(file, { bigint: true });
  } catch (err) {
    return hasErrno(err, 'ENOENT', 'ENOTDIR') ? false : null;
  }
  return named.dev === held.dev && named.ino === held.ino;
}
