/** The backups of the volumes that were main before the present one. A restore to an earlier time uses them. */
import { DbError, isDbError } from '../base/errors.js';
import { isEmptied } from './base/completeness.js';
import { historyOf, type Catalog } from './catalog.js';
import { BASES, VOLUME_OBJECT } from './format/names.js';
import { isKeyOf, isLoss, readVolumeFacts, volumeKey, type VolumeStore } from './format/volume.js';
import { withAncestors } from './inherited.js';
import { surveyBackups, type Survey } from './survey.js';
import { firstObject } from './volumes.js';

interface Surveyed {
  readonly catalog: Catalog;
  readonly survey: Survey;
}

/** `url` names this volume alone. `error`: why its backups cannot be opened. */
export type EarlierMain = { readonly volumeId: string; readonly url: string } & (
  | Surveyed
  | { readonly error: DbError }
);

/**
 * Surveys those that should have backups, the earliest first; none unless the catalog stands for main. `passphrase`:
 * for those that have another key. Throws the errors of ObjectStore.
 */
export async function earlierMains(main: Catalog, passphrase: string | null): Promise<EarlierMain[]> {
  const history = main.isNamed ? [] : await historyOf(main);
  if (history.at(-1)?.volumeId !== main.volume.volumeId) return [];
  const found: EarlierMain[] = [];
  for (const volumeId of new Set(history.flatMap((period) => period.volumeId ?? []))) {
    if (volumeId === main.volume.volumeId) continue;
    const state = await surveyOf(main.store, volumeId, passphrase).catch((error: unknown) => {
      if (isLoss(error) || isDbError(error, 'BACKUP_KEY') || isDbError(error, 'BACKUP_FORMAT'))
        return { error };
      throw error;
    });
    if (state) found.push({ volumeId, url: `${main.store.destination.url}/${volumeId}`, ...state });
  }
  return found;
}

/** Null if its backups have expired, or it never had any here. */
async function surveyOf(
  { destination, key }: VolumeStore,
  volumeId: string,
  passphrase: string | null,
): Promise<Surveyed | null> {
  const volume = await readVolumeFacts(destination, volumeId);
  if (!volume) {
    if (!(await firstObject(destination, `${volumeId}/${BASES}`))) return null;
    throw new DbError('BACKUP_NO_OBJECT', `${destination.url} has no ${volumeId}/${VOLUME_OBJECT}`, {
      reaction: 'corrupt',
    });
  }
  if (volume.isExpired) return null;
  const ownKey = isKeyOf(volume, key) ? key : await volumeKey(volume, passphrase);
  const store = await withAncestors(destination, volume, ownKey);
  const all = await surveyBackups(store, volume);
  // No restore needs those, and nobody could repair them.
  const emptied = all.broken.filter(({ error }) => isEmptied(error)).map(({ id }) => id);
  const ids = all.ids.filter((id) => !emptied.includes(id));
  if (ids.length === 0 && (volume.closedLsn === undefined || emptied.length > 0)) return null;
  const broken = all.broken.filter(({ id }) => ids.includes(id));
  return { catalog: { volume, store, isNamed: true }, survey: { ...all, ids, broken } };
}

export function aboutEarlier({ url }: EarlierMain, text: string): string {
  return `in the backups of an earlier main, ${url}: ${text}`;
}
