/** The target of a restore to a time, when clocks of primaries may have been wrong (engine/log-clock.ts). */
import { isDbError } from '../engine/errors.js';
import { clockWarning, LogClock, readTime, type Micros } from '../engine/log-clock.js';
import { walkEnds } from './log/transaction-ends.js';
import type { BaseManifest } from './base/page-index.js';
import { timeOf, type Catalog, type RestoreTarget } from './catalog.js';

/**
 * How far after the target the WAL is searched for a clock that stepped back. No wrong time zone makes a
 * larger step.
 */
const BEYOND_MICROS = 14 * 3600 * 1_000_000;

export interface PlacedTarget {
  /** The target as given, or an LSN if the first later commit would be the wrong place to stop. */
  readonly target: RestoreTarget;
  readonly clockWarning: string | null;
  /** True if the target was turned into an LSN because the backups end there, before the requested time. */
  readonly endsBefore: boolean;
}

/**
 * Reads the archived WAL around a time. `bases`: the oldest first. Throws the same errors as the catalog's
 * store.
 */
export async function placeTarget(
  { store, volume }: Catalog,
  bases: readonly BaseManifest[],
  target: RestoreTarget,
  now: Micros = Date.now() * 1000,
): Promise<PlacedTarget> {
  const same = { target, clockWarning: null, endsBefore: false };
  if (target.kind !== 'time') return same;
  // The first base backup may itself have the time of a clock that was ahead.
  const base = bases.findLast((one) => timeOf(one) <= target.micros) ?? bases[0];
  if (!base) return same;
  const time = Number(target.micros);
  const start = { lsn: base.lsn, lastRecordLsn: base.control.lastRecordLsn };
  const clock = new LogClock(base.committedAt);
  let unread: string | null = null;
  try {
    await walkEnds(store, volume, start, (stamp, before) => {
      clock.observe(stamp, before);
      return stamp - time < BEYOND_MICROS || stamp > now || clock.leaps.some(({ from }) => from <= time);
    });
  } catch (err) {
    if (!isDbError(err)) throw err;
    // Damage after the target must not stop a restore, and damage before it stops the replay.
    unread = `could not search all of the WAL for clock errors: ${err.message}`;
  }
  const warning = clockWarning(clock, time, now) ?? unread;
  const { passed, stamp } = readTime(clock.steps, time, now);
  if (stamp === time && clock.steps.slice(0, passed).every(({ from }) => from <= time))
    return { ...same, clockWarning: warning };
  const from = clock.steps[passed - 1]?.lsn ?? base.lsn;
  const { lsn, isLast } = await walkEnds(
    store,
    volume,
    start,
    (end, before) => before < from || end <= stamp,
  );
  return { target: { kind: 'lsn', lsn }, clockWarning: warning, endsBefore: isLast };
}
