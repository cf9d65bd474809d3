/**
 * The rows that describe a store as a whole: its format (of keys.ts and values.ts), its horizon and its
 * marker.
 */
import { DbError } from '../../../base/errors.js';
import { formatLsn, INVALID_LSN, readLsn, writeLsn, type Lsn } from '../../lsn.js';
import { majorOf, type OfMajorVersion } from '../../majors.js';
import { ChangeList } from './changes.js';
import { EMPTY_ID, FactClass, Facts } from './facts.js';
import { spaceKey, FORMAT_KEY, KeySpace, markerKey } from './keys.js';
import type { Rocks, RocksBatch } from './rocks.js';

/**
 * Formats 1 to 6 have a subset of today's rows, so raising the number is their whole migration. The marker (below)
 * tells which lists are yet to be built.
 */
const FORMAT = 7;
const formatText = (format: number): string => `aurora pages ${format}`;

/** Gives an earlier or empty store the present format. Throws PAGE_FORMAT, VOLUME_OTHER_POSTGRES. */
export function checkFormat(db: Rocks): void {
  const found = db.get(FORMAT_KEY)?.toString();
  const format = found === undefined ? 0 : Number(/^aurora pages (\d+)$/.exec(found)?.[1] ?? Infinity);
  if (format > FORMAT)
    throw new DbError('PAGE_FORMAT', `the page store in ${db.dir} has format "${found}"`, {
      hint: `This release reads up to "${formatText(FORMAT)}".`,
    });
  storedMajor(db);
  if (format === FORMAT) return;
  // Writes become durable in their order, so no row of this format outlasts a crash without the number.
  const batch = db.batch();
  batch.put(FORMAT_KEY, Buffer.from(formatText(FORMAT)));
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
// Releases without a list of changes wrote only the first two fields, even into a store that has such a list.
// Releases without a list of relations wrote the first three, and those that did not list large chains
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
