/** The start of a branch's computes, on its first use. */
import { isDbError } from '../../engine/errors.js';
import { Cluster } from '../folder/cluster.js';
import { computePid } from '../folder/running.js';
import { startOrUndo } from '../daemons/interrupt.js';
import { followBranches } from './hosts.js';
import { homeOf, rootOfBranch } from './branch-folder.js';

const START_MS = 60_000;

/**
 * Gives the branch's folder, which `onFound` gets before the start. The main branch is for `aurora start`. Throws
 * BRANCH_UNKNOWN, and as startCluster.
 */
export async function ensureRunning(
  home: string,
  name: string,
  onFound?: (root: string) => Promise<void>,
): Promise<string> {
  await followBranches(homeOf(home));
  const root = rootOfBranch(home, name);
  await onFound?.(root);
  const { isDown, settings } = Cluster.use(root, ({ layout, manifest: { volume, computes } }) => ({
    isDown: Boolean(volume.isBranch) && computes.every(({ name }) => computePid(layout, name) === null),
    settings: volume.autostart?.settings ?? {},
  }));
  if (!isDown) return root;
  try {
    await startOrUndo({ root, timeoutMs: START_MS, wait: true, settings });
  } catch (err) {
    // Another session was faster.
    if (!isDbError(err, 'CLUSTER_RUNNING')) throw err;
  }
  return root;
}
