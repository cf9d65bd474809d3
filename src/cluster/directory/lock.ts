/** Locks of a cluster's directory: one start at a time, one change of members or branches at a time. */
import { existsSync } from 'node:fs';
import path from 'node:path';
import { setTimeout } from 'node:timers/promises';
import type Database from 'better-sqlite3';
import { makeSubdirectory, removeFile } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import { openSqlite } from '../../base/sqlite.js';
import type { ClusterLayout } from './layout.js';
import { assertOwner } from './owner.js';
import { shellWord } from '../../base/shell-word.js';

const RETRY_MS = 25;
/** Long enough for dozens of branch commands, but not always for the rebuild of a storage node. */
const CHANGE_WAIT_MS = 120_000;

/** Hooks of a command that starts daemons. */
export interface StartHooks {
  /** Cancels the start. */
  signal?: AbortSignal;
  /** Called when this command has a directory's lock: no other command starts daemons there from now on. */
  begun?: (root: string) => void;
}

export interface StartTurn {
  /** Time limit for getting the lock. */
  timeoutMs: number;
  progress?: ((line: string) => void) | undefined;
  hooks?: StartHooks | undefined;
}

/**
 * Runs `work` while no other start of this cluster is in progress. Two concurrent starts would each find
 * nothing running, and their computes would take over each other's sockets. Starts wait for each other, so
 * scripts can run several in parallel. The lock is an SQLite lock on a separate file, so it is released
 * however its holder exits. Throws CLUSTER_BUSY after the time-out, and the hooks' errors.
 */
export async function whileStarting<T>(
  layout: ClusterLayout,
  { timeoutMs, progress, hooks }: StartTurn,
  work: () => Promise<T>,
): Promise<T> {
  const deadline = Date.now() + timeoutMs;
  const mayRetry = async (): Promise<boolean> => {
    hooks?.signal?.throwIfAborted();
    if (Date.now() >= deadline) return false;
    progress?.('waiting for another command that is starting something of this cluster');
    progress = undefined;
    await setTimeout(RETRY_MS);
    return true;
  };
  return whileAlone(
    layout,
    'start.lock',
    'is being started by another process',
    () => {
      hooks?.begun?.(layout.root);
      return work();
    },
    mayRetry,
  );
}

/**
 * Runs `work` while no other command changes members or branches. Throws CLUSTER_BUSY after waiting for
 * `waitMs`.
 */
export function whileChanging<T>(
  layout: ClusterLayout,
  work: () => Promise<T>,
  waitMs = CHANGE_WAIT_MS,
): Promise<T> {
  return whileAlone(
    layout,
    'change.lock',
    'has its storage nodes or branches changed by another command',
    work,
    retryFor(waitMs),
  );
}

/**
 * Runs `work` while no other process on this host synchronises branch names with the other hosts. Otherwise a
 * process that had read the names earlier could undo another's change. Throws CLUSTER_BUSY.
 */
export function whileNaming<T>(layout: ClusterLayout, work: () => Promise<T>): Promise<T> {
  return whileAlone(layout, 'names.lock', 'has its branches changed by another command', work);
}

/**
 * Runs `work` while no branch is being reset or restored, which stops its server for a moment. Throws
 * CLUSTER_BUSY.
 */
export function whileResetting<T>(layout: ClusterLayout, work: () => Promise<T>): Promise<T> {
  return whileAlone(layout, 'reset.lock', 'has a branch reset by another command', work);
}

/** Runs `work` as the only upgrade of this directory. Throws CLUSTER_BUSY. */
export function whileUpgrading<T>(layout: ClusterLayout, work: () => Promise<T>): Promise<T> {
  return whileAlone(layout, 'upgrade.lock', 'is being upgraded by another command', work, retryFor(0));
}

/** Runs `work` as the only API server of this directory. Throws CLUSTER_BUSY. */
export function whileServingApi<T>(layout: ClusterLayout, work: () => Promise<T>): Promise<T> {
  return whileAlone(layout, 'api.lock', 'already has an API server on this host', work, retryFor(0));
}

/** Runs `work` as the only `aurora serve` of this directory. The lock is in `directory`. Throws CLUSTER_BUSY. */
export function whileServing<T>(
  layout: ClusterLayout,
  directory: string,
  work: () => Promise<T>,
): Promise<T> {
  const otherwise = 'is served by another "aurora serve"';
  return whileAlone({ ...layout, run: directory }, 'serve.lock', otherwise, work, retryFor(0));
}

/** A first start may have to download PostgreSQL. */
const DEVELOPMENT_WAIT_MS = 600_000;

export const developmentLock = ({ run }: ClusterLayout, name: string): string =>
  path.join(run, `${name}.lock`);

/**
 * Takes a lock of `aurora dev`, which excludes all other holders, or with `isShared` only those without it. `projects`:
 * their common directory. Throws CLUSTER_BUSY.
 */
export async function lockDevelopment(
  projects: ClusterLayout,
  name: string,
  isShared = false,
): Promise<Disposable> {
  const file = path.basename(developmentLock(projects, name));
  const otherwise = 'is being changed by another "aurora dev"';
  const db = await lock(projects, file, otherwise, retryFor(DEVELOPMENT_WAIT_MS), isShared);
  return { [Symbol.dispose]: () => db.close() };
}

const SET_UP_LOCK = 'set-up.lock';

/** Takes the lock that shows that a command is setting a branch up. Returns the function that releases it. */
export async function lockSetUp(branch: ClusterLayout): Promise<() => void> {
  const db = await lock(branch, SET_UP_LOCK, 'is being set up by another command', retryFor(CHANGE_WAIT_MS));
  return () => db.close();
}

export function isBeingSetUp(branch: ClusterLayout): boolean {
  return isHeld(path.join(branch.run, SET_UP_LOCK));
}

/** The lock that shows that the command of a replacement (replace/journal.ts) is at work. */
export const replacementLock = ({ run }: ClusterLayout, id: string): string =>
  path.join(run, `replace-${id}.lock`);

export async function whileReplacing<T>(
  layout: ClusterLayout,
  id: string,
  work: () => Promise<T>,
): Promise<T> {
  const file = replacementLock(layout, id);
  try {
    return await whileAlone(layout, path.basename(file), 'is being changed', work, retryFor(0));
  } finally {
    removeFile(file);
  }
}

/** It only reads, so two processes that ask at once do not take each other for the holder. */
export function isHeld(file: string): boolean {
  let db: Database.Database | undefined;
  try {
    if (!existsSync(file)) return false;
    db = openSqlite(file, { timeout: 0, fileMustExist: true });
    db.pragma('schema_version');
    return false;
  } catch (err) {
    if ((err as { code?: string }).code === 'SQLITE_BUSY') return true;
    if (existsSync(file)) throw err;
    return false; // it was deleted just now
  } finally {
    db?.close();
  }
}

function retryFor(waitMs: number): () => Promise<boolean> {
  const deadline = performance.now() + waitMs;
  return async () => performance.now() < deadline && setTimeout(RETRY_MS, true);
}

async function whileAlone<T>(
  layout: ClusterLayout,
  file: string,
  otherwise: string,
  work: () => Promise<T>,
  mayRetry = retryFor(CHANGE_WAIT_MS),
): Promise<T> {
  const db = await lock(layout, file, otherwise, mayRetry);
  try {
    return await work();
  } finally {
    db.close();
  }
}

/** The lock is held until the returned database is closed. Throws CLUSTER_DENIED for any account but the owner. */
async function lock(
  layout: ClusterLayout,
  file: string,
  otherwise: string,
  mayRetry: () => Promise<boolean>,
  isShared = false,
): Promise<Database.Database> {
  assertOwner(layout);
  makeSubdirectory(layout.run, 0o700);
  const db = openSqlite(path.join(layout.run, file), { timeout: 0 });
  try {
    for (;;) {
      const cause = tryLock(db, isShared);
      if (cause === null) return db;
      if (await mayRetry()) continue;
      throw new DbError('CLUSTER_BUSY', `cluster "${layout.root}" ${otherwise}`, {
        hint: `Check it with: aurora status -D ${shellWord(layout.root)}`,
        cause,
      });
    }
  } catch (err) {
    db.close();
    throw err;
  }
}

/**
 * Takes the lock until the database is closed, and returns null; or returns SQLite's error when another
 * process holds it.
 */
function tryLock(db: Database.Database, isShared: boolean): unknown {
  try {
    // Unlike BEGIN, a savepoint can be repeated after the read has failed.
    db.exec(isShared ? 'savepoint s; select 1 from sqlite_schema' : 'begin exclusive');
    return null;
  } catch (cause) {
    if ((cause as { code?: string }).code !== 'SQLITE_BUSY') throw cause;
    return cause;
  }
}
