/**
 * The record of a cluster, which all of its branches share: storage nodes, network, certificates, and which
 * volume is main. It also opens the record of each volume. The same file holds the branches (branch-tables.ts).
 */
import { existsSync } from 'node:fs';
import { majorOf, UNRECORDED_MAJOR, type OfMajorVersion } from '../../engine/majors.js';
import { MAIN } from '../../storage/branch-row.js';
import { entriesIn } from './branch-tables.js';
import type { StorageNodeInfo, VolumeInfo } from './cluster-info.js';
import { branchDirectory, clusterLayout } from '../directory/layout.js';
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

  /** The major version of a volume, and the programs that the user has named. */
  programsOf(volumeId: string): Pick<VolumeInfo, 'postgresMajor' | 'pgBindir' | 'pgBindirs'> {
    const { db, info } = this.file;
    const volume = volumeId === info.volumeId ? info : entriesIn(db, volumeId)[0];
    const postgresMajor = volume?.postgresMajor ?? UNRECORDED_MAJOR;
    const pgBindirs = {
      ...info.pgBindirs,
      ...(info.pgBindir !== null && { [UNRECORDED_MAJOR]: info.pgBindir }),
    } as Record<number, string>;
    return { postgresMajor, pgBindir: pgBindirs[postgresMajor] ?? null, pgBindirs };
  }

  /** Stores the directory of a version's programs; null: the first that is found. */
  setBindir(of: OfMajorVersion, bindir: string | null): void {
    this.file.atomically(() => this.file.update(withBindir(this.file.info, of, bindir)));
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

  /** See VolumeInfo. */
  get historyMs(): number | undefined {
    return this.file.info.historyMs;
  }

  /** See VolumeInfo. */
  get isForDevelopment(): boolean {
    return this.file.info.isForDevelopment === true;
  }

  /** Daemons notice it at their next start. */
  markForDevelopment(): void {
    this.file.atomically(() => this.file.update({ isForDevelopment: true }));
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
    return entriesIn(this.file.db)
      .filter(({ state, branch }) => state === 'ready' && branch && branch.id !== MAIN)
      .map(({ volumeId, branch }) => ({
        name: branch!.name,
        root: branchDirectory(this.file.layout, volumeId),
      }))
      .filter(({ root }) => existsSync(clusterLayout(root).manifest));
  }

  /** The name of a volume's branch; null if it has none, or this host does not know it yet. */
  branchNameOf(volumeId: string): string | null {
    return volumeId === this.mainId ? MAIN : (entriesIn(this.file.db, volumeId)[0]?.branch?.name ?? null);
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

/** The fields of a cluster's file that name the programs, after a change for one version. */
export function withBindir(
  { pgBindir = null, pgBindirs }: Partial<VolumeInfo>,
  of: OfMajorVersion,
  bindir: string | null,
): Pick<VolumeInfo, 'pgBindir' | 'pgBindirs'> {
  const { postgresMajor } = majorOf(of);
  if (postgresMajor === UNRECORDED_MAJOR) return { pgBindir: bindir, pgBindirs };
  const named = { ...pgBindirs };
  if (bindir === null) delete named[postgresMajor];
  else named[postgresMajor] = bindir;
  return { pgBindir, pgBindirs: named };
}
