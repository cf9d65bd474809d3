/** The warning that storage nodes have stopped while the backups lack commits. */
import { existsSync, readdirSync } from 'node:fs';
import path from 'node:path';
import { unlessAbsentNow } from '../../base/absent-files.js';
import { errorMessage } from '../../base/errors.js';
import { formatLsn, lsn } from '../../engine/lsn.js';
import { BRANCHES_DIRECTORY } from '../../storage/directories.js';
import { loadLastUpload, type LastUpload } from '../../storage/volume/archive/last-upload.js';
import { isHeard, type Say } from '../operation/operation.js';
import type { Cluster } from '../records/cluster.js';
import { branchDirectory, clusterLayout } from '../directory/layout.js';

type Uploads = readonly (LastUpload | 'none')[];
type Nodes = readonly { readonly id: string; readonly dir: string }[];

interface WarningOptions {
  readonly warn: Say;
  /** Returns the name of the branch in a directory. */
  readonly nameOfBranch?: (root: string) => string;
}

/** Says what a volume's backups lack; null: nothing. `isContinued`: other nodes still run, and do the rest. Pure. */
export function lackAfterStop(all: Uploads, isContinued: boolean): string | null {
  const uploads = all.filter((one) => one !== 'none');
  const [best] = uploads.toSorted(
    (a, b) =>
      (b.archivedLsn ?? 0) - (a.archivedLsn ?? 0) || Number(a.problem !== null) - Number(b.problem !== null),
  );
  if (!best) return 'may lack the last commits: no storage node here has stopped cleanly';
  const { archivedLsn, problem } = best;
  if (archivedLsn === null) return `may lack the last commits: ${problem}`;
  const [committed, end] = [
    Math.max(...uploads.map((one) => one.committedLsn)),
    Math.max(...uploads.map((one) => one.endLsn)),
  ];
  if (archivedLsn < committed)
    return `lack the commits from ${formatLsn(archivedLsn)} to ${formatLsn(lsn(committed))}: ${problem ?? 'no node that has them could archive them'}`;
  if (isContinued) return null;
  if (problem !== null) return `cannot restore the last commits: ${problem}`;
  return archivedLsn < end
    ? `may lack the last commits: the WAL after ${formatLsn(archivedLsn)} is not known to be committed`
    : null;
}

/** `nodes`: those that have just stopped. `cluster`: null for a standalone node. */
export function warnOfUnarchived(
  cluster: Cluster | null,
  nodes: Nodes,
  { warn, nameOfBranch }: WarningOptions,
): void {
  if (!isHeard(warn)) return;
  const whose = (id: string): string => {
    if (!cluster) return id === '' ? '' : ` of volume ${id}`;
    const { layout, manifest } = cluster;
    const volumeId = id || manifest.cluster.firstVolume.volumeId;
    if (volumeId === manifest.volume.volumeId) return '';
    const root = branchDirectory(layout, volumeId);
    const isNamed = nameOfBranch && existsSync(clusterLayout(root).manifest);
    return isNamed ? ` of branch "${nameOfBranch(root)}"` : ` of volume ${volumeId}`;
  };
  for (const [id, uploads] of uploadsIn(nodes, warn)) {
    const peers = uploads.flatMap((one) => (one === 'none' ? [] : one.peers));
    const isContinued = peers.some((peer) => !nodes.some((node) => node.id === peer));
    const lack = lackAfterStop(uploads, isContinued);
    const next = isContinued
      ? 'the storage nodes that still run keep trying'
      : 'archiving continues at the next start';
    if (lack !== null) warn(`warning: the backups${whose(id)} ${lack}; ${next}`);
  }
}

/** By volume id; '' is the cluster's first volume. */
function uploadsIn(nodes: Nodes, warn: (line: string) => void): Map<string, Uploads> {
  const found = new Map<string, Uploads>();
  for (const { dir } of nodes)
    try {
      const branches = path.join(dir, BRANCHES_DIRECTORY);
      for (const id of ['', ...unlessAbsentNow(() => readdirSync(branches), [])]) {
        const upload = loadLastUpload(id === '' ? dir : path.resolve(branches, id));
        if (upload !== null) found.set(id, [...(found.get(id) ?? []), upload]);
      }
    } catch (err) {
      warn(`warning: could not check whether the backups have the last commits: ${errorMessage(err)}`);
    }
  return found;
}
