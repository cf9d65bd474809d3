/** Finds the computes on this host from which a compute may borrow blocks. */
import { existsSync } from 'node:fs';
import type { LenderConfig } from '../../compute/config.js';
import { controlSocketPath } from '../../compute/control/status.js';
import { MAIN } from '../../storage/branch-row.js';
import { Cluster } from './cluster.js';
import { entriesIn, withTables } from './branch-tables.js';
import { branchDirectory, clusterLayout } from '../directory/layout.js';
import type { ComputeInfo, VolumeInfo } from './manifest.js';

/** Nodes list no more. */
const ANCESTORS_MAX = 8;

/** The nearest ancestor's come first. Each confirms its volume itself, so the list affects only speed. */
export function lendersOf(home: string, branchId: string): LenderConfig[] {
  const layout = clusterLayout(home);
  const { mainId } = Cluster.use(home, ({ manifest }) => manifest.cluster);
  return withTables(home, (db) => {
    const lenders: LenderConfig[] = [];
    let [entry] = entriesIn(db, branchId);
    for (let depth = 0; entry?.parentId && depth < ANCESTORS_MAX; depth++) {
      const id = entry.parentId;
      [entry] = entriesIn(db, id);
      if (id === mainId) lenders.push(...computesIn(home, MAIN, id));
      else if (entry?.branch && entry.state === 'ready')
        lenders.push(...computesIn(branchDirectory(layout, id), entry.branch.name, id));
    }
    return lenders;
  });
}

function computesIn(root: string, branch: string, volumeId: string): LenderConfig[] {
  if (!existsSync(clusterLayout(root).manifest)) return [];
  return Cluster.use(root, ({ manifest: { volume, computes } }) =>
    asLenders(computes, branch, { ...volume, volumeId }),
  );
}

export function asLenders(
  computes: readonly ComputeInfo[],
  branch: string,
  { volumeId, socketDir }: VolumeInfo,
): LenderConfig[] {
  return computes.map(({ name, dir }) => ({
    branch,
    compute: name,
    volumeId,
    dir,
    controlSocket: controlSocketPath(socketDir, name),
  }));
}
