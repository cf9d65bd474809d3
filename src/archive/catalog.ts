/**
 * The catalog of a backup destination: opens a volume's backups, and chooses the base backup for a restore.
 */
import { DbError } from '../engine/errors.js';
import { formatLsn, type Lsn } from '../engine/lsn.js';
import { majorOf } from '../engine/majors.js';
import { formatMicros, microsOf } from '../engine/moment.js';
import type { BaseManifest } from './base/page-index.js';
import { readVolumeFacts, volumeKey, VolumeStore, type VolumeFacts } from './format/volume.js';
import { openStore, storePlace } from './stores/open.js';
import { surveyBackups, type Restorable } from './survey.js';
import { describeVolumes, volumesIn } from './volumes.js';

export interface Catalog {
  readonly volume: VolumeFacts;
  readonly store: VolumeStore;
}

export type RestoreTarget =
  | { readonly kind: 'latest' }
  | { readonly kind: 'lsn'; readonly lsn: Lsn }
  | { readonly kind: 'time'; readonly micros: bigint };

const VOLUME_ID = /^(.*)\/([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})\/?$/;

/**
 * Opens a volume's backups. `url`: the destination, or one volume's directory in it. Throws USAGE_BACKUP_URL,
 * BACKUP_NONE, BACKUP_SEVERAL, BACKUP_KEY, VOLUME_OTHER_POSTGRES, and the errors of ObjectStore.
 */
export async function openCatalog(
  url: string,
  passphrase: string | null,
  env: NodeJS.ProcessEnv = process.env,
): Promise<Catalog> {
  const [, parent, named] = VOLUME_ID.exec(url) ?? [];
  const store = openStore(storePlace(parent ?? url, env), { env });
  const ids = named === undefined ? await volumesIn(store) : [named];
  if (ids.length > 1)
    throw new DbError('BACKUP_SEVERAL', `there are backups of ${ids.length} volumes in ${url}`, {
      reaction: 'usage',
      hint: `Specify one of them:${(await describeVolumes(store, ids)).map((line) => `\n  ${line}`).join('')}`,
    });
  const [id] = ids;
  const volume = id === undefined ? null : await readVolumeFacts(store, id);
  if (!volume)
    throw new DbError('BACKUP_NONE', `there are no backups in ${url}`, {
      reaction: 'usage',
      hint: 'Use the URL that was given to "aurora backup configure --to".',
    });
  majorOf(volume, `the backup in ${url}`);
  const key = await volumeKey(volume, passphrase);
  return { volume, store: new VolumeStore(store, volume.volumeId, key) };
}

/**
 * Lists the complete base backups, oldest first. Where WAL is missing after one, some points in time cannot
 * be restored.
 */
export async function restorable({ store, volume }: Catalog): Promise<readonly Restorable[]> {
  return (await surveyBackups(store, volume)).whole;
}

/** The newest base backup from which the target can be reached. Throws BACKUP_TOO_OLD, BACKUP_TOO_NEW. */
export function chooseBase(all: readonly Restorable[], target: RestoreTarget): Restorable {
  const isBefore = ({ base }: Restorable): boolean => {
    if (target.kind === 'latest') return true;
    return target.kind === 'lsn' ? base.lsn <= target.lsn : timeOf(base) <= target.micros;
  };
  const chosen = all.findLast(isBefore);
  const [first] = all;
  if (!first) throw new DbError('BACKUP_NONE', 'there is no complete base backup yet', { reaction: 'usage' });
  if (!chosen)
    throw new DbError(
      'BACKUP_TOO_OLD',
      `the earliest point in time that can be restored is ${formatMicros(timeOf(first.base))} (${formatLsn(first.base.lsn)})`,
      { reaction: 'usage' },
    );
  if (target.kind === 'lsn' && target.lsn > chosen.end)
    throw new DbError(
      'BACKUP_TOO_NEW',
      `the WAL after base backup ${chosen.base.id} ends at ${formatLsn(chosen.end)}, before ${formatLsn(target.lsn)}`,
      { reaction: 'usage' },
    );
  return chosen;
}

/** The time of the base backup's state, in microseconds since 1970: its newest commit, or else its start. */
export function timeOf({ committedAt, startedAt }: BaseManifest): bigint {
  return committedAt === 0 ? microsOf(new Date(startedAt)) : BigInt(committedAt);
}
