/**
 * One cluster.db, in a cluster's or a branch's directory. It is small, changes rarely, and is durable after
 * each change. Paths and ports are returned as they apply in the current location. Directories lie below the
 * file's own, wherever that is now. The storage nodes of a copied or moved cluster have port 0 until its next
 * start, because the stored ports may belong to another cluster.
 */
import { accessSync, chmodSync, constants, renameSync } from 'node:fs';
import path from 'node:path';
import { removeFile } from '../../base/absent-files.js';
import type Database from 'better-sqlite3';
import { DbError, errorMessage } from '../../base/errors.js';
import { syncPathNow } from '../../base/sync-path.js';
import { checkClusterFormat, CLUSTER_FORMAT } from '../../migrations/cluster-db.js';
import { shellWord } from '../../base/shell-word.js';
import type { ComputeInfo, StorageNodeInfo, VolumeInfo } from './cluster-info.js';
import { connect, type Connection } from './connections.js';
import { homeLayout, storageDir, type ClusterLayout } from '../directory/layout.js';
import { clusterDenied } from '../directory/owner.js';
import { keepSpareManifest, spareHint } from './spare-copies.js';
import { placeOf, realPath, rebase, standingOf, type Standing } from '../directory/place.js';

export class RecordFile {
  readonly db: Database.Database;
  private readonly selectInfo: Database.Statement<[], { info: string }>;
  /** The volume's row as it was read last, with the values derived from it. */
  private cached: { text: string; info: VolumeInfo; standing?: Standing } | null = null;

  private constructor(
    private readonly connection: Connection,
    readonly layout: ClusterLayout,
  ) {
    this.db = connection.db;
    this.selectInfo = this.db.prepare('select info from volume');
  }

  /** `compute`: null on a host that joins a cluster, which may have none. */
  static create(
    layout: ClusterLayout,
    volume: VolumeInfo,
    nodes: readonly StorageNodeInfo[],
    compute: ComputeInfo | null,
  ): void {
    // A directory counts as complete once it has this file, so the file gets its name only with its contents.
    const unfinished = `${layout.manifest}.new`;
    for (const file of [`${unfinished}-journal`, unfinished]) removeFile(file);
    const { db } = connect(unfinished);
    const write = db.transaction(() => {
      db.exec(`
      create table volume (format integer not null, info text not null) strict;
      create table storage_node (id text primary key, host text not null, port integer not null, dir text not null) strict;
      create table compute (name text primary key, role text not null, port integer not null, dir text not null) strict;
    `);
      db.prepare('insert into volume values (?, ?)').run(
        CLUSTER_FORMAT,
        JSON.stringify({ ...volume, place: placeOf({ ...layout, manifest: unfinished }) }),
      );
      const addNode = db.prepare('insert into storage_node values (@id, @host, @port, @dir)');
      for (const node of nodes) addNode.run(node);
      if (compute) db.prepare('insert into compute values (@name, @role, @port, @dir)').run(compute);
    });
    try {
      chmodSync(unfinished, 0o600); // SQLite's journals get the same mode
      write();
    } finally {
      db.close();
    }
    renameSync(unfinished, layout.manifest);
    syncPathNow(layout.root);
  }

  /**
   * Throws CLUSTER_MISSING, CLUSTER_DENIED, CLUSTER_MANIFEST, and CLUSTER_FORMAT for the file of a later
   * release.
   */
  static open(layout: ClusterLayout): RecordFile {
    try {
      accessSync(layout.manifest, constants.R_OK);
    } catch (cause) {
      if ((cause as NodeJS.ErrnoException).code === 'EACCES') throw clusterDenied(layout.root, cause);
      throw new DbError('CLUSTER_MISSING', `directory "${layout.root}" is not an OpenAurora cluster`, {
        hint: missingHint(layout),
        cause,
      });
    }
    let connection: Connection | undefined;
    try {
      connection = connect(layout.manifest);
      checkClusterFormat(connection.db, layout.root);
      return new RecordFile(connection, layout);
    } catch (cause) {
      connection?.close();
      throw unreadable(layout, cause);
    }
  }

  /** The volume's row, as stored. */
  get info(): VolumeInfo {
    const { info: text } = this.selectInfo.get()!;
    if (this.cached?.text !== text) this.cached = { text, info: JSON.parse(text) as VolumeInfo };
    return this.cached.info;
  }

  update(change: Partial<VolumeInfo>): void {
    this.db.prepare('update volume set info = ?').run(JSON.stringify({ ...this.info, ...change }));
  }

  /** Runs `work` as one transaction, which holds the write lock from its start. */
  atomically(work: () => void): void {
    this.db.transaction(work).immediate();
  }

  /** Whether the directory was copied or moved since its ports and secret were chosen; see new-place.ts. */
  get standing(): Standing {
    const { place } = this.info;
    return (this.cached!.standing ??= standingOf(placeOf(this.layout), place, this.storedRoot));
  }

  /** The directory that stored paths begin with; null when no path shows it. */
  get storedRoot(): string | null {
    const { place } = this.info;
    if (place) return place.root;
    const node = this.db.prepare(`select dir from storage_node where dir <> '' limit 1`).get() as
      | { dir: string }
      | undefined;
    return node ? path.dirname(path.dirname(node.dir)) : null;
  }

  /** The storage nodes that this file lists, by id. */
  get nodes(): StorageNodeInfo[] {
    const rows = this.db
      .prepare('select id, host, port, dir from storage_node order by id')
      .all() as StorageNodeInfo[];
    const isMoved = this.standing === 'elsewhere';
    return rows.map((node) => ({
      ...node,
      port: isMoved ? 0 : node.port,
      dir:
        node.dir === ''
          ? ''
          : this.directory(node.dir, path.relative(this.layout.root, this.nodeDir(node.id))),
    }));
  }

  /** The directory that a storage node of this host has, or will have. */
  nodeDir(id: string): string {
    return storageDir(this.layout, id, this.info.storageFolder);
  }

  /** Translates a stored path to the current location; null if it was outside this file's directory. */
  rebased(file: string): string | null {
    const { storedRoot, layout } = this;
    if (storedRoot === null) return null;
    // Keep the stored paths while they lead to this directory, because sockets need short ones.
    const isSame = storedRoot === layout.root || realPath(storedRoot) === realPath(layout.root);
    const isHere = isSame && this.standing !== 'elsewhere';
    return isHere ? file : rebase(file, storedRoot, layout.root);
  }

  /**
   * Translates a stored directory to the current location. One outside the cluster's directory
   * (compute-directories.ts) belongs to the original cluster, so a copy uses `usual` in its own directory
   * instead.
   */
  directory(stored: string, usual: string): string {
    return (
      this.rebased(stored) ?? (this.standing === 'elsewhere' ? path.join(this.layout.root, usual) : stored)
    );
  }

  keepSpare(): void {
    keepSpareManifest(this.layout.manifest, this.db);
  }

  close(): void {
    this.connection.close();
  }
}

/** Wraps `cause` as CLUSTER_MANIFEST, unless it already has one of our codes. */
export function unreadable({ manifest }: ClusterLayout, cause: unknown): DbError {
  if (cause instanceof DbError) return cause;
  const isDamage = /no such table|not a database|malformed/.test(errorMessage(cause));
  const hint = spareHint(manifest);
  return new DbError('CLUSTER_MANIFEST', `could not read ${manifest}: ${errorMessage(cause)}`, {
    cause,
    ...(isDamage && hint && { hint }),
  });
}

function missingHint(layout: ClusterLayout): string {
  const home = homeLayout(layout);
  const spare = spareHint(layout.manifest);
  if (spare) return `Its cluster.db is missing. ${spare}`;
  return home === layout
    ? `Create one with: aurora initdb -D ${shellWord(layout.root)}`
    : `If its branch still exists, this makes the directory again: aurora start -D ${shellWord(home.root)}`;
}
