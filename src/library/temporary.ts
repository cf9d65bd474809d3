/** The directory of a temporary cluster. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { defaultServer } from '../cluster/default-server.js';
import { Cluster } from '../cluster/directory/cluster.js';
import { ClusterManager } from '../cluster/manager/manager.js';
import { isDbError } from '../engine/errors.js';
import { clusterIn } from './leftovers.js';

/** A killed program's initdb, or another process that uses the cluster, may still be adding files. */
const REMOVAL = { recursive: true, force: true, maxRetries: 8 };

/** Stops the cluster, which may be unfinished, and removes all its files. */
export async function removeTemporary(temporary: string): Promise<void> {
  const root = clusterIn(temporary);
  let places: string[] = [];
  try {
    await new ClusterManager(root).stop({ mode: 'immediate' }).catch((err: unknown) => {
      if (!isDbError(err, 'CLUSTER_NOT_RUNNING')) throw err;
    });
    // Where their paths are too long, sockets are in directories outside of the cluster's.
    const branches = Cluster.use(root, ({ manifest }) => manifest.cluster.branches);
    const servers = [...branches.map((branch) => branch.root), root].flatMap(
      (dir) => defaultServer(dir) ?? [],
    );
    places = servers.map(({ host }) => path.dirname(host));
  } catch (err) {
    if (!isDbError(err, 'CLUSTER_MISSING')) throw err;
  }
  for (const place of [...places, temporary]) await fs.rm(place, REMOVAL);
}
