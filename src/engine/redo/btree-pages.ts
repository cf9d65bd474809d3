/**
 * B-tree pages as redo builds them from scratch, posting list splits, and other code that several record
 * types share (nbtxlog.c, PostgreSQL 18).
 */
import { DbError } from '../../base/errors.js';
import {
  BT_META_SIZE,
  btFlags,
  BTP_DELETED,
  BTP_HALF_DEAD,
  BTP_HAS_FULLXID,
  BTP_INCOMPLETE_SPLIT,
  BTP_LEAF,
  BTP_META,
  btPageInit,
  BTREE_MAGIC,
  checkBtreePage,
  checkPosting,
  INDEX_ALT_TID,
  INDEX_TUPLE_HEADER_SIZE,
  postingCount,
  setBtFlags,
  setBtLevel,
  setBtNext,
  setBtPrev,
  setTidBlock,
  TID_SIZE,
  tupleSize,
} from '../page/btree.js';
import { PAGE_HEADER_SIZE, pdUpper, setPdLower, setPdUpper } from '../page/header.js';
import { addItem, ITEM_ID_SIZE, LP_NORMAL, MAX_INDEX_TUPLES_PER_PAGE, setItemId } from '../page/items.js';
import type { BlockRef } from '../wal/types.js';
import { setTupleInfo } from './btree-rebuild.js';
import { redoError } from './types.js';

/** sizeof(xl_btree_metadata), three bytes of padding at its end included. */
const METADATA_SIZE = 28;

/** _bt_clear_incomplete_split: the page's right sibling now has a downlink. */
export function clearIncompleteSplit(page: Buffer): void {
  checkBtreePage(page);
  setBtFlags(page, btFlags(page) & ~BTP_INCOMPLETE_SPLIT);
}

/**
 * _bt_restore_meta: the metapage from xl_btree_metadata { version, root, level, fastroot, fastlevel,
 * last_cleanup_num_delpages: u32 each, allequalimage u8 }. The number of heap tuples at the last cleanup is
 * not logged and becomes -1.
 */
export function restoreMeta(page: Buffer, block: BlockRef): void {
  const data = block.data;
  if (data.length !== METADATA_SIZE || block.blkno !== 0) {
    throw redoError('REDO_BAD_RECORD', `${data.length} bytes of B-tree metadata for block ${block.blkno}`);
  }
  btPageInit(page);
  page.writeUInt32LE(BTREE_MAGIC, PAGE_HEADER_SIZE);
  data.copy(page, PAGE_HEADER_SIZE + 4, 0, 24);
  page.writeDoubleLE(-1, PAGE_HEADER_SIZE + 32);
  page[PAGE_HEADER_SIZE + 40] = data[24]!;
  setBtFlags(page, BTP_META);
  setPdLower(page, PAGE_HEADER_SIZE + BT_META_SIZE);
}

/**
 * _bt_restore_page: fills an empty page from a copy of another page's tuple space, where the tuple of the
 * highest item comes first. The tuples have aligned sizes, so a single copy moves them all; only the line
 * pointers are built one by one.
 */
export function restoreItems(page: Buffer, data: Buffer): void {
  let count = 0;
  for (let at = 0; at < data.length; at += tupleSpan(data, at)) count++;
  const start = pdUpper(page) - data.length;
  const lower = PAGE_HEADER_SIZE + count * ITEM_ID_SIZE;
  if (start < lower || count > MAX_INDEX_TUPLES_PER_PAGE) {
    throw new DbError('REDO_ADD_ITEM', `${count} tuples of ${data.length} bytes do not fit on an empty page`);
  }
  let offnum = count;
  for (let at = 0; at < data.length; offnum--) {
    const span = tupleSpan(data, at);
    setItemId(page, offnum, start + at, LP_NORMAL, span);
    at += span;
  }
  data.copy(page, start);
  setPdLower(page, lower);
  setPdUpper(page, start);
}

/**
 * A leaf that waits for its deletion: no items but a high key without columns that names the top of the
 * subtree to delete.
 */
export function buildHalfDeadLeaf(page: Buffer, prev: number, next: number, topParent: number): void {
  btPageInit(page);
  setBtPrev(page, prev);
  setBtNext(page, next);
  setBtFlags(page, BTP_HALF_DEAD | BTP_LEAF);
  const highKey = Buffer.alloc(INDEX_TUPLE_HEADER_SIZE);
  setTidBlock(highKey, 0, topParent);
  setTupleInfo(highKey, 0, INDEX_TUPLE_HEADER_SIZE | INDEX_ALT_TID);
  addItem(page, highKey, 1);
}

/**
 * BTPageSetDeleted on an empty page: no items, only the full transaction id (8 bytes) after which it may be
 * reused.
 */
export function buildDeletedPage(
  page: Buffer,
  prev: number,
  next: number,
  level: number,
  safeXid: Buffer,
): void {
  btPageInit(page);
  setBtPrev(page, prev);
  setBtNext(page, next);
  setBtLevel(page, level);
  setBtFlags(page, BTP_DELETED | BTP_HAS_FULLXID | (level === 0 ? BTP_LEAF : 0));
  setPdLower(page, PAGE_HEADER_SIZE + 8);
  safeXid.copy(page, PAGE_HEADER_SIZE, 0, 8);
}

/**
 * _bt_swap_posting of nbtdedup.c. A new tuple's tid lies inside an existing posting list: the list absorbs it
 * at `postingOff` and gives up its last tid, which becomes the tid of the new tuple. Both tuples are changed
 * in place and keep their sizes. `offnum` is the posting list's, for messages. Throws REDO_BAD_ITEM,
 * REDO_BAD_RECORD.
 */
export function swapPosting(newItem: Buffer, posting: Buffer, postingOff: number, offnum: number): void {
  if (posting.length < INDEX_TUPLE_HEADER_SIZE)
    throw redoError('REDO_BAD_ITEM', `item ${offnum} is not an index tuple`);
  const tids = checkPosting(posting, 0, posting.length, offnum);
  const count = postingCount(posting, 0);
  if (!(postingOff > 0 && postingOff < count)) {
    throw redoError('REDO_BAD_RECORD', `posting list of ${count} tids cannot be split at ${postingOff}`);
  }
  const gap = tids + postingOff * TID_SIZE;
  const last = tids + (count - 1) * TID_SIZE;
  const lastTid = Buffer.from(posting.subarray(last, last + TID_SIZE));
  posting.copyWithin(gap + TID_SIZE, gap, last);
  newItem.copy(posting, gap, 0, TID_SIZE);
  lastTid.copy(newItem);
}

/**
 * Aligned size of the index tuple at `at` of a record's data. Throws REDO_BAD_RECORD if it does not lie in
 * there.
 */
export function tupleSpan(data: Buffer, at: number): number {
  const size = at + INDEX_TUPLE_HEADER_SIZE <= data.length ? tupleSize(data, at) : 0;
  const span = (size + 7) & ~7;
  if (size < INDEX_TUPLE_HEADER_SIZE || at + span > data.length) {
    throw redoError(
      'REDO_BAD_RECORD',
      `no whole index tuple at byte ${at} of ${data.length} bytes of block data`,
    );
  }
  return span;
}
