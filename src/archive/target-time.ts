/** The LSN of a restore to a time, also when clocks of primaries may have been wrong (engine/log-clock.ts). */
import { DbError, isDbError } from '../base/errors.js';
import { clockWarning, LogClock, newestTime, readTime, type Micros } from '../engine/log-clock.js';
import type { Lsn } from '../engine/lsn.js';
import { formatMicros } from '../engine/moment.js';
import { shutdownTimeOf, StateEnd } from '../engine/pages/effects/record-times.js';
import { markedTime } from './log/complete-mark.js';
import { walkEnds } from './log/transaction-ends.js';
import type { BaseManifest } from './base/page-index.js';
import { timeOf, type Catalog, type RestoreTarget } from './catalog.js';
import { logGone, type Restorable } from './survey.js';

/**
 * How far after the target the WAL is searched for a clock that stepped back. No wrong time zone makes a
 * larger step.
 */
const BEYOND_MICROS = 14 * 3600 * 1_000_000;

export interface PlacedTarget {
  /** A time has become an LSN, unless it is before all base backups, or WAL before it is damaged. */
  readonly target: RestoreTarget;
  readonly clockWarning: string | null;
  /** Set if the WAL that could be read has no commit after the requested time: the latest time that it shows. */
  readonly endsAt: Micros | null;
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
  const same = { target, clockWarning: null, endsAt: null };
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
  let stoppedAt = 0;
  try {
    const goesOn = (stamp: Micros, before: Lsn): boolean => {
      clock.observe(stamp, before);
      isReached ||= stamp > time;
      return stamp - time < BEYOND_MICROS || stamp > now || clock.leaps.some(({ from }) => from <= time);
    };
    await walkEnds(store, volume, start, goesOn, (rec) => {
      if (!isReached) end.observe(rec);
      stoppedAt = shutdownTimeOf(rec) ?? stoppedAt;
    });
  } catch (err) {
    if (!isDbError(err) || (!isReached && err.code.startsWith('BACKUP_STORE_'))) throw err;
    // Damage after the target must not stop a restore, and damage before it stops the replay.
    unread = `could not search all of the WAL for clock errors: ${err.message}`;
  }
  const warning = clockWarning(clock, time, now) ?? unread;
  const endsAt = (): Micros | null =>
    isReached
      ? null
      : Math.max(
          newestTime(clock.steps, clock.latest, now) || Number(timeOf(base)),
          stoppedAt > now ? 0 : stoppedAt,
        );
  const { passed, stamp } = readTime(clock.steps, time, now);
  if (stamp !== time || clock.steps.slice(0, passed).some(({ from }) => from > time)) {
    const from = clock.steps[passed - 1]?.lsn ?? base.lsn;
    const goesOn = (at: Micros, before: Lsn): boolean => before < from || at <= stamp;
    end = new StateEnd(stamp, base.lsn);
    isReached = !(await walkEnds(store, volume, start, goesOn, (rec) => end.observe(rec))).isLast;
  } else if (timeOf(base) > target.micros || (unread !== null && !isReached))
    return { target, clockWarning: warning, endsAt: endsAt() };
  const lsn =
    end.lsn > base.lsn ? end.lsn : await endInBase(catalog, bases.slice(0, bases.indexOf(base) + 1), stamp);
  return { target: { kind: 'lsn', lsn }, clockWarning: warning, endsAt: endsAt() };
}

/**
 * Makes sure that the WAL of `chosen`, which shows no time after `endsAt`, has every commit up to `micros`. `knownEnd`:
 * see Survey. Throws BACKUP_TOO_NEW, BACKUP_LOG_GONE.
 */
export async function assertReaches(
  { store, volume: { closedAt, closedLsn } }: Catalog,
  chosen: Restorable,
  { micros, endsAt, knownEnd }: { micros: bigint; endsAt: Micros; knownEnd: Lsn },
): Promise<void> {
  const isWhole = chosen.end >= knownEnd;
  const closed =
    isWhole && closedAt !== undefined && closedLsn !== undefined ? Date.parse(closedAt) * 1000 : 0;
  const latest = BigInt(Math.max(endsAt, closed, await markedTime(store, chosen.end)));
  if (micros <= latest) return;
  const time = formatMicros(latest);
  const reach = `the latest time that can be restored is ${time}`;
  if (!isWhole) {
    const { message, hint } = logGone(chosen, knownEnd);
    throw new DbError('BACKUP_LOG_GONE', `${message}; ${reach}`, { hint });
  }
  throw new DbError(
    'BACKUP_TOO_NEW',
    `the backups may lack commits from before ${formatMicros(micros)}: ${reach}`,
    {
      hint: `Restore to that time with --target-time '${time}'. If the cluster is still running, its backups reach the present within a minute.`,
    },
  );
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
