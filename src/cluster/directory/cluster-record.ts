/**
 * The record of a cluster, which all of its branches share: storage nodes, network, certificates, and which
 * volume is main. It also opens the record of each volume. The same file holds the names of branches
 * (branches/registry.ts).
 */
import { existsSync } from 'node:fs';
import { MAIN } from '../../storage/branch-row.js';
import type { StorageNodeInfo, VolumeInfo } from './cluster-info.js';
import { branchDirectory, clusterLayout } from './layout.js';
import { RecordFile } from './record-file.js';
import { VolumeRecord } from './volume-record.js';

export class ClusterRecord {
  /** The files of branches that have been opened so far, by volume id. */
  private readonly opened = new Map<string, RecordFile>();

  /** The caller closes `file`. */
  constructor(private readonly file: RecordFile) {}

  get storageNodes(): StorageNodeInfo[] {
    return this.file.nodes;
  }

  /** Addresses and certificates of the daemons. */
  get transport(): Pick<VolumeInfo, 'tls' | 'network'> {
    const { tls, network } = this.file.info;
    if (tls?.kind !== 'given') return { tls, network };
    const here = (file: string): string => this.file.rebased(file) ?? file;
    return {
      tls: { ...tls, caFile: here(tls.caFile), certFile: here(tls.certFile), keyFile: here(tls.keyFile) },
      network,
    };
  }

  /** Whether the storage nodes have a placement, as far as this host knows. */
  get isSpread(): boolean {
    return this.file.info.isSpread === true;
  }

  /** The volume that the computes in the cluster's directory serve. A restore in place changes it. */
  get mainId(): string {
    const { mainId, volumeId } = this.file.info;
    return mainId ?? volumeId;
  }

  /**
   * The volume that the cluster was made with. Its members are the cluster's storage nodes, so both are in
   * one file, and change in one transaction.
   */
  get firstVolume(): VolumeRecord {
    return new VolumeRecord(this.file, this.file);
  }

  /** The branches other than main that can have a server on this host, with their directories. */
  get branches(): { name: string; root: string }[] {
    if (!this.file.hasTable('branch')) return [];
    const rows = this.file.db
      .prepare(
        `select name, volume_id as id from branch
         where name <> ? and info ->> 'state' = 'ready' and info ->> 'isGivenUp' is not 1 order by name`,
      )
      .all(MAIN) as { name: string; id: string }[];
    return rows
      .map(({ name, id }) => ({ name, root: branchDirectory(this.file.layout, id) }))
      .filter(({ root }) => existsSync(clusterLayout(root).manifest));
  }

  /** Throws as RecordFile.open when this host has no directory of that volume. */
  volume(volumeId: string): VolumeRecord {
    if (volumeId === this.file.info.volumeId) return this.firstVolume;
    const file =
      this.opened.get(volumeId) ??
      RecordFile.open(clusterLayout(branchDirectory(this.file.layout, volumeId)));
    this.opened.set(volumeId, file);
    return new VolumeRecord(file, this.file);
  }

  close(): void {
    for (const file of this.opened.values()) file.close();
  }
}
