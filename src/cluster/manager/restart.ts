/** The whole of a restart: the checks that come before the stop, and a start that cancelling does not undo. */
import { DbError, isDbError, reworded } from '../../base/errors.js';
import { runningOptions } from '../daemons/last-start.js';
import { checkRestart, UNCHANGED } from '../daemons/restart-check.js';
import { startCluster, type Started, type StartOptions } from '../daemons/start.js';
import type { StopManner } from '../daemons/stop.js';
import { computePid } from '../directory/running.js';
import { FULL_BYTES, hasLessFree } from '../directory/spare-space.js';
import { Interrupt } from '../operation/interrupt.js';
import type { Operation } from '../operation/operation.js';
import { Cluster } from '../records/cluster.js';
import { clusterStatus } from '../status/status.js';
import { finishReplacements, stopAll } from './operation.js';
import { afterStart, watchingStart } from './start-progress.js';
import { restoreBranchDirectories, takeDestinations } from './start.js';

export interface RestartOptions
  extends
    Operation,
    Pick<StartOptions, 'port' | 'pgBindir' | 'logFile' | 'settings' | 'wait'>,
    Pick<StopManner, 'mode'> {
  /** Called when the restart is cancelled, and so will be finished without waiting. */
  readonly onCancelled?: () => void;
}

/** See ClusterManager.restart(). */
export async function restartAll(options: RestartOptions): Promise<Started> {
  const { root, progress } = options;
  const settings = options.settings ?? runningOptions(root);
  await checkRestart(root, options);
  await assertRoomToRestart(root);
  await takeDestinations(options);
  using interrupt = new Interrupt(() => {
    options.onCancelled?.();
    interrupt.release();
  }, options.cancellation);
  try {
    interrupt.check();
    try {
      await stopAll({ ...options, wait: true });
      progress('server stopped');
    } catch (err) {
      if (!isDbError(err, 'CLUSTER_NOT_RUNNING')) throw err;
      progress('server was not running; starting it anyway');
    }
    await restoreBranchDirectories(options);
    const start = (): Promise<Started> => startCluster({ ...options, settings, enough: interrupt.signal });
    const started = await watchingStart(options, start).catch((err: unknown) => {
      if (!isDbError(err, 'COMPUTE_PG_START')) throw err;
      const hint = [err.hint, 'The server is stopped. Start it with: aurora start'].filter(Boolean).join(' ');
      throw reworded(err, err.message, { reaction: err.reaction, hint });
    });
    interrupt.check(`The server is up on port ${started.port}.`);
    await finishReplacements(options);
    await afterStart(options, options.wait ?? true);
    return started;
  } catch (err) {
    if (isDbError(err, 'CLUSTER_TIMEOUT')) interrupt.check(err.hint);
    throw err;
  }
}

/**
 * A primary cannot start while its storage nodes refuse WAL, whereas one that runs still answers queries. The nodes are
 * asked only if a disk of this host is nearly full. Throws NODE_DISK_FULL.
 */
async function assertRoomToRestart(root: string): Promise<void> {
  const { isAtRisk, tolerated } = Cluster.use(
    root,
    ({ layout, manifest: { cluster, computes, volume } }) => ({
      isAtRisk:
        computes.some(({ name }) => computePid(layout, name) !== null) &&
        cluster.storageNodes.some(({ dir }) => dir !== '' && hasLessFree(dir, FULL_BYTES)),
      tolerated: volume.copies - volume.writeQuorum,
    }),
  );
  if (!isAtRisk) return;
  const { storage, fullDisks } = await clusterStatus(root);
  const full = storage.filter(({ state }) => state === 'disk-full').map(({ id }) => id);
  if (full.length > tolerated)
    throw new DbError(
      'NODE_DISK_FULL',
      `the server could not start again while the disk of storage node ${full.join(', ')} is full`,
      { hint: `${UNCHANGED} ${fullDisks?.[0]?.hint ?? ''}`.trimEnd() },
    );
}
