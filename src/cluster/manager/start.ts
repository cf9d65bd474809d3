/** The whole of a start: the daemons, and what must be repaired or announced around them. */
import { isDbError } from '../../base/errors.js';
import { restoreDirectories } from '../branches/registry/branch-directory.js';
import { syncDestinations } from '../branches/registry/hosts.js';
import { alreadyStarted, type Started, type StartOptions } from '../daemons/start.js';
import { startOrUndo } from '../daemons/undo-start.js';
import type { Operation } from '../operation/operation.js';
import { finishReplacements, volumeIn } from './operation.js';
import { afterStart, watchingStart } from './start-progress.js';

/** See ClusterManager.start(). */
export async function startAll(options: Operation & StartOptions): Promise<Started> {
  const hasRestored = await restoreBranchDirectories(options);
  const started = await watchingStart(options, () => startOrUndo(options)).catch(async (err: unknown) => {
    if (!isDbError(err, 'CLUSTER_RUNNING')) throw err;
    if (!(await finishReplacements(options)) && !hasRestored) throw err;
    return alreadyStarted(options.root);
  });
  await finishReplacements(options);
  await takeDestinations(options);
  await afterStart(options, options.wait ?? true);
  return started;
}

export async function restoreBranchDirectories({ root, warn }: Operation): Promise<boolean> {
  const volume = await volumeIn(root);
  return volume !== null && !volume.isBranch && restoreDirectories(root, warn);
}

export async function takeDestinations({ root }: Operation): Promise<void> {
  const volume = await volumeIn(root);
  if (volume?.network && !volume.isBranch) await syncDestinations(root);
}
