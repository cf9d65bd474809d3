/**
 * Opens SQLite files, in which daemons and commands keep the little state that must survive a crash.
 *
 * Two releases of better-sqlite3 are optional dependencies. Release 13 contains its binaries, so it needs no
 * install script, which npm 12 would not run; but it crashes a Node.js without Node-API 10 (before 22.14).
 * Release 12 is used there, with a binary that its install script downloads or compiles.
 */
import { createRequire } from 'node:module';
import path from 'node:path';
import type Database from 'better-sqlite3';
import { DbError, errorMessage } from './errors.js';

const require = createRequire(import.meta.url);
const CAN_USE_PREBUILT = Number(process.versions['napi']) >= 10;
const PACKAGES = CAN_USE_PREBUILT ? ['better-sqlite3-13', 'better-sqlite3'] : ['better-sqlite3'];

let Sqlite: typeof Database | undefined;

/**
 * Opens `file`, and creates it if it does not exist. A buffer becomes a database in memory. Throws INSTALL_NATIVE if better-sqlite3 or its binary is
 * missing or was built for another Node.js, and SQLite's errors.
 */
export function openSqlite(file: string | Buffer, options: Database.Options = {}): Database.Database {
  try {
    Sqlite ??= require(installedPackage()) as typeof Database;
    const db = new Sqlite(file, options);
    // A plain fsync on macOS leaves the data in the drive's cache. Other systems ignore this.
    db.pragma('fullfsync = ON');
    return db;
  } catch (cause) {
    if (!isUnusableBinding(cause)) throw cause;
    throw noBinary(CAN_USE_PREBUILT ? null : path.resolve(installedPackage(), '../..'), cause);
  }
}

/** Whether SQLite could not write for lack of free space. The transaction was rolled back. */
export function isDiskFull(err: unknown): boolean {
  return Sqlite !== undefined && err instanceof Sqlite.SqliteError && err.code === 'SQLITE_FULL';
}

/**
 * Returns the directory of the best release that is installed. npm drops an optional package whose script
 * fails.
 */
function installedPackage(): string {
  for (const name of PACKAGES)
    try {
      return path.dirname(require.resolve(`${name}/package.json`));
    } catch (err) {
      if ((err as NodeJS.ErrnoException).code !== 'MODULE_NOT_FOUND') throw err;
    }
  throw noBinary(null);
}

/**
 * Whether this error of Node.js or of the package "bindings" means that a binary is missing or cannot be
 * loaded.
 */
function isUnusableBinding(err: unknown): boolean {
  const { code } = err as NodeJS.ErrnoException;
  return code === 'ERR_DLOPEN_FAILED' || errorMessage(err).startsWith('Could not locate the bindings file');
}

/** `rebuildIn`: the directory in which `npm rebuild` helps, if there is one. */
function noBinary(rebuildIn: string | null, cause?: unknown): DbError {
  const tools = 'a C++ compiler, make and python3';
  const needs = CAN_USE_PREBUILT ? '' : `, and with ${tools} on the PATH`;
  return new DbError(
    'INSTALL_NATIVE',
    `the native part of the package better-sqlite3 is missing, or was not built for Node.js ${process.version}`,
    {
      hint:
        rebuildIn === null
          ? `Install OpenAurora again with this Node.js, without --omit=optional${needs}. See docs/start/INSTALL.md.`
          : `Build it (with ${tools}): cd '${rebuildIn}' && npm rebuild --ignore-scripts=false better-sqlite3`,
      cause,
    },
  );
}
