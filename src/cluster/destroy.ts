/** Deletes a whole cluster. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { ignoring, isDbError } from '../base/errors.js';
import { defaultServer } from './default-server.js';
import { Cluster } from './records/cluster.js';
import { ClusterManager } from './manager/manager.js';

/** A killed program's initdb, or another process that uses the cluster, may still be adding files. */
export const REMOVAL = { recursive: true, force: true, maxRetries: 8 };

/** Stops the cluster, which may be unfinished, and removes all its files. */
export async function destroyCluster(root: string): Promise<void> {
  let places: string[] = [];
  try {
    await new ClusterManager(root).stop({ mode: 'immediate' }).catch(ignoring('CLUSTER_NOT_RUNNING'));
    // Where their paths are too long, sockets are in directories outside of the cluster's.
    const branches = Cluster.use(root, ({ manifest }) => manifest.cluster.branches);
    const servers = [...branches.map((branch) => branch.root), root].flatMap(
      (dir) => defaultServer(dir) ?? [],
    );
    places = servers.map(({ host }) => path.dirname(host));
  } catch (err) {
    if (!isDbError(err, 'CLUSTER_MISSING')) throw err;
  }
  for (const place of [...places, root]) await fs.rm(place, REMOVAL);
}
