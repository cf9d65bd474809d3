/**
 * The table in cluster.db of the volumes that restores by earlier releases have kept, each with its own
 * storage nodes. To bring one back, it is swapped with the current volume, which moves into the table with
 * its storage nodes and branches.
 */
import type Database from 'better-sqlite3';
import { DbError } from '../../base/errors.js';
import { openSqlite } from '../../base/sqlite.js';
import { presentEntries } from '../../migrations/branch-entries.js';
import { hasTable } from '../../migrations/cluster-db.js';
import type { Entry } from './branch-entries.js';
import { entriesIn, storeEntries } from './branch-tables.js';
import { KEPT_FIELDS, type KeptVolume, type StorageNodeInfo, type VolumeInfo } from './cluster-info.js';
import { clusterLayout, storageDir, type ClusterLayout } from '../directory/layout.js';

export class KeptVolumes {
  private constructor(
    private readonly db: Database.Database,
    private readonly layout: ClusterLayout,
  ) {}

  static use<T>(root: string, work: (kept: KeptVolumes) => T): T {
    const layout = clusterLayout(root);
    const db = openSqlite(layout.manifest, { fileMustExist: true });
    try {
      db.pragma('synchronous = FULL');
      return work(new KeptVolumes(db, layout));
    } finally {
      db.close();
    }
  }

  /** The kept volumes, oldest first. */
  get all(): KeptVolume[] {
    if (!hasTable(this.db, 'kept_volume')) return [];
    const rows = this.db.prepare('select info from kept_volume').all() as { info: string }[];
    return rows
      .map(({ info }) => JSON.parse(info) as KeptVolume)
      .sort((a, b) => (a.keptAt < b.keptAt ? -1 : 1));
  }

  /**
   * Atomically makes `next` the current volume, and keeps the previous one under `name`. The cluster must be
   * stopped.
   */
  exchange(next: KeptVolume, name: string): void {
    this.db
      .transaction(() => {
        if (this.all.some((other) => other.name === name))
          throw new DbError('CLUSTER_CHANGED', `something is kept under the name "${name}" already`);
        const { info } = this.db.prepare('select info from volume').get() as { info: string };
        const now = JSON.parse(info) as VolumeInfo;
        const entries = entriesIn(this.db);
        const before: KeptVolume = {
          name,
          keptAt: new Date().toISOString(),
          volume: Object.fromEntries(KEPT_FIELDS.map((field) => [field, now[field]])) as KeptVolume['volume'],
          nodes: (this.db.prepare('select * from storage_node').all() as StorageNodeInfo[]).map(
            ({ id, host, port }) => ({ id, host, port }),
          ),
          branches: entries.map((one) => ({ volume_id: one.volumeId, info: JSON.stringify(one) })),
        };
        this.db.prepare('insert into kept_volume values (?, ?)').run(name, JSON.stringify(before));
        this.forget(next.name);
        // Fields that the next volume lacks must not keep the values of the present one.
        const unsaid = Object.fromEntries(KEPT_FIELDS.map((field) => [field, undefined]));
        const { volume } = next;
        this.db.prepare('update volume set info = ?').run(JSON.stringify({ ...now, ...unsaid, ...volume }));
        this.db.exec('delete from storage_node');
        const add = this.db.prepare('insert into storage_node values (@id, @host, @port, @dir)');
        for (const node of next.nodes)
          add.run({ ...node, dir: storageDir(this.layout, node.id, volume.storageFolder) });
        const put = presentEntries((next.branches ?? []).map((row) => JSON.parse(row.info) as Entry));
        storeEntries(this.db, { put, gone: entries.map(({ volumeId }) => volumeId) });
      })
      .immediate();
  }

  /** Removes an entry. The caller removes its files first. */
  forget(name: string): void {
    this.db.prepare('delete from kept_volume where name = ?').run(name);
  }
}
