/** Finishes a change of main that a command has left unfinished: a restore in place, an upgrade, an undo or a rewind. */
import { existsSync } from 'node:fs';
import { isDbError } from '../../engine/errors.js';
import { syncBranches } from '../branches/registry/hosts.js';
import { Cluster } from '../directory/cluster.js';
import { whileChanging, whileUpgrading } from '../directory/lock.js';
import { computePid, storagePid } from '../directory/running.js';
import { finishChange } from '../restore/change-main.js';
import { upgradeJournalFile } from '../restore/journal.js';
import { rebuildParagraphs } from './rebuilds.js';
import { recover, type RecoverOptions } from './upgrade.js';

/** Returns false if its command is still at work, or the cluster is stopped. Throws as finishChange(). */
export function finishInterrupted(options: RecoverOptions): Promise<boolean> {
  const { home } = options;
  return Cluster.use(home, async (cluster) => {
    const { layout, manifest } = cluster;
    const isStopped =
      manifest.storageNodes.every(({ id }) => storagePid(layout, id) === null) &&
      manifest.computes.every(({ name }) => computePid(layout, name) === null);
    if (isStopped) return false;
    let hasLock = false;
    const locked = (work: () => Promise<unknown>) => async (): Promise<void> => {
      hasLock = true;
      await syncBranches(home);
      await work();
    };
    try {
      if (existsSync(upgradeJournalFile(home)))
        await whileUpgrading(
          layout,
          locked(async () => {
            const finished = await recover(cluster, options);
            for (const text of rebuildParagraphs(finished?.cautions ?? [])) options.warn(text);
          }),
        );
      else
        await whileChanging(
          layout,
          locked(() => finishChange(cluster, options)),
          0,
        );
    } catch (err) {
      if (hasLock || !isDbError(err, 'CLUSTER_BUSY')) throw err;
    }
    return hasLock;
  });
}
