/** The start of a branch's computes, on its first use. */
import { ignoring } from '../../base/errors.js';
import { startOrUndo } from '../daemons/undo-start.js';
import type { Cancellation } from '../operation/operation.js';
import { Cluster } from '../records/cluster.js';
import { clusterLayout } from '../directory/layout.js';
import { whileResetting } from '../directory/lock.js';
import { computePid } from '../directory/running.js';
import { syncBranches } from './registry/hosts.js';
import { homeOf, rootOfBranch } from './registry/branch-directory.js';

/**
 * Returns the branch's directory, which `onFound` gets before the start. The main branch is for `aurora
 * start`. Throws BRANCH_UNKNOWN, and as startCluster.
 */
export async function ensureRunning(
  home: string,
  name: string,
  onFound?: (root: string) => Promise<void>,
  cancellation?: Cancellation,
): Promise<string> {
  await syncBranches(homeOf(home));
  let found = lookUp(home, name);
  // If a reset has stopped the server, a start now would bring back the previous state on the branch's port.
  if (found.isDown) found = await whileResetting(clusterLayout(homeOf(home)), async () => lookUp(home, name));
  const { root, isDown, settings } = found;
  await onFound?.(root);
  if (!isDown) return root;
  // Another session may be faster.
  await startOrUndo({ root, settings, cancellation }).catch(ignoring('CLUSTER_RUNNING'));
  return root;
}

function lookUp(
  home: string,
  name: string,
): { root: string; isDown: boolean; settings: Record<string, string> } {
  const root = rootOfBranch(home, name);
  return Cluster.use(root, ({ layout, manifest: { volume, computes } }) => ({
    root,
    isDown:
      Boolean(volume.isBranch) && computes.every((compute) => computePid(layout, compute.name) === null),
    settings: volume.autostart?.settings ?? {},
  }));
}
