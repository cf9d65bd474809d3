/** Deletes a whole cluster. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { ignoring, isDbError } from '../base/errors.js';
import { branchLayouts, clusterLayout } from './directory/layout.js';
import { Cluster } from './records/cluster.js';
import { ClusterManager } from './manager/manager.js';

/** A killed program's initdb, or another process that uses the cluster, may still be adding files. */
export const REMOVAL = { recursive: true, force: true, maxRetries: 8 };

/** Lists the directories with the sockets and computes of a cluster, which may be outside of it. Throws CLUSTER_MISSING. */
export function placesOf(root: string): string[] {
  const placeOf = (dir: string): string =>
    Cluster.use(dir, ({ manifest }) => path.dirname(manifest.volume.socketDir));
  const ofBranches = branchLayouts(clusterLayout(root)).flatMap((branch) => {
    try {
      return placeOf(branch.root);
    } catch (err) {
      if (!isDbError(err)) throw err;
      return []; // it is unfinished, or has just been deleted
    }
  });
  return [...ofBranches, placeOf(root)];
}

/** Stops the cluster, which may be unfinished, and removes all its files. */
export async function destroyCluster(root: string): Promise<void> {
  let places: string[] = [];
  try {
    await new ClusterManager(root).stop({ mode: 'immediate' }).catch(ignoring('CLUSTER_NOT_RUNNING'));
    places = placesOf(root);
  } catch (err) {
    if (!isDbError(err, 'CLUSTER_MISSING')) throw err;
  }
  for (const place of [...places, root]) await fs.rm(place, REMOVAL);
}
