/**
 * A store's state as of one LSN, from which another node builds its copy: the versions that remain when all
 * earlier history is removed (before-horizon.ts). Each keeps its original LSN, so that a read at an earlier LSN, say by
 * a compute with an older data directory, gets the same answers from the copy.
 */
import { DbError } from '../../../base/errors.js';
import { formatLsn, INVALID_LSN, type Lsn } from '../../lsn.js';
import { BLCKSZ } from '../../page/constants.js';
import type { RelFileLocator } from '../../wal/types.js';
import { FactClass } from '../rows/facts.js';
import { oldestVisible } from '../versions/forks.js';
import type { ChainReader } from '../versions/chain-reader.js';
import type { BuiltPage, BulkRead } from '../versions/origin.js';
import {
  spaceKey,
  FORK_KEY,
  KeySpace,
  LSN_BYTES,
  OLDEST,
  PageVersionKey,
  readInvertedLsn,
  SlruVersionKey,
} from '../rows/keys.js';
import { newestInSteps } from '../rows/scan.js';
import type { PageStore } from '../store.js';
import { EMPTY_VALUE, encodeImage } from '../rows/values.js';
import type { SlruName } from '../../page/slru.js';

/** A fork's or a fact's newest version, as the store keeps it. */
export interface BaseRow {
  readonly key: Buffer;
  readonly value: Buffer;
}

/**
 * A page's image as of the wanted LSN, in the store's form (empty: zeros), and the LSN of its newest version.
 * Version 0 marks a page that was never written; it is sent only to a store that shares pages.
 */
export interface BaseImage {
  readonly blkno: number;
  readonly version: Lsn;
  readonly image: Buffer;
}

export const FACT_CLASS_AT = 5;
const BASE = 'a base';
/** If at least this share of a range is to be built, its rows are read together. */
const DENSE = 0.25;
/** A copy builds its pages here, so that it does not evict those that clients read from the cache. */
const SINGLY: BulkRead = { rows: null, page: Buffer.alloc(BLCKSZ) };

/**
 * All forks and facts as of `at`, and the rows of those dropped after the horizon; not the control state.
 * Throws PAGE_NOT_APPLIED, PAGE_GONE_BY_GC, PAGE_PARENT_GONE, NODE_STORE_BUSY.
 */
export function* baseRowsInSteps(store: PageStore, at: Lsn): Generator<void, BaseRow[]> {
  const rows: BaseRow[] = [];
  yield* eachBaseRowInSteps(store, at, (row) => rows.push(row));
  return rows;
}

/** Like baseRowsInSteps(), for a caller that keeps none. */
export function* eachBaseRowInSteps(
  store: PageStore,
  at: Lsn,
  use: (row: BaseRow) => void,
): Generator<void, void> {
  const { horizon } = store;
  const take = (key: Buffer, value: Buffer): void => {
    // A drop at or before the horizon (not yet collected, or hiding a parent's row) means the same as no row.
    const isOver = value[0] === 0 && readInvertedLsn(key, key.length - LSN_BYTES) <= horizon;
    if (!isOver && !isControl(key)) use({ key, value });
  };
  yield* store.readInSteps(at, BASE, function* ({ db, forks }) {
    yield* forks.rows.newestInSteps(spaceKey(KeySpace.fork), at, take);
    yield* newestInSteps(db, spaceKey(KeySpace.fact), at, take);
  });
}

/** Throws PAGE_BAD_IMPORT unless it is a row that baseRowsInSteps() at `at` could return. */
export function checkBaseRow({ key, value }: BaseRow, at: Lsn): void {
  const known =
    (key[0] === KeySpace.fork && key.length === FORK_KEY) ||
    (key[0] === KeySpace.fact && key.length > FACT_CLASS_AT + LSN_BYTES && !isControl(key));
  if (!known || key.readUInt32BE(1) !== 0 || value.length === 0)
    throw new DbError(
      'PAGE_BAD_IMPORT',
      `invalid row from another store, with the key ${key.toString('hex')}`,
    );
  assertVersion(readInvertedLsn(key, key.length - LSN_BYTES), at);
}

export function assertVersion(version: Lsn, at: Lsn): void {
  if (version === 0 || version > at)
    throw new DbError(
      'PAGE_BAD_IMPORT',
      `a version at ${formatLsn(version)} in a state as of ${formatLsn(at)}`,
    );
}

/**
 * Returns the images of a range of pages. `known`: the versions that the caller already has, from `first` on;
 * 0: none. Pages still at that version are left out, and a page that was never written is included if the
 * caller has a version of it. `into`: memory for the images, a block for each page. Without it each gets a buffer,
 * and a long series of those causes full garbage collections. Throws PAGE_NO_RELATION, PAGE_NOT_APPLIED, PAGE_GONE_BY_GC, REDO_* on damage.
 */
export function basePages(
  store: PageStore,
  rel: RelFileLocator,
  fork: number,
  first: number,
  count: number,
  at: Lsn,
  known: readonly Lsn[] = [],
  into?: Buffer,
): BaseImage[] {
  const { forks, builder } = store.partsAsOf(at, BASE);
  const version = forks.asOf(rel, fork, at);
  if (!version)
    throw new DbError(
      'PAGE_NO_RELATION',
      `relation ${rel.spcOid}/${rel.dbOid}/${rel.relNumber} fork ${fork} does not exist at ${formatLsn(at)}`,
      { reaction: 'usage' },
    );
  const key = new PageVersionKey().setPage(rel, fork, first);
  const { spcOid, dbOid, relNumber } = rel;
  const end = Math.min(first + count, version.nblocks);
  const readerOf = (pages: number): ChainReader | null =>
    pages > 1 ? builder.chainReader(Buffer.from(key.setBlock(end - 1).endOf(OLDEST)), pages) : null;
  const knownOf = (blkno: number): Lsn => known[blkno - first] ?? INVALID_LSN;
  const versions = known.length > 0 ? readerOf(end - first) : null;
  const changed: number[] = [];
  for (let blkno = first; blkno < end; blkno++) {
    const isSame =
      knownOf(blkno) !== INVALID_LSN &&
      builder.newestVersion(key.setBlock(blkno), at, oldestVisible(version, blkno), versions) ===
        knownOf(blkno);
    if (!isSame) changed.push(blkno);
  }
  const bulk = { ...SINGLY, rows: changed.length >= (end - first) * DENSE ? readerOf(changed.length) : null };
  const images: BaseImage[] = [];
  for (const blkno of changed) {
    const page = { spcOid, dbOid, relNumber, fork, blkno };
    const built = builder.build(key.setBlock(blkno), page, at, oldestVisible(version, blkno), bulk);
    const place = (blkno - first) * BLCKSZ;
    putImage(images, blkno, built, knownOf(blkno), into?.subarray(place, place + BLCKSZ));
  }
  return images;
}

export function baseSlruPages(
  store: PageStore,
  slru: SlruName,
  first: number,
  count: number,
  at: Lsn,
  known: readonly Lsn[] = [],
): BaseImage[] {
  const { builder } = store.partsAsOf(at, BASE);
  const key = new SlruVersionKey();
  const images: BaseImage[] = [];
  for (let pageno = first; pageno < first + count; pageno++) {
    key.setPage(slru, pageno);
    const had = known[pageno - first] ?? INVALID_LSN;
    if (had !== INVALID_LSN && builder.newestVersion(key, at, OLDEST) === had) continue;
    putImage(images, pageno, builder.build(key, null, at, OLDEST, SINGLY), had);
  }
  return images;
}

function putImage(
  images: BaseImage[],
  blkno: number,
  { version, page }: BuiltPage,
  known: Lsn,
  into?: Buffer,
): void {
  if (version > 0) images.push({ blkno, version, image: imageOf(page, into) });
  else if (known !== INVALID_LSN) images.push({ blkno, version, image: EMPTY_VALUE });
}

/** The builder reuses its page buffer, so an image that is the page itself must be copied. */
function imageOf(page: Readonly<Buffer>, into?: Buffer): Buffer {
  const image = encodeImage(page, into);
  if (image !== page) return image;
  if (!into) return Buffer.from(image);
  into.set(image);
  return into;
}

export function isControl(key: Buffer): boolean {
  return key[0] === KeySpace.fact && key[FACT_CLASS_AT] === FactClass.control;
}
