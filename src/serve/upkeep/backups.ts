/** Applies the backup settings of `aurora serve`, which all hosts do at each start. */
import { openStore, storePlace } from '../../archive/stores/open.js';
import { withComputes } from '../../cluster/status/all-computes.js';
import { Cluster } from '../../cluster/directory/cluster.js';
import { ClusterManager } from '../../cluster/manager/manager.js';
import { DbError } from '../../engine/errors.js';
import type { Say } from '../output.js';
import type { BackupWish } from '../settings.js';

/** Throws BACKUP_*, USAGE_*, INSPECT_NO_NODE. */
export async function applyBackups(root: string, wish: BackupWish, say: Say): Promise<void> {
  const cluster = new ClusterManager(root);
  const encrypt = wish.passphrase !== null;
  // Two hosts that began encrypted backups at once would each choose a key.
  if (encrypt && !(await hasPrimary(root))) {
    const { backup } = await cluster.status();
    const urlOf = (url: string): string => openStore(storePlace(url)).url;
    if (!backup?.url || urlOf(backup.url) !== urlOf(wish.to))
      throw new DbError('BACKUP_OFF', "the primary's host begins encrypted backups, and has not done so yet");
  }
  const { url, notes } = await cluster.backups.configure({ ...wish, encrypt, isRepeated: true });
  for (const note of notes) say(`note: ${note}`);
  say(`backups go to ${url}${encrypt ? ', encrypted' : ''}`);
}

function hasPrimary(root: string): Promise<boolean> {
  return Cluster.use(root, (cluster) =>
    withComputes(cluster, async (_, all) => all.some(({ role, isHere }) => role === 'primary' && isHere)),
  );
}
