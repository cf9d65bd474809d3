/** The backups that a node of an instant restore reads from. */
import { VOLUME_OBJECT } from '../../archive/format/names.js';
import { VolumeStore } from '../../archive/format/volume.js';
import { openStore } from '../../archive/stores/open.js';
import { volumeGone } from '../../archive/volumes.js';
import type { PageSourceFile } from './source-file.js';

/** Readers are waiting, and try again themselves. */
const RETRIES = { attempts: 2, firstMs: 200, longestMs: 200 };
const UNPIN_MS = 5000;

/** Throws USAGE_BACKUP_URL. */
export function openSource({ place, volumeId, key }: PageSourceFile, signal?: AbortSignal): VolumeStore {
  const options = { retries: RETRIES, marker: `${volumeId}/${VOLUME_OBJECT}`, ...(signal && { signal }) };
  return new VolumeStore(openStore(place, options), volumeId, key === null ? null : Buffer.from(key, 'hex'));
}

/** Throws the errors of VolumeStore. */
export async function removePin(source: PageSourceFile): Promise<void> {
  const store = openSource(source, AbortSignal.timeout(UNPIN_MS));
  await store.delete(source.pin);
  // In a directory that is not mounted, any deletion seems to succeed.
  if (!(await store.objects.head(VOLUME_OBJECT))) throw volumeGone(store.destination, source.volumeId);
}
