/** Finishes the replacements of volumes that commands have left unfinished, and reports an upgrade among them. */
import { isDbError } from '../../base/errors.js';
import { syncBranches } from '../branches/registry/hosts.js';
import { Cluster } from '../records/cluster.js';
import { whileChanging } from '../directory/lock.js';
import { computePid, storagePid } from '../directory/running.js';
import { rebuildParagraphs } from './rebuilds.js';
import { recover, type RecoverOptions } from './upgrade.js';

/** Returns false if another command is changing something, or the cluster is stopped. Throws as finishReplacements(). */
export function finishInterrupted(options: RecoverOptions): Promise<boolean> {
  const { home } = options;
  return Cluster.use(home, async (cluster) => {
    const { layout, manifest } = cluster;
    const isStopped =
      manifest.storageNodes.every(({ id }) => storagePid(layout, id) === null) &&
      manifest.computes.every(({ name }) => computePid(layout, name) === null);
    if (isStopped) return false;
    let hasLock = false;
    const finish = async (): Promise<void> => {
      hasLock = true;
      await syncBranches(home);
      const finished = await recover(cluster, options);
      for (const text of rebuildParagraphs(finished?.cautions ?? [])) options.warn(text);
    };
    try {
      await whileChanging(layout, finish, 0);
    } catch (err) {
      if (hasLock || !isDbError(err, 'CLUSTER_BUSY')) throw err;
    }
    return hasLock;
  });
}
