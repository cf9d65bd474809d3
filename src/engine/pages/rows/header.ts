/**
 * The rows that describe a store as a whole: its format (of keys.ts and values.ts), its horizon and its
 * marker.
 */
import { DbError } from '../../errors.js';
import { formatLsn, INVALID_LSN, readLsn, writeLsn, type Lsn } from '../../lsn.js';
import { majorOf, type OfMajorVersion } from '../../majors.js';
import { ChangeList } from './changes.js';
import { EMPTY_ID, FactClass, Facts } from './facts.js';
import { spaceKey, FORMAT_KEY, KeySpace, markerKey } from './keys.js';
import type { Rocks, RocksBatch } from './rocks.js';

const FORMAT = Buffer.from('aurora pages 2');
/** FORMAT without delta runs. */
const FORMAT_WITHOUT_RUNS = Buffer.from('aurora pages 1');
/**
 * FORMAT with points (points.ts) or an origin (origin.ts). A release that knows neither would remove versions
 * that other stores read here, or read zeros for pages that come from a parent.
 */
const FORMAT_SHARED = Buffer.from('aurora pages 3');
/**
 * FORMAT_SHARED with forks that are read from another store (versions/fork-rows.ts). Older releases would
 * miss them.
 */
const FORMAT_INHERITED_FORKS = Buffer.from('aurora pages 4');
/** FORMAT_INHERITED_FORKS with holdings (holdings.ts). Older releases would read zeros for the pages that it lacks. */
const FORMAT_HOLDINGS = Buffer.from('aurora pages 5');
/**
 * FORMAT_HOLDINGS with pages that are still in a base backup (unfetched.ts). Older releases would read zeros for them.
 * A store has this mark only until it has all its pages.
 */
const FORMAT_UNFETCHED = Buffer.from('aurora pages 6');
const READ = [FORMAT, FORMAT_SHARED, FORMAT_INHERITED_FORKS, FORMAT_HOLDINGS, FORMAT_UNFETCHED];

/**
 * Marks the store as one of this format, if it is older or empty. Throws PAGE_FORMAT, VOLUME_OTHER_POSTGRES.
 */
export function checkFormat(db: Rocks): void {
  const found = db.get(FORMAT_KEY);
  if (found && READ.some((format) => format.equals(found))) return void storedMajor(db);
  if (found && !found.equals(FORMAT_WITHOUT_RUNS))
    throw new DbError('PAGE_FORMAT', `the page store in ${db.dir} has format "${found.toString()}"`, {
      hint: `This release reads up to "${FORMAT_UNFETCHED.toString()}".`,
    });
  // A release without delta runs must not open a store that has one. Writes become durable in their order.
  const batch = db.batch();
  batch.put(FORMAT_KEY, FORMAT);
  batch.write(false);
}

/** The major version in the newest control state; undefined if there is none. Throws VOLUME_OTHER_POSTGRES. */
export function storedMajor(db: Rocks): number | undefined {
  const control = new Facts(db, new ChangeList()).get(
    FactClass.control,
    EMPTY_ID,
    Number.MAX_SAFE_INTEGER as Lsn,
  );
  if (!control) return undefined;
  return majorOf(JSON.parse(control.data.toString()) as OfMajorVersion, `the page store in ${db.dir}`)
    .postgresMajor;
}

/** Marks the format, in the first batch in which the store shares pages with another one. */
export function putSharedFormat(db: Rocks, batch: RocksBatch): void {
  if ((db.get(FORMAT_KEY) ?? FORMAT).compare(FORMAT_SHARED) < 0) batch.put(FORMAT_KEY, FORMAT_SHARED);
}

/** Marks the format, in the first batch of a store that reads forks from another one. */
export function putInheritedForksFormat(batch: RocksBatch): void {
  batch.put(FORMAT_KEY, FORMAT_INHERITED_FORKS);
}

/** Marks the format, in each batch with holdings. It must follow any other mark in that batch. */
export function putHoldingsFormat(db: Rocks, batch: RocksBatch): void {
  if (!db.get(FORMAT_KEY)?.equals(FORMAT_UNFETCHED)) batch.put(FORMAT_KEY, FORMAT_HOLDINGS);
}

/** Marks the format, in the batch that records the base backup which has the store's pages. */
export function putUnfetchedFormat(batch: RocksBatch): void {
  batch.put(FORMAT_KEY, FORMAT_UNFETCHED);
}

/** Takes that mark back. Such a store has no parent, but it may have got points. */
export function putFetchedFormat(batch: RocksBatch, hasHoldings: boolean): void {
  batch.put(FORMAT_KEY, hasHoldings ? FORMAT_HOLDINGS : FORMAT_SHARED);
}

// The horizon: history before it is no longer kept. Garbage collection removes the versions that no read at
// or after it can see; the remaining older ones still answer some reads, see before-horizon.ts. It is written before
// the first removal that it allows, so the store stays correct if a crash loses its latest unsynced writes.
// Never beyond the applied LSN. Value: u64.

/** 0 when nothing was ever removed. */
export function readHorizon(db: Rocks): Lsn {
  const value = db.get(spaceKey(KeySpace.horizon));
  return value ? readLsn(value, 0) : INVALID_LSN;
}

export function putHorizon(batch: RocksBatch, horizon: Lsn): void {
  const value = Buffer.allocUnsafe(8);
  writeLsn(value, horizon, 0);
  batch.put(spaceKey(KeySpace.horizon), value);
}

/** The error for a read so far back that its data has been removed. Another node may still have it. */
export function goneError(what: string, at: Lsn, horizon: Lsn): DbError {
  return new DbError(
    'PAGE_GONE_BY_GC',
    `${what} as of ${formatLsn(at)} is no longer available: history before ${formatLsn(horizon)} was removed`,
    {
      reaction: 'retry',
      hint: '"aurora storage configure" sets how far back history is kept. Older history that a lease holds is removed when the disk fills up.',
      details: { lsn: at, horizon },
    },
  );
}

// The marker: how far the WAL is ingested. Written in the same batch as the versions that it covers. Value:
// applied LSN u64, start of the last record u64, LSN up to which changes may not be listed u64, a byte
// that says whether the list of relations is complete, and a byte of 0.
//
// Releases without a list of changes write only the first two fields, even into a store that has such a list.
// Releases without a list of relations write the first three, and those that do not list large chains
// (versions/chain-sizes.ts) the first four. So the marker's length shows what is missing.

/** The position of ingest. */
export interface Position {
  readonly appliedLsn: Lsn;
  readonly lastRecordLsn: Lsn;
}

export interface Marker extends Position {
  /** Changes at or before this LSN may be missing in the list (changes.ts); 0: none is. */
  readonly unlistedLsn: Lsn;
  /** See versions/relation-list.ts. */
  readonly hasRelations: boolean;
}

/** The marker of a store without pages. */
export const EMPTY_MARKER: Marker = {
  appliedLsn: INVALID_LSN,
  lastRecordLsn: INVALID_LSN,
  unlistedLsn: INVALID_LSN,
  hasRelations: false,
};

const UNLISTED_AT = 16;
const RELATIONS_AT = 24;
const LENGTH = 26;

export function readMarker(db: Rocks): Marker {
  const value = db.get(markerKey());
  if (!value) return EMPTY_MARKER;
  const appliedLsn = readLsn(value, 0);
  const unlistedLsn = value.length < LENGTH ? appliedLsn : readLsn(value, UNLISTED_AT);
  const hasRelations = value[RELATIONS_AT] === 1;
  return { appliedLsn, lastRecordLsn: readLsn(value, 8), unlistedLsn, hasRelations };
}

export function putMarker(batch: RocksBatch, marker: Marker): void {
  const value = Buffer.alloc(LENGTH);
  writeLsn(value, marker.appliedLsn, 0);
  writeLsn(value, marker.lastRecordLsn, 8);
  writeLsn(value, marker.unlistedLsn, UNLISTED_AT);
  value[RELATIONS_AT] = marker.hasRelations ? 1 : 0;
  batch.put(markerKey(), value);
}
