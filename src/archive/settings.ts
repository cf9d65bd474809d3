/** The backup settings of a volume. Storage nodes store them and pass them on to each other. */
import { DbError } from '../base/errors.js';
import type { MainPeriod } from '../engine/main-periods.js';
import { BLCKSZ } from '../engine/page/constants.js';
import type { SegmentForm } from './format/names.js';
import { NOT_CLOSED, type VolumeFacts } from './format/volume.js';
import { openStore, type StorePlace } from './stores/open.js';
import { lastDue } from './schedule.js';

/** The bytes of WAL after which a base backup is due. `auto`: see hasWalGathered(). */
export type BaseEvery = number | 'auto' | 'never';

export interface BackupSettings {
  /**
   * The highest version wins. It is the time of the change in milliseconds since 1970, or the previous
   * version plus one.
   */
  readonly version: number;
  /** The destination, including its credentials; null if backups are turned off. */
  readonly place: StorePlace | null;
  /** The encryption key, in hexadecimal; null: objects are not encrypted. */
  readonly key: string | null;
  readonly form: SegmentForm;
  readonly baseEvery: BaseEvery;
  /**
   * A copy of volume.json: a lifecycle rule removes that first, and with it the key's salt. Earlier releases
   * kept none.
   */
  readonly volume?: VolumeFacts;
  /** When base backups are due, in cron's format; null: only on request. */
  readonly schedule: string | null;
  /** How far back a restore can go. */
  readonly retentionMs: number;
  /** Maximum WAL to keep while the store is unreachable; null: as much as the disk allows. */
  readonly maxLagBytes: number | null;
  /**
   * The latest request for a base backup: one is due unless the newest has answered it (answers()). It is the time of the
   * request in milliseconds since 1970, or the previous request plus one.
   */
  readonly baseAfterMs: number;
  /** Why there is no destination although nobody has turned the backups off. */
  readonly offReason?: string | undefined;
  /** The directory from which the node was copied or moved, until the backups are configured again. */
  readonly movedFrom?: string | undefined;
}

/** The next value of a counter that is also a time. It grows whatever the clock says. */
export function nextStamp(...earlier: readonly (number | undefined)[]): number {
  return Math.max(Date.now(), ...earlier.map((one = 0) => one + 1));
}

/** Whether a base backup has all that was committed at the time of a request. */
export function answers(
  { request }: { readonly request: number },
  { baseAfterMs }: Pick<BackupSettings, 'baseAfterMs'>,
): boolean {
  return request >= baseAfterMs;
}

/** With less, a busy cluster would drop WAL before its next segment is archived. */
export const MAX_LAG_MIN = 64 * 1024 * 1024;
export const RETENTION_MS_MIN = 3_600_000;
export const BASE_EVERY_MIN = 64 * 1024 * 1024;

const AUTO_BYTES_MIN = 1024 ** 3;
/** A base backup may write every page again. With this share of the database, that is at most twice the WAL. */
const AUTO_SHARE = 1 / 2;
/** Each restore examines all base backups that the retention keeps, so they must not become thousands. */
const AUTO_AGE_MS_MIN = 3_600_000;

/** Whether the WAL since the newest base backup, which has this many pages and this age, calls for another. */
export function hasWalGathered(
  { baseEvery: every, schedule }: Pick<BackupSettings, 'baseEvery' | 'schedule'>,
  { walBytes, pages, ageMs }: { walBytes: number; pages: number; ageMs: number },
): boolean {
  if (every !== 'auto') return every !== 'never' && walBytes >= every;
  // Without a schedule, the user has asked for base backups on request only.
  if (schedule === null || ageMs < AUTO_AGE_MS_MIN) return false;
  return walBytes >= Math.max(AUTO_BYTES_MIN, AUTO_SHARE * pages * BLCKSZ);
}

/** Throws USAGE_BACKUP_SETTINGS, USAGE_BACKUP_URL, USAGE_SCHEDULE. */
export function parseBackupSettings(value: unknown): BackupSettings {
  const given = value as BackupSettings;
  const check = (holds: boolean, what: string): void => {
    if (!holds) throw new DbError('USAGE_BACKUP_SETTINGS', `backup settings: ${what}`);
  };
  const isCount = (number: unknown): boolean => Number.isSafeInteger(number) && (number as number) >= 0;
  check(typeof value === 'object' && value !== null, 'not an object');
  const { version, place, key, form, baseEvery, schedule, retentionMs, maxLagBytes, baseAfterMs } = given;
  check(isCount(version) && version > 0, 'no version');
  check(key === null || /^[0-9a-f]{64}$/.test(key), 'the key must have 64 hexadecimal digits');
  check(
    isCount(form?.timeline) && isCount(form.segmentSize) && form.segmentSize >= 1024 ** 2,
    'invalid timeline or segment size',
  );
  check(isCount(retentionMs) && retentionMs >= RETENTION_MS_MIN, 'the retention must be at least an hour');
  check(
    maxLagBytes === null || (isCount(maxLagBytes) && maxLagBytes >= MAX_LAG_MIN),
    'the maximum lag must be at least 64 MB',
  );
  check(
    baseEvery === 'auto' || baseEvery === 'never' || (isCount(baseEvery) && baseEvery >= BASE_EVERY_MIN),
    'the WAL between base backups must be at least 64 MB, auto or never',
  );
  check(isCount(baseAfterMs), 'no time for the next base backup');
  if (schedule !== null) lastDue(schedule, new Date());
  if (place !== null) openStore(place);
  const { volume, offReason, movedFrom } = given;
  check(
    [offReason, movedFrom].every((text) => text === undefined || typeof text === 'string'),
    'the reason why they are off is not text',
  );
  check(
    volume === undefined || typeof volume?.systemIdentifier === 'string',
    'the copy of volume.json has no system identifier',
  );
  return {
    version,
    place,
    key,
    form,
    baseEvery,
    schedule,
    retentionMs,
    maxLagBytes,
    baseAfterMs,
    ...(volume && { volume }),
    ...(offReason && { offReason }),
    ...(movedFrom && { movedFrom }),
  };
}

/**
 * Sets main's history in the copy of volume.json, from where the nodes take it to the destination. `history`: undefined
 * for any other branch.
 */
export function withHistory(
  settings: BackupSettings,
  history: readonly MainPeriod[] | undefined,
): BackupSettings {
  const { volume } = settings;
  // A main that has never changed needs none.
  const mainHistory = history && history.length > 1 ? history : undefined;
  const isBranch = history ? undefined : true;
  return volume ? { ...settings, volume: { ...volume, mainHistory, isBranch, ...NOT_CLOSED } } : settings;
}

export function keyOf({ key }: BackupSettings): Buffer | null {
  return key === null ? null : Buffer.from(key, 'hex');
}
