/** The record of one volume, main or not: the storage nodes that hold it, and its quorums. */
import { DbError } from '../../base/errors.js';
import { checkStep, parseConfiguration, votersOf } from '../../engine/quorum/membership.js';
import type { Configuration } from '../../engine/quorum/types.js';
import type { MembershipInfo, StorageNodeInfo, VolumeInfo } from './cluster-info.js';
import type { RecordFile } from './record-file.js';

export class VolumeRecord {
  constructor(
    private readonly file: RecordFile,
    /** The cluster's file, which has the present address of each node. */
    private readonly addresses: RecordFile,
  ) {}

  get volumeId(): string {
    return this.file.info.volumeId;
  }

  /** The fields of VolumeInfo that differ from volume to volume. */
  get info(): Pick<VolumeInfo, 'volumeId' | 'copies' | 'writeQuorum' | 'readQuorum' | 'membership'> {
    const { volumeId, copies, writeQuorum, readQuorum, membership } = this.file.info;
    return { volumeId, copies, writeQuorum, readQuorum, membership };
  }

  /** Whether the cluster has a placement, as far as this host knows. A member without a vote is then a page node. */
  get isSpread(): boolean {
    return this.addresses.info.isSpread === true;
  }

  /** Records that the storage nodes have a placement. They never lose it. */
  markSpread(): void {
    if (this.isSpread) return;
    this.addresses.atomically(() => this.addresses.update({ isSpread: true }));
  }

  /** Members, and former members that still have to be stopped. */
  get storageNodes(): StorageNodeInfo[] {
    const known = this.addresses.nodes;
    return this.file.nodes.map((node) => {
      const { host, port } = known.find(({ id }) => id === node.id) ?? node;
      return { ...node, host, port };
    });
  }

  /** The directory that a storage node of this host has, or will have. */
  nodeDir(id: string): string {
    return this.file.nodeDir(id);
  }

  get membership(): MembershipInfo {
    const { membership } = this.file.info;
    if (membership) return membership;
    const members = this.file.nodes.map(({ id }) => ({ id, zone: '', voter: true }));
    return { generation: 1, members, settled: 1, retired: [] };
  }

  /** The members with their addresses, as daemons receive them. */
  get configuration(): Configuration {
    const { writeQuorum, readQuorum } = this.file.info;
    const { generation, members } = this.membership;
    const nodes = new Map([...this.file.nodes, ...this.addresses.nodes].map((node) => [node.id, node]));
    const withAddress = members.map(({ id, zone, voter }) => {
      const { host, port } = nodes.get(id)!;
      return { id, host, port, zone, voter };
    });
    return { generation, members: withAddress, writeQuorum, readQuorum };
  }

  /**
   * Durably stores the next generation, if `next` follows the current one. `node` is a new member, which
   * takes the place of `replaces`. Throws CLUSTER_CHANGED if another command got there first, and
   * MEMBER_UNSAFE_STEP.
   */
  change(next: Configuration, { node, replaces }: { node?: StorageNodeInfo; replaces?: string } = {}): void {
    this.file.atomically(() => {
      const before = this.configuration;
      if (next.generation !== before.generation + 1)
        throw new DbError(
          'CLUSTER_CHANGED',
          `the cluster is at generation ${before.generation} of its members: another command has changed it`,
        );
      checkStep(before, parseConfiguration(next));
      if (node) this.file.db.prepare('insert into storage_node values (@id, @host, @port, @dir)').run(node);
      const { replacing } = this.membership;
      this.store(next, node && replaces ? { replacing: { ...replacing, [replaces]: node.id } } : {});
    });
  }

  /**
   * Stores a change of members that another host has made. `put` lists the nodes that are new or have a new
   * address. Throws CLUSTER_CHANGED if another command on this host got there first.
   */
  adoptMembers(
    configuration: Configuration,
    names: Pick<MembershipInfo, 'retired' | 'replacing'>,
    nodes: { readonly put: readonly StorageNodeInfo[]; readonly gone: readonly string[] },
  ): void {
    const { db } = this.file;
    this.file.atomically(() => {
      const { generation } = this.membership;
      if (configuration.generation < generation)
        throw new DbError('CLUSTER_CHANGED', `the cluster is at generation ${generation} already`);
      for (const id of nodes.gone) db.prepare('delete from storage_node where id = ?').run(id);
      for (const node of nodes.put)
        db.prepare('insert or replace into storage_node values (@id, @host, @port, @dir)').run(node);
      this.store(configuration, names);
    });
  }

  setSettled(generation: number): void {
    const { membership } = this;
    if (generation > membership.settled)
      this.file.update({ membership: { ...membership, settled: generation } });
  }

  /** Removes a former member that has been stopped. Its name is never reused. */
  forgetNode(id: string): void {
    this.file.atomically(() => {
      const { membership } = this;
      const replacing = Object.fromEntries(
        Object.entries(membership.replacing ?? {}).filter(([old]) => old !== id),
      );
      this.file.db.prepare('delete from storage_node where id = ?').run(id);
      this.file.update({ membership: { ...membership, retired: [...membership.retired, id], replacing } });
    });
  }

  private store(configuration: Configuration, names: Partial<MembershipInfo>): void {
    const { generation, members, writeQuorum, readQuorum } = configuration;
    this.file.update({
      copies: votersOf(configuration).length,
      writeQuorum,
      readQuorum,
      membership: {
        ...this.membership,
        ...names,
        generation,
        members: members.map(({ id, zone, voter }) => ({ id, zone, voter })),
      },
    });
  }
}
