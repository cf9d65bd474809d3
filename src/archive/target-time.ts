/** The LSN of a restore to a time, also when clocks of primaries may have been wrong (engine/log-clock.ts). */
import { isDbError } from '../engine/errors.js';
import { clockWarning, LogClock, readTime, type Micros } from '../engine/log-clock.js';
import type { Lsn } from '../engine/lsn.js';
import { StateEnd } from '../engine/pages/effects/record-times.js';
import { walkEnds } from './log/transaction-ends.js';
import type { BaseManifest } from './base/page-index.js';
import { timeOf, type Catalog, type RestoreTarget } from './catalog.js';

/**
 * How far after the target the WAL is searched for a clock that stepped back. No wrong time zone makes a
 * larger step.
 */
const BEYOND_MICROS = 14 * 3600 * 1_000_000;

export interface PlacedTarget {
  /** A time has become an LSN, unless it is before all base backups, or WAL before it is damaged. */
  readonly target: RestoreTarget;
  readonly clockWarning: string | null;
  /** True if the backups have no commit after the requested time. */
  readonly endsBefore: boolean;
}

/**
 * Reads the archived WAL around a time. `bases`: the oldest first. Throws the same errors as the catalog's
 * store.
 */
export async function placeTarget(
  catalog: Catalog,
  bases: readonly BaseManifest[],
  target: RestoreTarget,
  now: Micros = Date.now() * 1000,
): Promise<PlacedTarget> {
  const { store, volume } = catalog;
  const same = { target, clockWarning: null, endsBefore: false };
  if (target.kind !== 'time') return same;
  // The first base backup may itself have the time of a clock that was ahead.
  const base = bases.findLast((one) => timeOf(one) <= target.micros) ?? bases[0];
  if (!base) return same;
  const time = Number(target.micros);
  const start = startOf(base);
  const clock = new LogClock(base.committedAt);
  let end = new StateEnd(time, base.lsn);
  let isReached = false;
  let unread: string | null = null;
  try {
    const goesOn = (stamp: Micros, before: Lsn): boolean => {
      clock.observe(stamp, before);
      isReached ||= stamp > time;
      return stamp - time < BEYOND_MICROS || stamp > now || clock.leaps.some(({ from }) => from <= time);
    };
    await walkEnds(store, volume, start, goesOn, (rec) => {
      if (!isReached) end.observe(rec);
    });
  } catch (err) {
    if (!isDbError(err) || (!isReached && err.code.startsWith('BACKUP_STORE_'))) throw err;
    // Damage after the target must not stop a restore, and damage before it stops the replay.
    unread = `could not search all of the WAL for clock errors: ${err.message}`;
  }
  const warning = clockWarning(clock, time, now) ?? unread;
  const { passed, stamp } = readTime(clock.steps, time, now);
  if (stamp !== time || clock.steps.slice(0, passed).some(({ from }) => from > time)) {
    const from = clock.steps[passed - 1]?.lsn ?? base.lsn;
    const goesOn = (at: Micros, before: Lsn): boolean => before < from || at <= stamp;
    end = new StateEnd(stamp, base.lsn);
    isReached = !(await walkEnds(store, volume, start, goesOn, (rec) => end.observe(rec))).isLast;
  } else if (timeOf(base) > target.micros || (unread !== null && !isReached))
    return { ...same, clockWarning: warning };
  const lsn =
    end.lsn > base.lsn ? end.lsn : await endInBase(catalog, bases.slice(0, bases.indexOf(base) + 1), stamp);
  return { target: { kind: 'lsn', lsn }, clockWarning: warning, endsBefore: !isReached };
}

function startOf({ lsn, control }: BaseManifest): { lsn: Lsn; lastRecordLsn: Lsn } {
  return { lsn, lastRecordLsn: control.lastRecordLsn };
}

/**
 * The last of `bases` has no commit after `time`. But if it was taken later, it may have changes that need none, and the
 * state ends in the WAL before it. Without that WAL, the base backup is the nearest state.
 */
async function endInBase(catalog: Catalog, bases: readonly BaseManifest[], time: Micros): Promise<Lsn> {
  const [earlier, base] = [bases.at(-2), bases.at(-1)!];
  if (!earlier || Date.parse(base.startedAt) * 1000 <= time) return base.lsn;
  const end = new StateEnd(time, earlier.lsn);
  let readTo = earlier.lsn;
  try {
    await walkEnds(
      catalog.store,
      catalog.volume,
      startOf(earlier),
      () => readTo < base.lsn,
      (rec) => {
        readTo = rec.endLsn;
        if (readTo <= base.lsn) end.observe(rec);
      },
    );
  } catch (err) {
    if (!isDbError(err) || err.code.startsWith('BACKUP_STORE_')) throw err;
  }
  if (readTo < base.lsn) return base.lsn;
  return end.lsn > earlier.lsn ? end.lsn : endInBase(catalog, bases.slice(0, -1), time);
}
