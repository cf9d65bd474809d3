/** The start of a branch's computes, on its first use. */
import { isDbError } from '../../base/errors.js';
import { Cluster } from '../records/cluster.js';
import { clusterLayout } from '../directory/layout.js';
import { whileResetting } from '../directory/lock.js';
import { computePid } from '../directory/running.js';
import { startOrUndo, type Cancellation } from '../daemons/interrupt.js';
import { syncBranches } from './registry/hosts.js';
import { homeOf, rootOfBranch } from './registry/branch-directory.js';

const START_MS = 60_000;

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
  try {
    await startOrUndo({ root, timeoutMs: START_MS, wait: true, settings }, cancellation);
  } catch (err) {
    // Another session was faster.
    if (!isDbError(err, 'CLUSTER_RUNNING')) throw err;
  }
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
