/** Names of the files and directories in a cluster's directory. */
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { unlessAbsentNow } from '../../base/absent-files.js';

/** Paths below a cluster's directory (`aurora initdb -D DIR`). */
export interface ClusterLayout {
  readonly root: string;
  /** Control-plane state: volume, nodes, computes (better-sqlite3). */
  readonly manifest: string;
  /** Cluster secret, 0600: authenticates daemons to each other. */
  readonly secret: string;
  readonly run: string;
  /** The settings to reset at the next start (pending-resets.ts). */
  readonly resets: string;
  /** Exists in a copied directory until a primary first starts there (copied-marker.ts). */
  readonly copied: string;
  /** The source that main follows, with its password, and the settings that were changed meanwhile. */
  readonly follow: string;
  /** Certificates, when the cluster has its own CA (certificates.ts). */
  readonly tls: string;
}

export function clusterLayout(root: string): ClusterLayout {
  const dir = path.resolve(root);
  return {
    root: dir,
    manifest: path.join(dir, 'cluster.db'),
    secret: path.join(dir, 'secret'),
    run: path.join(dir, 'run'),
    resets: path.join(dir, 'resets.json'),
    copied: path.join(dir, 'copied'),
    follow: path.join(dir, 'follow'),
    tls: path.join(dir, 'tls'),
  };
}

/**
 * Returns the directory of a branch, with its own cluster.db, sockets and computes. A rename does not change
 * it.
 */
export function branchDirectory({ root }: Pick<ClusterLayout, 'root'>, volumeId: string): string {
  return path.join(root, 'branches', volumeId.slice(0, 13));
}

/** Lists the directories of branches, also those that are being made or removed. */
export function branchLayouts({ root }: Pick<ClusterLayout, 'root'>): ClusterLayout[] {
  const directory = path.join(root, 'branches');
  return unlessAbsentNow(() => readdirSync(directory), []).map((name) =>
    clusterLayout(path.join(directory, name)),
  );
}

/** The directory of the cluster that a branch's directory (branches/VOLUME) is in. */
export function homeOfBranch({ root }: Pick<ClusterLayout, 'root'>): string {
  return path.resolve(root, '..', '..');
}

/** The cluster's layout, given its own or that of one of its branches. It needs no manifest, which may be lost. */
export function homeLayout(layout: ClusterLayout): ClusterLayout {
  const isBranch = /\/branches\/[0-9a-f]{8}-[0-9a-f]{4}$/.test(layout.root);
  return isBranch ? clusterLayout(homeOfBranch(layout)) : layout;
}

/** `directory`: VolumeInfo.storageFolder. */
export function storageDir(layout: ClusterLayout, nodeId: string, directory = 'storage'): string {
  return path.join(layout.root, directory, nodeId);
}

export function daemonLogFile(layout: ClusterLayout, daemon: string): string {
  return path.join(layout.root, 'log', `${daemon}.log`);
}
