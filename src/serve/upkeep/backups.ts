/** Applies the backup settings of `aurora serve`, which all hosts do at each start. */
import { openStore, storePlace } from '../../archive/stores/open.js';
import { volumesIn } from '../../archive/volumes.js';
import { shellWord } from '../../base/shell-word.js';
import { ClusterManager } from '../../cluster/manager/manager.js';
import { DbError, isDbError, withHint } from '../../base/errors.js';
import { withComputesIn } from '../../cluster/status/all-computes.js';
import { type Say } from '../output.js';
import type { BackupWish } from '../settings.js';

/** Backups show that there was a cluster, whose volume is lost or not mounted. Throws CLUSTER_MISSING. */
export async function assertNoBackups(root: string, to: string, say: Say): Promise<void> {
  const found = await volumesIn(openStore(storePlace(to))).catch((err: unknown) => {
    if (!isDbError(err)) throw err;
    say(`warning: could not look for backups of an earlier cluster: ${withHint(err)}`);
    return [];
  });
  if (found.length > 0)
    throw new DbError('CLUSTER_MISSING', `directory "${root}" has no cluster, but ${to} has backups of one`, {
      hint: `Mount its volume, or run: aurora restore ${shellWord(to)} -D ${shellWord(root)} --storage-nodes 1. A new cluster, also one from AURORA_RESTORE_FROM, needs another destination.`,
    });
}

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
  // A passphrase that is left out does not turn the encryption off.
  const choice = { ...wish, encrypt: encrypt || undefined, isRepeated: true };
  const { url, notes, settings } = await cluster.backups.configure(choice);
  for (const note of notes) say(`note: ${note}`);
  say(`backups go to ${url}${settings.key === null ? '' : ', encrypted'}`);
}

function hasPrimary(root: string): Promise<boolean> {
  return withComputesIn(root, async (_, all) => all.some(({ role, isHere }) => role === 'primary' && isHere));
}
