/**
 * The ports of a cluster and all of its branches on this host. A stopped server keeps its port. If another
 * one got it, the first one's URL would lead to different data, which the same passwords would open.
 */
import { DbError, isDbError } from '../../base/errors.js';
import { MAIN } from '../../storage/branch-row.js';
import { freePort } from '../ports.js';
import { Cluster } from './cluster.js';
import { homeOfBranch } from '../directory/layout.js';

/** Names the owner of each port. `root`: the directory of the cluster, or of any branch. */
function portOwners(root: string): Map<number, string> {
  const owners = new Map<number, string>();
  const { home, branches } = Cluster.use(root, ({ layout, manifest }) => {
    for (const { id, port, dir } of manifest.cluster.storageNodes)
      if (dir !== '') owners.set(port, `storage node ${id}`);
    return {
      home: manifest.volume.isBranch ? homeOfBranch(layout) : layout.root,
      branches: manifest.cluster.branches,
    };
  });
  for (const branch of [...branches, { name: MAIN, root: home }])
    try {
      for (const { name, port } of Cluster.use(branch.root, ({ manifest }) => manifest.computes))
        owners.set(port, `compute "${name}" of branch "${branch.name}"`);
    } catch (err) {
      if (!isDbError(err, 'CLUSTER_MISSING')) throw err; // the branch was deleted just now
    }
  return owners;
}

/** Finds a free port that no server of the cluster has, and that is not in `taken`. */
export function unassignedPort(root: string, taken: Iterable<number> = []): Promise<number> {
  return freePort('127.0.0.1', [...portOwners(root).keys(), ...taken]);
}

/** Throws CLUSTER_PORT_IN_USE when a server of the cluster has the port, whether it runs or not. */
export function assertUnassigned(root: string, port: number): void {
  const owner = portOwners(root).get(port);
  if (owner !== undefined)
    throw new DbError('CLUSTER_PORT_IN_USE', `port ${port} on 127.0.0.1 is already in use by ${owner}`, {
      hint: 'Choose another one with -p.',
    });
}
