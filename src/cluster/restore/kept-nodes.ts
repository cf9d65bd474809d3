/**
 * Brings back or removes a state that a restore by an earlier release has kept, together with its own storage
 * nodes.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { removeLastPrimary } from '../../compute/failover/last-primary.js';
import { startCluster } from '../daemons/start.js';
import { stopCluster } from '../daemons/stop.js';
import type { Context } from '../operation/context.js';
import type { KeptVolume } from '../records/cluster-info.js';
import { KeptVolumes } from '../records/kept-volumes.js';
import { branchDirectory, storageDir, type ClusterLayout } from '../directory/layout.js';
import { computePid, isStorageActive } from '../directory/running.js';
import { DbError, errorMessage } from '../../base/errors.js';
import { IDENTITY_FILE } from '../../storage/identity.js';
import { carryOver } from '../../storage/import/carry-over.js';
import { removeWalDirectory } from '../../storage/wal-directory.js';

/**
 * Stops the cluster, swaps the volumes, and restarts the server if it was running. Returns whether it was.
 * The present state is kept as `keptName`. Throws RESTORE_GONE, CLUSTER_*.
 */
export async function bringBack(context: Context, next: KeptVolume, keptName: string): Promise<boolean> {
  const { root, layout, manifest, timeoutMs, progress } = context;
  requireWhole(layout, next);
  const running = manifest.computes.filter(({ name }) => computePid(layout, name) !== null);
  const ran = running.length > 0;
  if (ran || manifest.storageNodes.some(({ id }) => isStorageActive(layout, id)))
    await stopCluster({ root, timeoutMs, progress });
  const { firstVolume } = manifest.cluster;
  for (const { id } of next.nodes) {
    const from = { dir: firstVolume.nodeDir(id), nodeId: id, volumeId: firstVolume.volumeId };
    const dir = storageDir(layout, id, next.volume.storageFolder);
    try {
      carryOver(from, { dir, nodeId: id, volumeId: next.volume.volumeId });
    } catch (err) {
      progress(
        `warning: the settings of history and backups were not copied to storage node ${id}: ${errorMessage(err)}`,
      );
    }
  }
  KeptVolumes.use(root, (kept) => kept.exchange(next, keptName));
  // The other volume's epochs are meaningless in this one.
  removeLastPrimary(manifest.volume.socketDir);
  progress(`the previous state is kept as "${keptName}"`);
  if (ran) await startCluster({ ...context, asBefore: running });
  return ran;
}

export async function removeKept(
  layout: ClusterLayout,
  { name, volume, nodes, branches }: KeptVolume,
): Promise<void> {
  // Remove the files first, because no command could find them once the name is gone.
  for (const { id } of nodes)
    removeWalDirectory({
      dir: storageDir(layout, id, volume.storageFolder),
      nodeId: id,
      volumeId: volume.volumeId,
    });
  await fs.rm(path.dirname(storageDir(layout, '1', volume.storageFolder)), { recursive: true, force: true });
  for (const { volume_id: branch } of branches ?? [])
    await fs.rm(branchDirectory(layout, branch), { recursive: true, force: true });
  KeptVolumes.use(layout.root, (kept) => kept.forget(name));
}

/** An interrupted removal leaves the name behind, without the files that a start needs. */
function requireWhole(layout: ClusterLayout, { name, volume, nodes }: KeptVolume): void {
  const gone = nodes.filter(
    ({ id }) => !existsSync(path.join(storageDir(layout, id, volume.storageFolder), IDENTITY_FILE)),
  );
  if (gone.length === 0) return;
  throw new DbError(
    'RESTORE_GONE',
    `storage node ${gone.map(({ id }) => id).join(', ')} of "${name}" no longer exists`,
    { hint: `Remove the rest of it with: aurora restore --give-up ${name}` },
  );
}
