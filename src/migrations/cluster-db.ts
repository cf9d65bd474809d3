/**
 * The format of cluster.db, in a cluster's or a branch's directory.
 *
 * Formats 1 to 10 have today's tables, and differ only in the features that had been used. So commands read them as
 * they are, and can stop a cluster that an earlier release still runs. The first start migrates the file.
 */
import type Database from 'better-sqlite3';
import { assertReadable } from './formats.js';

export const CLUSTER_FORMAT = 11;

/** Throws CLUSTER_FORMAT. */
export function checkClusterFormat(db: Database.Database, root: string): void {
  assertReadable('CLUSTER_FORMAT', `cluster "${root}"`, formatOf(db), CLUSTER_FORMAT);
}

export function needsMigration(db: Database.Database): boolean {
  return formatOf(db) !== CLUSTER_FORMAT;
}

/** Atomic, and durable on return. It writes nothing to a file of the present format. */
export function migrateCluster(db: Database.Database): void {
  if (needsMigration(db)) db.prepare('update volume set format = max(format, ?)').run(CLUSTER_FORMAT);
}

function formatOf(db: Database.Database): unknown {
  return db.prepare('select format from volume').pluck().get();
}
