/**
 * The catalog of a backup destination: opens a volume's backups, and chooses the base backup for a restore.
 */
import { DbError, isDbError } from '../base/errors.js';
import { formatLsn, parseLsn, type Lsn } from '../engine/lsn.js';
import { newestHistory, overlapWarning, periodAt, type MainPeriod } from '../engine/main-periods.js';
import { majorOf } from '../engine/majors.js';
import { formatMicros, microsOf } from '../engine/moment.js';
import type { BaseManifest } from './base/page-index.js';
import { isLoss, readVolumeFacts, volumeKey, VolumeStore, type VolumeFacts } from './format/volume.js';
import { withAncestors } from './inherited.js';
import { walkEnds } from './log/transaction-ends.js';
import type { ObjectStore } from './stores/object-store.js';
import { openStore, storePlace } from './stores/open.js';
import { surveyBackups, type Restorable } from './survey.js';
import { describeVolumes, historyIn, readVolumes, withoutBranches, type Volumes } from './volumes.js';

export interface Catalog {
  readonly volume: VolumeFacts;
  readonly store: VolumeStore;
  /** The URL has named this volume, so it does not stand for the earlier volumes of main. */
  readonly isNamed?: boolean;
  /** Set if the choice of the volume has read it. Use historyOf(). */
  readonly history?: readonly MainPeriod[];
  /** Set if a wrong clock has affected the choice of the volume. */
  readonly clockWarning?: string;
}

export type RestoreTarget =
  | { readonly kind: 'latest' }
  | { readonly kind: 'lsn'; readonly lsn: Lsn }
  | { readonly kind: 'time'; readonly micros: bigint };

const VOLUME_ID = /^(.*)\/([0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})\/?$/;

/**
 * Opens a volume's backups. `url`: the destination, or one volume's directory in it. Of several volumes that were
 * main of one cluster, it opens the one that was main at `target`. Throws USAGE_BACKUP_URL,
 * BACKUP_NONE, BACKUP_SEVERAL, BACKUP_KEY, VOLUME_OTHER_POSTGRES, and the errors of ObjectStore.
 */
export async function openCatalog(
  url: string,
  passphrase: string | null,
  env: NodeJS.ProcessEnv = process.env,
  target: RestoreTarget = { kind: 'latest' },
): Promise<Catalog> {
  const [, parent, named] = VOLUME_ID.exec(url) ?? [];
  const store = openStore(storePlace(parent ?? url, env), { env });
  const volumes = named === undefined ? await readVolumes(store) : null;
  const { id, clockWarning } = volumes?.size
    ? await chooseVolume(store, volumes, target, passphrase)
    : { id: named };
  // A volume.json that could not be used is read again for its error.
  const volume = id === undefined ? null : (volumes?.get(id) ?? (await readVolumeFacts(store, id)));
  if (!volume)
    throw new DbError('BACKUP_NONE', `there are no backups in ${url}`, {
      hint: 'Use the URL that was given to "aurora backup configure --to".',
    });
  majorOf(volume, `the backup in ${url}`);
  const key = await volumeKey(volume, passphrase);
  const isNamed = named !== undefined;
  return {
    volume,
    store: await withAncestors(store, volume, key),
    isNamed,
    ...(volumes && { history: historyIn(volumes, volume.volumeId) }),
    ...(clockWarning && { clockWarning }),
  };
}

/** Throws BACKUP_SEVERAL, BACKUP_NONE. */
async function chooseVolume(
  store: ObjectStore,
  volumes: Volumes,
  target: RestoreTarget,
  passphrase: string | null,
): Promise<{ id: string; clockWarning?: string }> {
  const ids = [...volumes.keys()];
  const mains = withoutBranches(volumes);
  const history = historyIn(volumes, mains[0] ?? ids[0]!);
  // Any other volume may be the main of another cluster, such as one that was restored from these backups.
  const isOneMain =
    history.length > 0 && mains.every((id) => history.some(({ volumeId }) => volumeId === id));
  // After a restore, one LSN names different WAL in each volume.
  const period = !isOneMain || target.kind === 'lsn' ? undefined : periodOf(history, target);
  if (period && target.kind === 'time')
    for (const later of history.slice(history.indexOf(period) + 1).reverse())
      if (
        later.volumeId !== null &&
        (await hasCommitBy(store, later, target.micros, (one) => volumeKey(one, passphrase)))
      )
        return { id: later.volumeId, clockWarning: overlapWarning(period.volumeId) };
  const id = period?.volumeId ?? (ids.length === 1 ? ids[0]! : null);
  if (id !== null && ids.includes(id)) return { id };
  const list = (await describeVolumes(store, volumes, history)).map((line) => `\n  ${line}`).join('');
  throw id === null
    ? new DbError('BACKUP_SEVERAL', `there are backups of ${ids.length} volumes in ${store.url}`, {
        hint: `Specify one of them:${list}`,
      })
    : new DbError('BACKUP_NONE', `volume ${id} was main at that time, and has no backups in ${store.url}`, {
        hint: `These volumes have:${list}`,
      });
}

/** Whether the first commit of a period is no later than a time, whatever the history says of the period's beginning. */
export async function hasCommitBy(
  destination: ObjectStore,
  { volumeId, lsn }: MainPeriod,
  micros: bigint,
  keyFor: (volume: VolumeFacts) => Promise<Buffer | null>,
): Promise<boolean> {
  if (volumeId === null || lsn === undefined) return false;
  try {
    const volume = await readVolumeFacts(destination, volumeId);
    if (!volume) return false;
    const store = new VolumeStore(destination, volumeId, await keyFor(volume));
    let first = Infinity;
    await walkEnds(store, volume, { lsn: parseLsn(lsn) }, (stamp) => {
      first = stamp;
      return false;
    });
    return first <= micros;
  } catch (err) {
    // Later backups that cannot be read must not prevent the restore of earlier ones.
    if (isLoss(err) || (isDbError(err) && /^(WAL_|BACKUP_(KEY|FORMAT)$)/.test(err.code))) return false;
    throw err;
  }
}

function periodOf(history: readonly MainPeriod[], target: RestoreTarget): MainPeriod | undefined {
  return target.kind === 'time' ? periodAt(history, target.micros) : history.at(-1);
}

/** The history of the main that this volume has been; empty if the destination has none. */
export async function historyOf({ store, volume, history }: Catalog): Promise<readonly MainPeriod[]> {
  return history ?? historyIn(await readVolumes(store.destination), volume.volumeId);
}

/**
 * Lists the complete base backups, oldest first. Where WAL is missing after one, some points in time cannot
 * be restored.
 */
export async function restorable({ store, volume }: Catalog): Promise<readonly Restorable[]> {
  return (await surveyBackups(store, volume)).whole;
}

/**
 * The newest base backup from which the target can be reached. `volume`: whose they are. Throws BACKUP_TOO_OLD,
 * BACKUP_TOO_NEW.
 */
export function chooseBase(
  all: readonly Restorable[],
  target: RestoreTarget,
  volume?: VolumeFacts,
): Restorable {
  const isBefore = ({ base }: Restorable): boolean => {
    if (target.kind === 'latest') return true;
    return target.kind === 'lsn' ? base.lsn <= target.lsn : timeOf(base) <= target.micros;
  };
  const chosen = all.findLast(isBefore);
  const [first] = all;
  if (!first && volume?.isExpired)
    throw new DbError(
      'BACKUP_NONE',
      `the backups of volume ${volume.volumeId}, an earlier main, have expired`,
      {
        hint: 'Show the times that can be restored with: aurora restore URL',
      },
    );
  if (!first) throw new DbError('BACKUP_NONE', 'there is no complete base backup yet');
  if (!chosen)
    throw new DbError(
      'BACKUP_TOO_OLD',
      `the earliest point in time that can be restored is ${formatMicros(timeOf(first.base))} (${formatLsn(first.base.lsn)})`,
      { hint: volume && earlierVolumesHint(volume) },
    );
  if (target.kind === 'lsn' && target.lsn > chosen.end)
    throw new DbError(
      'BACKUP_TOO_NEW',
      `the WAL after base backup ${chosen.base.id} ends at ${formatLsn(chosen.end)}, before ${formatLsn(target.lsn)}`,
    );
  return chosen;
}

function earlierVolumesHint({ volumeId, mainHistory }: VolumeFacts): string | undefined {
  const history = newestHistory([mainHistory]);
  const at = history.findIndex((period) => period.volumeId === volumeId);
  if (at < 1) return undefined;
  const since = formatMicros(microsOf(new Date(history[at]!.since)));
  return `That is for volume ${volumeId}. Times before ${since} belong to earlier volumes of main, which "aurora restore URL" lists. If URL names no volume, --target-time chooses the right one.`;
}

/** The time of the base backup's state, in microseconds since 1970: its newest commit, or else its start. */
export function timeOf({ committedAt, startedAt }: BaseManifest): bigint {
  return committedAt === 0 ? microsOf(new Date(startedAt)) : BigInt(committedAt);
}

/** The destination of a URL, without the volume that it may name. */
export function destinationOf(url: string): string {
  return VOLUME_ID.exec(url)?.[1] ?? url;
}
