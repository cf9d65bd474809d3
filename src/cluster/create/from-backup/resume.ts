/** Gives the storage nodes of an instant restore a new location of their backups, or new credentials. */
import { readPacks } from '../../../archive/base/page-index.js';
import { destinationOf } from '../../../archive/catalog.js';
import { writePin } from '../../../archive/pins.js';
import { storePlace } from '../../../archive/stores/open.js';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import { loadPageSource, savePageSource } from '../../../storage/fetch/source-file.js';
import { openSource } from '../../../storage/fetch/source-store.js';
import { Cluster } from '../../records/cluster.js';

export interface ResumedRestore {
  /** The backup destination that is read from now on. */
  url: string;
  /** The storage nodes of this host that still need it. */
  nodes: string[];
}

/**
 * Changes this host's nodes, running or not, after it has read from the base backup at `url` with this process's
 * credentials. Throws USAGE_RESTORE, BACKUP_*.
 */
export async function resumeRestore(
  root: string,
  url: string,
  warn: (line: string) => void,
): Promise<ResumedRestore> {
  const nodes = Cluster.use(root, ({ manifest }) => manifest.cluster.storageNodes).flatMap(({ id, dir }) => {
    const source = dir === '' ? null : loadPageSource(dir);
    return source ? [{ id, dir, source }] : [];
  });
  if (nodes.length === 0)
    throw new DbError(
      'USAGE_RESTORE',
      'no storage node of this host depends on the backups of an instant restore',
    );
  const place = storePlace(destinationOf(url));
  const store = openSource({ ...nodes[0]!.source, place });
  await readPacks(store, nodes[0]!.source.base);
  for (const { id, dir, source } of nodes) {
    // The pin comes first: a node that has the new location may finish at once, and then removes it.
    await writePin(store, source.pin).catch((err: unknown) => {
      if (!isDbError(err)) throw err;
      warn(
        `warning: base backup ${source.base.id} is not pinned for storage node ${id}: ${errorMessage(err)}`,
      );
    });
    // A running node may have finished meanwhile, and must not get the credentials back.
    if (loadPageSource(dir) !== null) savePageSource(dir, { ...source, place });
  }
  return { url: place.url, nodes: nodes.map(({ id }) => id) };
}
