/**
 * Copies of databases whose pages are not written yet. Such a copy has forks of its own, and its row stands for an image of
 * each page at the copy's LSN: the source's page as of the moment before (versions/builder.ts). Garbage collection keeps those
 * pages of the source, and writes the images once the horizon has passed a copy that still exists (upkeep/copy-sweep.ts).
 *
 *   copies    11 zero:4 00 lsn:8               JSON of the copy that was made at that LSN
 *   copies    11 zero:4 01 spc:4 db:4 lsn:8    the same, by its place
 */
import { writeLsnBE, type Lsn } from '../../lsn.js';
import type { DatabaseEntry } from '../types.js';
import { KeySpace, LSN_BYTES, prefixEnd, spaceKey } from './keys.js';
import type { Rocks, RocksBatch } from './rocks.js';

export interface DeferredCopy {
  readonly target: DatabaseEntry;
  readonly source: DatabaseEntry;
  /** The LSN at which the source is read: where the copy's record begins. */
  readonly from: Lsn;
  /** Where that record ends. */
  readonly at: Lsn;
  /** How many deferred copies a read may pass through, including this one. */
  readonly depth: number;
  /** The LSN at which the copy was dropped. */
  readonly droppedAt?: Lsn;
  /** The images before this position are written: an index into the source's forks, and a block. */
  readonly next?: readonly [fork: number, blkno: number];
}

const BY_LSN = Buffer.concat([spaceKey(KeySpace.copies), Buffer.from([0])]);
const BY_PLACE = Buffer.concat([spaceKey(KeySpace.copies), Buffer.from([1])]);
const CACHED_PLACES_MAX = 1024;

export const placeName = ({ spcOid, dbOid }: DatabaseEntry): string => `${spcOid}/${dbOid}`;

export class DeferredCopies {
  /** A read passes through at most this many copies. The last one gets its images when it is copied. */
  depthMax = 4;
  /** Counts the rows that were removed. Each leaves work for garbage collection. */
  removals = 0;
  /** The stored rows of some places. Most places have none, and are asked for at each page that a branch inherits. */
  private readonly cached = new Map<number, { readonly spcOid: number; readonly copies: DeferredCopy[] }>();
  private hasUnwritten = false;

  constructor(private readonly db: Rocks) {}

  /** The copy whose image a read at `at` finds, if versions from `oldest` on count. */
  find(spcOid: number, dbOid: number, oldest: Lsn, at: Lsn): DeferredCopy | undefined {
    return this.of(spcOid, dbOid).findLast((copy) => oldest <= copy.at && copy.at <= at);
  }

  /** The copy that exists at a place now. */
  current({ spcOid, dbOid }: DatabaseEntry): DeferredCopy | undefined {
    return this.of(spcOid, dbOid).find(({ droppedAt }) => droppedAt === undefined);
  }

  /** Up to `max` copies that were made after one LSN, and no later than another, the oldest first. */
  between(after: Lsn, upTo: Lsn, max?: number): DeferredCopy[] {
    return this.read(withLsn(BY_LSN, after + 1), withLsn(BY_LSN, upTo + 1), max);
  }

  /** Adds or replaces a row. Call written() after the batch is. */
  put(batch: RocksBatch, copy: DeferredCopy): void {
    const value = Buffer.from(JSON.stringify(copy));
    for (const key of keysOf(copy)) batch.put(key, value);
    this.hasUnwritten = true;
  }

  /** Like put(). */
  remove(batch: RocksBatch, copy: DeferredCopy): void {
    for (const key of keysOf(copy)) batch.delete(key);
    this.hasUnwritten = true;
    this.removals++;
  }

  written(): void {
    if (this.hasUnwritten) this.forget();
  }

  /** Discards what is in memory, because the store has changed. */
  forget(): void {
    this.cached.clear();
    this.hasUnwritten = false;
  }

  private of(spcOid: number, dbOid: number): readonly DeferredCopy[] {
    const known = this.cached.get(dbOid);
    if (known?.spcOid === spcOid) return known.copies;
    const prefix = placePrefix({ spcOid, dbOid });
    const copies = this.read(prefix, prefixEnd(prefix));
    if (this.cached.size >= CACHED_PLACES_MAX) this.cached.clear();
    this.cached.set(dbOid, { spcOid, copies });
    return copies;
  }

  private read(from: Buffer, end: Buffer, max?: number): DeferredCopy[] {
    const values = this.db.range(from, end, max).filter((_, i) => i % 2 === 1);
    return values.map((value) => JSON.parse(value.toString()) as DeferredCopy);
  }
}

function keysOf({ target, at }: DeferredCopy): Buffer[] {
  return [withLsn(BY_LSN, at), withLsn(placePrefix(target), at)];
}

function placePrefix({ spcOid, dbOid }: DatabaseEntry): Buffer {
  const prefix = Buffer.concat([BY_PLACE], BY_PLACE.length + 8);
  prefix.writeUInt32BE(spcOid, BY_PLACE.length);
  prefix.writeUInt32BE(dbOid, BY_PLACE.length + 4);
  return prefix;
}

function withLsn(prefix: Buffer, at: number): Buffer {
  const key = Buffer.concat([prefix], prefix.length + LSN_BYTES);
  writeLsnBE(key, at, prefix.length);
  return key;
}
