/**
 * Connections to a cluster.db. An operation opens that file dozens of times, and opening it costs more than any
 * of its queries, so a connection that was closed is kept for a moment. It holds no lock meanwhile.
 */
import { statSync } from 'node:fs';
import type Database from 'better-sqlite3';
import { openSqlite } from '../../base/sqlite.js';
import { keepSpareManifest } from './spare-copies.js';

export interface Connection {
  readonly db: Database.Database;
  /** Can be repeated. */
  readonly close: () => void;
}

const KEPT_MS = 500;
/** A list of all branches opens a file for each. */
const KEPT_MAX = 8;

/** By the state of their files, the oldest first. */
const kept = new Map<string, Database.Database>();
let timer: NodeJS.Timeout | undefined;

/** Each change is durable. Throws as openSqlite. */
export function connect(file: string, options: Database.Options = {}): Connection {
  const state = stateOf(file);
  const db = kept.get(state) ?? openDurable(file, options);
  kept.delete(state);
  let isClosed = false;
  return {
    db,
    close: () => {
      if (isClosed) return;
      isClosed = true;
      if (!db.inTransaction && wasWritten(file, state)) keepSpareManifest(file, db);
      keep(db, state);
    },
  };
}

/** A file that was written to may have been replaced, and its connection is not found again. '': there is none. */
function stateOf(file: string): string {
  const stat = statSync(file, { throwIfNoEntry: false });
  return stat ? `${file} ${stat.dev} ${stat.ino} ${stat.size} ${stat.ctimeMs}` : '';
}

/** Whether the file of that state is still there, and has changed. */
function wasWritten(file: string, state: string): boolean {
  const now = stateOf(file);
  const sameFile = (one: string): string => one.split(' ').slice(0, -2).join(' ');
  return now !== state && sameFile(now) === sameFile(state);
}

function openDurable(file: string, options: Database.Options): Database.Database {
  const db = openSqlite(file, options);
  try {
    db.pragma('journal_mode = DELETE');
    db.pragma('synchronous = FULL');
    return db;
  } catch (err) {
    db.close();
    throw err;
  }
}

function keep(db: Database.Database, state: string): void {
  if (state === '' || db.inTransaction || kept.has(state)) return void db.close();
  kept.set(state, db);
  closeBeyond(KEPT_MAX);
  timer ??= setTimeout(() => {
    timer = undefined;
    closeBeyond(0);
  }, KEPT_MS).unref();
}

function closeBeyond(count: number): void {
  for (const [state, db] of kept) {
    if (kept.size <= count) return;
    kept.delete(state);
    db.close();
  }
}
