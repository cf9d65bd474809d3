/** The tables of branches and of their volumes, in the cluster's cluster.db. They exist once there has been a branch. */
import type Database from 'better-sqlite3';
import { earlierEntries, hasTable, migrateCluster, needsMigration } from '../../migrations/cluster-db.js';
import { MAIN } from '../../storage/branch-row.js';
import { clusterLayout } from '../directory/layout.js';
import type { Difference, Entry } from './branch-entries.js';
import { connect } from './connections.js';

const SCHEMA = `
  create table if not exists data_volume (id text primary key, info text not null) strict;
  create table if not exists branch (
    id text primary key, name text not null unique, volume_id text not null unique, info text not null) strict`;

const JOINED = 'select v.info, b.info from data_volume v left join branch b on b.volume_id = v.id';

/** By the names of their branches. `volumeId`: only that one. */
export function entriesIn(db: Database.Database, volumeId?: string): Entry[] {
  if (!hasTable(db, 'data_volume')) {
    const earlier = earlierEntries<Entry>(db);
    if (earlier) return earlier.filter((one) => (volumeId ?? one.volumeId) === one.volumeId);
  }
  const rows =
    volumeId === undefined
      ? db.prepare(`${JOINED} order by b.name`).raw().all()
      : db.prepare(`${JOINED} where v.id = ?`).raw().all(volumeId);
  return (rows as [string, string | null][]).map(
    ([volume, branch]) => ({ ...JSON.parse(volume), ...(branch && { branch: JSON.parse(branch) }) }) as Entry,
  );
}

/** Opens the cluster.db in `home`, without the checks of a manifest. */
export function withTables<T>(home: string, work: (db: Database.Database) => T): T {
  const { db, close } = connect(clusterLayout(home).manifest, { fileMustExist: true });
  try {
    return work(db);
  } finally {
    close();
  }
}

/** Applies a difference in one transaction, so branches may exchange names and volumes. */
export function storeEntries(db: Database.Database, { put, gone }: Difference): void {
  if (put.length + gone.length === 0) return;
  db.transaction(() => {
    migrateRecord(db);
    db.exec(SCHEMA);
    const ids = JSON.stringify([...gone, ...put.map(({ volumeId }) => volumeId)]);
    db.prepare('delete from branch where volume_id in (select value from json_each(?))').run(ids);
    db.prepare('delete from data_volume where id in (select value from json_each(?))').run(ids);
    const addVolume = db.prepare('insert into data_volume values (?, ?)');
    const addBranch = db.prepare('insert into branch values (?, ?, ?, ?)');
    for (const { branch, ...volume } of put) {
      addVolume.run(volume.volumeId, JSON.stringify(volume));
      if (branch) addBranch.run(branch.id, branch.name, volume.volumeId, JSON.stringify(branch));
    }
    // Manifests read main's volume from the cluster's record. A null removes the field.
    db.prepare(
      `update volume set info = json_patch(info, json_object('mainId', (select volume_id from branch where id = ?)))`,
    ).run(MAIN);
  }).immediate();
}

/** Atomic, and durable on return. It writes nothing to a file of the present format. */
export function migrateRecord(db: Database.Database): void {
  if (needsMigration(db)) migrateCluster<Entry>(db, (put) => storeEntries(db, { put, gone: [] }));
}
