/** Checks a store by trying every operation that backups use. */
import { randomBytes } from 'node:crypto';
import { DbError } from '../../base/errors.js';
import { S3Store } from './s3/s3.js';
import { openStore, type StorePlace } from './open.js';
import { listAll, type ObjectStore } from './object-store.js';

/**
 * Options of a store for a check. A person or a monitor is waiting, so a silent server fails within ten
 * seconds.
 */
export const BRIEFLY = { timeoutMs: 5000, retries: { attempts: 2, firstMs: 200, longestMs: 200 } } as const;

export interface StoreCheck {
  readonly url: string;
  /** Harmless oddities of the store, to show to the user. */
  readonly notes: readonly string[];
}

/**
 * Checks a store in which another process has put the object `marker`. The same path may be another directory for this
 * one: on another host, in a container, or with a private /tmp. Throws as checkStore, and USAGE_BACKUP_URL.
 */
export async function checkSharedStore(place: Partial<StorePlace> | null, marker: string): Promise<void> {
  const store = openStore({ url: String(place?.url), access: place?.access ?? null }, BRIEFLY);
  await checkStore(store);
  if ((await store.head(marker)) === null)
    throw new DbError('BACKUP_STORE_REFUSED', `its ${store.url} is not the one that this command sees`);
}

/** Throws the same errors as ObjectStore; BACKUP_STORE_REFUSED when the store misbehaves. */
export async function checkStore(store: ObjectStore): Promise<StoreCheck> {
  const name = `check-${randomBytes(8).toString('hex')}`;
  const body = randomBytes(1000);
  const assert = (holds: boolean, what: string): void => {
    if (!holds) throw new DbError('BACKUP_STORE_REFUSED', `${store.url} cannot hold backups: ${what}`);
  };
  const notes: string[] = [];
  await store.put(name, body);
  try {
    assert((await store.get(name)).equals(body), 'it returns different bytes than were written');
    const [found] = await listAll(store, name);
    assert(found?.name === name && found.bytes === body.length, 'its listing omits an existing object');
    if (await store.put(name, body, { ifAbsent: true }))
      notes.push('it overwrites existing objects even when asked not to; backups work regardless');
  } finally {
    await store.delete(name);
  }
  assert((await store.head(name)) === null, 'it does not delete');
  if (store instanceof S3Store && store.clockOffsetMs !== 0)
    notes.push(
      `its clock and the local clock differ by ${Math.round(Math.abs(store.clockOffsetMs) / 60_000)} minutes`,
    );
  return { url: store.url, notes };
}
