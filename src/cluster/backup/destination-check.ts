/**
 * Tries out a destination for backups, here and on the storage nodes. They do the writing, and may have other
 * rights, mounts and networks than the command.
 */
import { randomBytes } from 'node:crypto';
import { BRIEFLY, checkStore, type StoreCheck } from '../../archive/stores/check.js';
import { openStore, type StorePlace } from '../../archive/stores/open.js';
import { DbError, isDbError, type ErrorCode } from '../../base/errors.js';
import { type NodeClients } from '../connections/node-clients.js';

/** Enough for a store's client to give up on a silent server. */
const CHECK_MS = 30_000;

/**
 * A new destination must work for every node that answers, since any may get to write. One that `isInUse` must work
 * for some node, and the others are named in the notes. It may be full. Throws BACKUP_*.
 */
export async function checkDestination(
  nodes: NodeClients,
  place: StorePlace,
  isInUse: boolean,
): Promise<StoreCheck> {
  try {
    return await tryOut(nodes, place, isInUse);
  } catch (err) {
    // A shorter retention is the way to free it.
    if (!isInUse || !isDbError(err, 'BACKUP_STORE_FULL')) throw err;
    const note = `${err.message}; the storage nodes delete the backups that have expired, but keep the newest base backup`;
    return { url: openStore(place).url, notes: [note] };
  }
}

async function tryOut(nodes: NodeClients, place: StorePlace, isInUse: boolean): Promise<StoreCheck> {
  const store = openStore(place, BRIEFLY);
  const { url, notes } = await checkStore(store);
  const marker = `check-${randomBytes(8).toString('hex')}`;
  await store.put(marker, Buffer.from(marker));
  const answers = await nodes
    .askAllSettled(async (client) => {
      await client.checkBackupStore({ place, marker }, CHECK_MS);
      return 'works';
    })
    .finally(() => store.delete(marker));
  const failures = answers.flatMap(({ id, cause }) =>
    isDbError(cause) && /^(USAGE_)?BACKUP_/.test(cause.code)
      ? { code: cause.code as ErrorCode, text: `storage node ${id} cannot write to ${url}: ${cause.message}` }
      : [],
  );
  const [first] = failures;
  if (first && !(isInUse && answers.some(({ value }) => value !== null)))
    throw new DbError(first.code, first.text, {
      reaction: 'usage',
      hint:
        place.access === null
          ? "The storage nodes write the backups. Mount the same directory on all of their hosts, and let their account write to it; under systemd, add it to the unit's ReadWritePaths."
          : "The storage nodes write the backups. Check that node's network and credentials.",
    });
  return { url, notes: [...notes, ...failures.map(({ text }) => text)] };
}
