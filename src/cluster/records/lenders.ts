/** Finds the computes on this host from which a compute may borrow blocks. */
import { existsSync } from 'node:fs';
import type { LenderConfig } from '../../compute/config.js';
import { controlSocketPath } from '../../compute/control/status.js';
import { MAIN } from '../../storage/branch-row.js';
import { Cluster } from './cluster.js';
import { connect } from './connections.js';
import { branchDirectory, clusterLayout } from '../directory/layout.js';
import type { ComputeInfo, VolumeInfo } from './manifest.js';

/** The parent first. The name is null for a volume that has no servers of a branch. Nodes list eight ancestors at most. */
const ANCESTORS = `with recursive line (id, depth) as (
    values (?, 0) union all
    select info ->> 'parentId', depth + 1 from line join branch on volume_id = id where depth < 8)
  select id, name from line
    left join branch on volume_id = id and info ->> 'state' = 'ready' and not coalesce(info ->> 'isGivenUp', 0)
  where depth > 0 order by depth`;

/** The nearest ancestor's come first. Each confirms its volume itself, so the list affects only speed. */
export function lendersOf(home: string, branchId: string): LenderConfig[] {
  const layout = clusterLayout(home);
  const { mainId } = Cluster.use(home, ({ manifest }) => manifest.cluster);
  const { db, close } = connect(layout.manifest, { fileMustExist: true });
  try {
    const ancestors = db.prepare(ANCESTORS).all(branchId) as { id: string; name: string | null }[];
    return ancestors.flatMap(({ id, name }) => {
      if (id === mainId) return computesIn(home, MAIN, id);
      return name === null ? [] : computesIn(branchDirectory(layout, id), name, id);
    });
  } finally {
    close();
  }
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
