/** Finishes the replacements of volumes that commands have left unfinished, and reports an upgrade among them. */
import { isDbError } from '../../base/errors.js';
import { syncBranches } from '../branches/registry/hosts.js';
import { whileChanging } from '../directory/lock.js';
import { computePid, storagePid } from '../directory/running.js';
import { withCluster } from '../operation/context.js';
import type { OperationRequest } from '../operation/operation.js';
import { rebuildParagraphs } from './rebuilds.js';
import { recover } from './upgrade.js';

/** Returns false if the cluster is stopped, or if another command is changing something and `waits` is false. Throws as finishReplacements(). */
export function finishInterrupted(request: OperationRequest, waits = false): Promise<boolean> {
  return withCluster(request, async (context) => {
    const { root, layout, manifest, warn } = context;
    const isStopped =
      manifest.storageNodes.every(({ id }) => storagePid(layout, id) === null) &&
      manifest.computes.every(({ name }) => computePid(layout, name) === null);
    if (isStopped) return false;
    let hasLock = false;
    const finish = async (): Promise<void> => {
      hasLock = true;
      await syncBranches(root);
      const finished = await recover(context);
      for (const text of rebuildParagraphs(finished?.cautions ?? [])) warn(text);
    };
    try {
      await whileChanging(layout, finish, waits ? undefined : 0);
    } catch (err) {
      if (hasLock || waits || !isDbError(err, 'CLUSTER_BUSY')) throw err;
    }
    return hasLock;
  });
}
