/**
 * Notices that something else has removed, replaced or emptied a file that a run cannot do without. The page-in
 * library does the same for relation files and WAL, before PostgreSQL can act on them (preload/files/expected.h).
 * Either way the run ends, and the next one is made from storage.
 */
import { statSync, type Stats } from 'node:fs';
import path from 'node:path';
import { DbError, errnoWords } from '../../base/errors.js';
import { everyTick, type Cancel } from '../../base/time/clock.js';
import { SUBDIRS, activatorSocketPath, relaySocketDir, type RunDirs } from '../dirs.js';
import { ALTERED_FILE } from '../files/volume-files.js';
import type { RunContext } from './context.js';

/** The exit status with which the library ends the postmaster (preload/base/lost.c). */
export const EXIT_FILES_LOST = 74;

const CHECK_MS = 1000;
/** An idle compute must cost little, so most checks look only at the times of a few directories. */
const CHECKS_PER_ROUND = 5;
const READ_WRITE = 0o600;

export function filesLost(what: string): DbError {
  return new DbError('COMPUTE_FILES_LOST', `something else has changed the compute's files: ${what}`, {
    reaction: 'retry',
  });
}

interface Watched {
  readonly file: string;
  readonly first: Stats;
  /** The server may replace it. */
  readonly isRewritten: boolean;
}

/** Calls `onLost` when a file has been wrong at two checks in a row: it may be replaced just now. */
export class FileWatch {
  private readonly watched: readonly Watched[];
  private readonly directories: readonly string[];
  private readonly stopChecks: Cancel;
  private times = '';
  private checks = 0;
  private wasWrong = false;

  /** PostgreSQL must be running. */
  constructor(
    { config }: Pick<RunContext, 'config'>,
    dirs: RunDirs,
    private readonly onLost: (reason: DbError) => void,
  ) {
    const { socketDir, port, name } = config;
    const below = (directory: string, names: readonly string[]): string[] =>
      names.map((one) => path.join(directory, one));
    this.directories = [socketDir, dirs.root, path.dirname(dirs.data), dirs.data, dirs.maps];
    const fixed = [
      ...this.directories,
      ...[dirs.current, dirs.walGate, dirs.agentSocket, activatorSocketPath(socketDir, name)],
      ...[socketDir, relaySocketDir(socketDir)].map((directory) => path.join(directory, `.s.PGSQL.${port}`)),
      ...below(dirs.data, [...SUBDIRS, 'PG_VERSION', 'global/pg_control']),
      ...below(dirs.maps, ['databases', 'read-lsn', 'sweeps']),
    ];
    // The other settings files are the user's, and may be empty or missing for as long as an edit takes.
    const rewritten = [
      ...below(dirs.data, [ALTERED_FILE, 'postmaster.pid']),
      path.join(dirs.maps, 'written'),
    ];
    // Not every kind of run has all of them.
    this.watched = [...fixed, ...rewritten].flatMap((file) => {
      const first = examine(file);
      return typeof first === 'string' ? [] : { file, first, isRewritten: rewritten.includes(file) };
    });
    this.stopChecks = everyTick(CHECK_MS, () => this.check());
  }

  /** Looks at all files now. Null if they are as they were. */
  loss({ hasExited = false } = {}): DbError | null {
    for (const watched of this.watched) {
      // The postmaster removes these itself.
      if (hasExited && (watched.first.isSocket() || watched.file.endsWith('/postmaster.pid'))) continue;
      const what = faultOf(watched);
      if (what !== null) return filesLost(`"${watched.file}" ${what}`);
    }
    return null;
  }

  close(): void {
    this.stopChecks();
  }

  private check(): void {
    const times = this.directories.map((directory) => (examine(directory) as Stats).ctimeMs).join();
    if (times === this.times && !this.wasWrong && ++this.checks % CHECKS_PER_ROUND !== 0) return;
    this.times = times;
    const loss = this.loss();
    if (loss && this.wasWrong) {
      this.close();
      this.onLost(loss);
    }
    this.wasWrong = loss !== null;
  }
}

/** Returns the reason if that fails. */
function examine(file: string): Stats | string {
  try {
    return statSync(file, { throwIfNoEntry: false }) ?? 'is missing';
  } catch (err) {
    return `cannot be reached: ${errnoWords(err)}`;
  }
}

function faultOf({ file, first, isRewritten }: Watched): string | null {
  const now = examine(file);
  if (typeof now === 'string') return now;
  if (isRewritten) return now.size === 0 && first.size > 0 && !file.endsWith('/written') ? 'is empty' : null;
  if (!isSameFile(first, now)) return 'has been replaced';
  if (now.isFile() && now.size < first.size) return 'has been cut short';
  const needed = first.mode & (now.isDirectory() ? 0o700 : READ_WRITE);
  return (now.mode & needed) === needed ? null : 'has lost its permissions';
}

/** An overlay gives a directory a new inode number whenever the kernel has dropped it from its cache. */
function isSameFile(first: Stats, now: Stats): boolean {
  const isBornThen = first.birthtimeMs !== 0 && now.birthtimeMs === first.birthtimeMs;
  return now.ino === first.ino || (now.isDirectory() && isBornThen);
}
