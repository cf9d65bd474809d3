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
import type { PageBuilder } from '../versions/builder.js';
import type { BulkRead } from '../versions/origin.js';
import {
  spaceKey,
  FORK_KEY,
  KeySpace,
  LSN_BYTES,
  OLDEST,
  PageVersionKey,
  readInvertedLsn,
  SlruVersionKey,
  type VersionedKey,
} from '../rows/keys.js';
import { newestInSteps } from '../rows/scan.js';
import type { PageStore } from '../store.js';
import type { PageKey } from '../types.js';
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
 * caller has a version of it. Throws PAGE_NO_RELATION, PAGE_NOT_APPLIED, PAGE_GONE_BY_GC, REDO_* on damage.
 */
export function basePages(
  store: PageStore,
  rel: RelFileLocator,
  fork: number,
  first: number,
  count: number,
  at: Lsn,
  known: readonly Lsn[] = [],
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
  const images: BaseImage[] = [];
  const end = Math.min(first + count, version.nblocks);
  // If the caller knows versions, most pages need not be read.
  const isRun = end - first > 1 && known.length === 0;
  const rows = isRun
    ? builder.chainReader(Buffer.from(key.setBlock(end - 1).endOf(OLDEST)), end - first)
    : null;
  const bulk = { ...SINGLY, rows };
  for (let blkno = first; blkno < end; blkno++) {
    const page = { spcOid, dbOid, relNumber, fork, blkno };
    const oldest = oldestVisible(version, blkno);
    putImage(images, builder, key.setBlock(blkno), page, blkno, at, oldest, bulk, known[blkno - first]);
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
    putImage(images, builder, key, null, pageno, at, OLDEST, SINGLY, known[pageno - first]);
  }
  return images;
}

function putImage(
  images: BaseImage[],
  builder: PageBuilder,
  key: VersionedKey,
  target: PageKey | null,
  blkno: number,
  at: Lsn,
  oldest: Lsn,
  bulk: BulkRead,
  known: Lsn = INVALID_LSN,
): void {
  if (known !== INVALID_LSN && builder.newestVersion(key, at, oldest) === known) return;
  const { version, page } = builder.build(key, target, at, oldest, bulk);
  if (version > 0) images.push({ blkno, version, image: imageOf(page) });
  else if (known !== INVALID_LSN) images.push({ blkno, version, image: EMPTY_VALUE });
}

/** The builder reuses its page buffer, so an image that is the page itself must be copied. */
function imageOf(page: Readonly<Buffer>): Buffer {
  const image = encodeImage(page);
  return image.length === BLCKSZ ? Buffer.from(image) : image;
}

export function isControl(key: Buffer): boolean {
  return key[0] === KeySpace.fact && key[FACT_CLASS_AT] === FactClass.control;
}
