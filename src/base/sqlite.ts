/** Opens SQLite files, in which daemons and commands keep the little state that must survive a crash. */
import { createRequire } from 'node:module';
import type Database from 'better-sqlite3';

const require = createRequire(import.meta.url);

/** Loaded at its first use, and not bundled, because it finds its binary beside its own files. */
let Sqlite: typeof Database | undefined;

/** Opens `file`, and creates it if it does not exist. A buffer becomes a database in memory. Throws SQLite's errors. */
export function openSqlite(file: string | Buffer, options: Database.Options = {}): Database.Database {
  Sqlite ??= require('better-sqlite3') as typeof Database;
  const db = new Sqlite(file, options);
  // A plain fsync on macOS leaves the data in the drive's cache. Other systems ignore this.
  db.pragma('fullfsync = ON');
  return db;
}

/** Whether SQLite could not write for lack of free space. The transaction was rolled back. */
export function isDiskFull(err: unknown): boolean {
  return Sqlite !== undefined && err instanceof Sqlite.SqliteError && err.code === 'SQLITE_FULL';
}
