/** A check for commands that save the time of loading a ClusterManager where they can. */
import { Cluster } from '../records/cluster.js';
import { isChangingMain, isInterrupted } from '../replace/journal.js';

/** True only if ClusterManager.finishReplacements() would find nothing to do. */
export function isSettled(root: string): boolean {
  try {
    const isBranch = Cluster.use(root, ({ manifest }) => manifest.volume.isBranch);
    return Boolean(isBranch) || !(isChangingMain(root) || isInterrupted(root));
  } catch {
    return false; // the manager deals with a directory that is no cluster, or is damaged
  }
}
