/** A first start that makes the cluster from backups, for platforms on which no command can run before the service. */
import { openCatalog } from '../../archive/catalog.js';
import type { ClusterOptions } from '../../cluster/create/create.js';
import { restoreCluster } from '../../cluster/create/from-backup/restore.js';
import { isDbError, reworded } from '../../base/errors.js';
import type { Say } from '../output.js';
import type { RestoreWish } from '../settings.js';

/** Throws BACKUP_*, and as restoreCluster(). */
export async function restoreAtFirstStart(
  { url, target, passphrase }: RestoreWish,
  options: ClusterOptions,
  say: Say,
): Promise<void> {
  say(`restoring from ${url}; the roles and passwords are those of the backups`);
  const catalog = await openCatalog(url, passphrase, process.env, target);
  const made = await restoreCluster({ ...options, catalog, target }).catch((err: unknown) => {
    if (!isDbError(err) || !err.hint) throw err;
    const hint = err.hint.replace(/--target-(time|lsn)/, '--restore-target');
    throw reworded(err, err.message, { reaction: err.reaction, hint });
  });
  for (const { problem } of made.broken) say(`warning: ${problem}`);
  if (made.clockWarning !== null) say(`warning: ${made.clockWarning}`);
  say(
    `restored up to ${made.lsn}${made.committedAt === null ? '' : `; the newest commit is of ${made.committedAt}`}`,
  );
  for (const line of made.notice) say(line);
}
