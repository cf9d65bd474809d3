/**
 * The format of cluster.db, in a cluster's or a branch's directory.
 *
 * Formats 1 to 11 have one table for branches and their volumes, and otherwise today's tables. Commands read them as they
 * are, and so can stop a cluster that an earlier release still runs. The first start, or change of a branch, migrates the file.
 */
import type Database from 'better-sqlite3';
import { presentEntries } from './branch-entries.js';
import { assertReadable } from './formats.js';

export const CLUSTER_FORMAT = 12;

/** Throws CLUSTER_FORMAT. */
export function checkClusterFormat(db: Database.Database, root: string): void {
  assertReadable('CLUSTER_FORMAT', `cluster "${root}"`, formatOf(db), CLUSTER_FORMAT);
}

export function needsMigration(db: Database.Database): boolean {
  return formatOf(db) !== CLUSTER_FORMAT;
}

/** Returns the branches of formats 1 to 11 in today's shape. Null: another process has just migrated them. */
export function earlierEntries<Entry>(db: Database.Database): Entry[] | null {
  return db.transaction(() => {
    if (hasTable(db, 'data_volume')) return null;
    const rows = hasTable(db, 'branch')
      ? db.prepare('select info from branch order by name').pluck().all()
      : [];
    return presentEntries(rows.map((info) => JSON.parse(info as string) as Entry));
  })();
}

/** In one transaction, in which `store` gets the branches. */
export function migrateCluster<Entry>(db: Database.Database, store: (entries: Entry[]) => void): void {
  db.transaction(() => {
    const entries = earlierEntries<Entry>(db);
    if (entries) db.exec('drop table if exists branch');
    db.prepare('update volume set format = max(format, ?)').run(CLUSTER_FORMAT);
    store(entries ?? []);
  }).immediate();
}

export function hasTable(db: Database.Database, name: string): boolean {
  return db.prepare('select 1 from sqlite_master where name = ?').get(name) !== undefined;
}

function formatOf(db: Database.Database): unknown {
  return db.prepare('select format from volume').pluck().get();
}
