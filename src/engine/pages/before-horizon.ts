/**
 * Reads at an LSN S before the horizon H.
 *
 * For every page that exists at H, garbage collection keeps the newest base version at or before H, and all
 * versions after it. If the page's newest version at or before H is also at or before S, the page did not
 * change between the two, so the page at H is returned. Otherwise the page at S may be gone, and the read
 * throws.
 *
 * Changes that write no page version are detected too. Dropping a relation and reusing its number shows in
 * the fork's `since`. A truncation leaves either a 'zero' version on each page or a floor in the fork's row
 * (forks.ts). A fork that does not exist at H is never asked for pages.
 *
 * This lets a compute run for months on a data directory created at S, while the horizon moves on. It asks
 * only for blocks that it does not have locally, and those cannot have been changed, truncated or dropped
 * since S: each of these operations makes the block local or removes its file.
 */
import type { Lsn } from '../lsn.js';
import { ForkNumber, type RelFileLocator } from '../wal/types.js';
import { decodeRanges, FactClass, numberId, rangesHave } from './rows/facts.js';
import type { ForkVersion } from './versions/forks.js';
import { goneError } from './rows/header.js';
import { OLDEST, slruNumber, type SlruVersionKey } from './rows/keys.js';
import type { StoreParts } from './parts.js';
import type { PageKey, RelationFork } from './types.js';
import type { SlruName } from '../page/slru.js';

/** A fork as of the horizon, for reads before it. */
interface ForkBeforeHorizon {
  readonly version: ForkVersion;
  /** LSN of the fork's last change. */
  readonly changedAt: Lsn;
}

/**
 * Returns the fork for a read at `at` < `horizon`. Throws PAGE_GONE_BY_GC if it may have been dropped or
 * created in between.
 */
export function forkBeforeHorizon(
  parts: StoreParts,

  rel: RelFileLocator,
  fork: number,
  at: Lsn,
  horizon: Lsn,
): ForkBeforeHorizon {
  const row = parts.forks.rowAt(rel, fork, horizon);
  if (row && row.version.exists && row.version.since <= at) return row;
  throw goneError(forkText(rel, fork), at, horizon);
}

/** Number of blocks at `at`, null if the fork did not exist. Throws PAGE_GONE_BY_GC. */
export function sizeBeforeHorizon(
  parts: StoreParts,

  rel: RelFileLocator,
  fork: number,
  at: Lsn,
  horizon: Lsn,
): number | null {
  const row = parts.forks.rowAt(rel, fork, horizon);
  if (row && row.changedAt <= at) return row.version.exists ? row.version.nblocks : null;
  throw goneError(`the size of ${forkText(rel, fork)}`, at, horizon);
}

/**
 * The forks of one database in one tablespace at `at`, provided that none has changed since; the caller knows
 * that none was dropped. Throws PAGE_GONE_BY_GC.
 */
export function* forksBeforeHorizonInSteps(
  parts: StoreParts,
  spcOid: number,
  dbOid: number,
  at: Lsn,
  horizon: Lsn,
): Generator<void, RelationFork[]> {
  const forks: RelationFork[] = [];
  yield* parts.forks.eachInSteps(horizon, { spcOid, dbOid }, (fork, changedAt) => {
    if (changedAt > at) throw goneError(`the size of ${forkText(fork, fork.fork)}`, at, horizon);
    forks.push(fork);
  });
  return forks;
}

/**
 * Throws PAGE_GONE_BY_GC unless the page at `at` is the page at `horizon`. `newest`: the LSN of its newest
 * version at the horizon.
 */
export function assertSameAtHorizon(
  { version, changedAt }: ForkBeforeHorizon,
  key: PageKey,
  newest: Lsn,
  at: Lsn,
  horizon: Lsn,
): void {
  // A free space map holds only hints, and changes without WAL for replicas: a later version is good enough.
  if (key.fork === ForkNumber.fsm) return;
  const isSame =
    key.blkno >= version.nblocks
      ? changedAt <= at
      : newest <= at && !version.floors.some((floor) => key.blkno >= floor.fromBlock && floor.lsn > at);
  if (!isSame) throw goneError(`block ${key.blkno} of ${forkText(key, key.fork)}`, at, horizon);
}

/** Whether the SLRU page exists. Returns only if the page at `at` is the page at `horizon`. */
export function slruPageExistsBeforeHorizon(
  parts: StoreParts,

  slru: SlruName,
  pageno: number,
  pageKey: SlruVersionKey,
  at: Lsn,
  horizon: Lsn,
): boolean {
  const fact = parts.facts.get(FactClass.slruPages, numberId(slruNumber(slru)), horizon);
  const exists = fact !== null && rangesHave(decodeRanges(fact.data), pageno);
  if (!exists && fact !== null && fact.since <= at) return false;
  if (exists && parts.builder.newestVersion(pageKey, horizon, OLDEST) <= at) return true;
  throw goneError(`page ${pageno} of ${slru}`, at, horizon);
}

function forkText(rel: RelFileLocator, fork: number): string {
  return `relation ${rel.spcOid}/${rel.dbOid}/${rel.relNumber} fork ${fork}`;
}
