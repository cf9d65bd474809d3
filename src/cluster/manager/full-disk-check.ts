/** A primary cannot start while its storage nodes refuse WAL, whereas one that runs still answers queries. */
import { DbError } from '../../base/errors.js';
import { UNCHANGED } from '../daemons/restart-check.js';
import { Cluster } from '../records/cluster.js';
import { computePid } from '../directory/running.js';
import { FULL_BYTES, hasLessFree } from '../directory/spare-space.js';

/** Precedes the stop of a restart. It asks the nodes only if a disk of this host is nearly full. Throws NODE_DISK_FULL. */
export async function assertRoomToRestart(root: string): Promise<void> {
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
  const { storage, fullDisks } = await (await import('../status/status.js')).clusterStatus(root);
  const full = storage.filter(({ state }) => state === 'disk-full').map(({ id }) => id);
  if (full.length > tolerated)
    throw new DbError(
      'NODE_DISK_FULL',
      `the server could not start again while the disk of storage node ${full.join(', ')} is full`,
      { hint: `${UNCHANGED} ${fullDisks?.[0]?.hint ?? ''}`.trimEnd() },
    );
}
