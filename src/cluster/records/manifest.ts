/**
 * The manifest of a cluster's or a branch's directory. It combines the directory's computes, the record of
 * the cluster, and the record of the volume that the computes serve. A branch's computes serve that branch;
 * those in the cluster's directory serve main.
 */
import path from 'node:path';
import { readLastPrimary } from '../../compute/failover/last-primary.js';
import type { Configuration } from '../../engine/quorum/index.js';
import { isDiskFull } from '../../base/sqlite.js';
import { hasTable, needsMigration } from '../../migrations/cluster-db.js';
import { migrateRecord } from './branch-tables.js';
import type { Network } from '../network.js';
import type {
  Autostart,
  ClusterTls,
  ComputeInfo,
  ComputeOptions,
  MembershipInfo,
  Settlement,
  StorageNodeInfo,
  VolumeInfo,
} from './cluster-info.js';
import { ClusterRecord, withBindir } from './cluster-record.js';
import { clusterLayout, homeOfBranch, type ClusterLayout } from '../directory/layout.js';
import type { Standing } from '../directory/place.js';
import { RecordFile, unreadable } from './record-file.js';
import { VolumeRecord } from './volume-record.js';

export type * from './cluster-info.js';

export const DEFAULT_COMPUTE: ComputeOptions = { failover: true, priority: 50, settings: {} };

export class Manifest {
  readonly cluster: ClusterRecord;
  /**
   * The volume record in this directory: the first volume's in a cluster's directory, and otherwise the
   * branch's.
   */
  readonly stored: VolumeRecord;

  private constructor(
    private readonly file: RecordFile,
    private readonly clusterFile: RecordFile,
  ) {
    this.cluster = new ClusterRecord(clusterFile);
    this.stored = new VolumeRecord(file, clusterFile);
  }

  static create(...contents: Parameters<typeof RecordFile.create>): void {
    RecordFile.create(...contents);
  }

  /** Throws what RecordFile.open throws. */
  static open(layout: ClusterLayout): Manifest {
    const file = RecordFile.open(layout);
    let clusterFile = file;
    try {
      if (file.info.isBranch) clusterFile = RecordFile.open(clusterLayout(homeOfBranch(layout)));
      const manifest = new Manifest(file, clusterFile);
      manifest.recordFailover();
      return manifest;
    } catch (cause) {
      file.close();
      clusterFile.close();
      throw unreadable(layout, cause);
    }
  }

  /**
   * The volume that this directory's computes serve. It is looked up each time, because a restore may change
   * main.
   */
  get served(): VolumeRecord {
    const { isBranch, volumeId } = this.file.info;
    return this.cluster.volume(isBranch ? volumeId : this.cluster.mainId);
  }

  get volume(): VolumeInfo {
    return this.describe(this.served);
  }

  /** Returns this directory's settings together with those of the cluster and of a volume. */
  describe(volume: VolumeRecord): VolumeInfo {
    const programs = this.cluster.programsOf(volume.volumeId);
    return {
      ...this.file.info,
      ...this.cluster.transport,
      ...volume.info,
      ...programs,
      socketDir: this.socketDir,
    };
  }

  get membership(): MembershipInfo {
    return this.served.membership;
  }

  get configuration(): Configuration {
    return this.served.configuration;
  }

  /**
   * The nodes that this directory starts and stops, which have a `dir`, and the other nodes of the served
   * volume. The volume's record may list a node that another host has added before the cluster's record does.
   */
  get storageNodes(): StorageNodeInfo[] {
    const own = this.file === this.clusterFile ? this.cluster.storageNodes : [];
    const others = this.served.storageNodes.filter(({ id }) => !own.some((node) => node.id === id));
    return [...own, ...others.map((node) => ({ ...node, dir: '' }))];
  }

  /** See RecordFile. */
  get standing(): Standing {
    return this.file.standing;
  }

  /** See RecordFile. */
  get storedRoot(): string | null {
    return this.file.storedRoot;
  }

  /** The primary first, then the replicas by name. */
  get computes(): ComputeInfo[] {
    const computes = this.file.db
      .prepare(`select name, role, port, dir from compute order by role <> 'primary', name`)
      .all() as ComputeInfo[];
    return computes.map((compute) => ({
      ...compute,
      dir: this.file.directory(compute.dir, path.join('compute', compute.name)),
    }));
  }

  computeOptions(name: string): ComputeOptions {
    if (!hasTable(this.file.db, 'compute_options')) return DEFAULT_COMPUTE;
    const row = this.file.db.prepare('select info from compute_options where name = ?').get(name) as
      | { info: string }
      | undefined;
    return row
      ? { ...DEFAULT_COMPUTE, ...(JSON.parse(row.info) as Partial<ComputeOptions>) }
      : DEFAULT_COMPUTE;
  }

  addReplica(compute: Omit<ComputeInfo, 'role'>, options: ComputeOptions): void {
    const { db } = this.file;
    this.file.atomically(() => {
      db.prepare(`insert into compute values (@name, 'replica', @port, @dir)`).run(compute);
      this.storeOptions(compute.name, options);
    });
  }

  /** Replaces all computes, in one transaction. */
  setComputes(computes: readonly (ComputeInfo & { readonly options: ComputeOptions })[]): void {
    this.file.atomically(() => {
      for (const { name } of this.computes) this.removeCompute(name);
      for (const { options, ...compute } of computes) {
        this.file.db.prepare('insert into compute values (@name, @role, @port, @dir)').run(compute);
        this.storeOptions(compute.name, options);
      }
    });
  }

  /** Does nothing in a cluster's own directory. Undefined: the branch stays stopped. */
  setAutostart(autostart: Autostart | undefined): void {
    const { isBranch, autostart: before } = this.file.info;
    if (!isBranch || JSON.stringify(before) === JSON.stringify(autostart)) return;
    try {
      this.file.atomically(() => this.file.update({ autostart, isStopUntold: autostart ? undefined : true }));
    } catch (err) {
      // A stop must work on a full disk.
      if (!isDiskFull(err)) throw err;
    }
  }

  /** Records that the cluster knows of the branch's stop. */
  forgetStop(): void {
    this.file.atomically(() => this.file.update({ isStopUntold: undefined }));
  }

  /** Null: never. */
  setSuspendAfter(name: string, ms: number | null): void {
    this.file.atomically(() =>
      this.storeOptions(name, { ...this.computeOptions(name), suspendAfterMs: ms ?? undefined }),
    );
  }

  removeCompute(name: string): void {
    const { db } = this.file;
    this.file.atomically(() => {
      db.prepare('delete from compute where name = ?').run(name);
      if (hasTable(this.file.db, 'compute_options'))
        db.prepare('delete from compute_options where name = ?').run(name);
    });
  }

  /** Makes one compute the primary, and all others replicas. */
  setPrimary(name: string): void {
    this.file.db
      .prepare(`update compute set role = case when name = ? then 'primary' else 'replica' end`)
      .run(name);
  }

  get needsMigration(): boolean {
    return needsMigration(this.file.db);
  }

  /** Call it before the directory's first daemon starts. Earlier releases refuse the directory from then on. */
  migrate(): void {
    migrateRecord(this.file.db);
  }

  /** Stores the ports and directories for the cluster's current location, in one transaction. */
  settle(settlement: Settlement): void {
    const { place, socketDir, pgBindir, runAs, network, nodePorts, computes, renumber } = settlement;
    const { db } = this.file;
    this.file.atomically(() => {
      const { membership, storageNodes } = this.stored;
      const before = this.cluster.transport;
      const setNode = db.prepare(
        'update storage_node set host = ?, port = ifnull(?, port), dir = ? where id = ?',
      );
      for (const { id, host, dir } of storageNodes) {
        const leavesNetwork = before.network && !network && dir !== '';
        setNode.run(leavesNetwork ? '127.0.0.1' : host, nodePorts.get(id) ?? null, dir, id);
      }
      const setCompute = db.prepare('update compute set port = @port, dir = @dir where name = @name');
      for (const compute of computes) setCompute.run(compute);
      const next = { ...membership, generation: membership.generation + 1 };
      this.file.update({
        tls: before.tls,
        place,
        socketDir,
        ...withBindir(this.file.info, this.volume, pgBindir),
        runAs,
        network,
        ...(renumber && membership.settled === membership.generation && { membership: next }),
      });
    });
  }

  /**
   * Stores the addresses that daemons have from their next start on. All nodes must be on this host, and
   * stopped.
   */
  setNetwork(network: Network, ports: ReadonlyMap<string, number>, tls: ClusterTls | undefined): void {
    this.file.atomically(() => {
      const move = this.file.db.prepare('update storage_node set host = ?, port = ? where id = ?');
      for (const [id, port] of ports) move.run(network.advertise, port, id);
      this.file.update({ network, ...(tls && { tls }) });
    });
  }

  /** Records that a member, which was taken for another host's, runs on this one. */
  setNodeHere(id: string): void {
    this.file.db.prepare('update storage_node set dir = ? where id = ?').run(this.file.nodeDir(id), id);
  }

  setNodePort(id: string, port: number): void {
    this.file.db.prepare('update storage_node set port = ? where id = ?').run(port, id);
  }

  setComputePort(name: string, port: number): void {
    this.file.db.prepare('update compute set port = ? where name = ?').run(port, name);
  }

  /** Stores the new name of the superuser that the daemons connect as. */
  setSuperuser(superuser: string): void {
    this.file.update({ superuser });
  }

  setRedoVerify(redoVerify: boolean): void {
    this.file.update({ redoVerify });
  }

  /** Stores the LSN permanently, because a node may reach that record later than the others. */
  addLeftOut(lsn: string): void {
    this.file.update({ leaveOut: [...new Set([...(this.file.info.leaveOut ?? []), lsn])] });
  }

  /** Brings the spare copy up to date. A change does that too, unless its command is killed first. */
  keepSpare(): void {
    this.file.keepSpare();
  }

  close(): void {
    this.cluster.close();
    this.clusterFile.close();
    this.file.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  private storeOptions(name: string, options: ComputeOptions): void {
    const { db } = this.file;
    // Clusters whose computes all have the defaults lack the table.
    db.exec('create table if not exists compute_options (name text primary key, info text not null) strict');
    db.prepare('insert or replace into compute_options values (?, ?)').run(name, JSON.stringify(options));
  }

  private get socketDir(): string {
    return this.file.directory(this.file.info.socketDir, 'sockets');
  }

  /**
   * Records which compute is the primary, since a failover or a switchover can happen without any command.
   */
  private recordFailover(): void {
    const last = readLastPrimary(this.socketDir);
    const named = this.computes.find((compute) => compute.name === last?.name);
    try {
      if (named?.role === 'replica') this.setPrimary(named.name);
    } catch (err) {
      // Commands such as status and stop must work on a full disk. The marker stays for the next one.
      if (!isDiskFull(err)) throw err;
    }
  }
}
