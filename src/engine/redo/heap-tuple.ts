/**
 * Heap tuples in redo: building one from a record, and marking one locked, deleted or updated.
 */
import { majorOf } from '../majors.js';
import { readU16, writeU16, writeU32 } from '../page/bytes.js';
import { PD_ALL_VISIBLE, pdFlags, pdPruneXid, setPdFlags, setPdPruneXid } from '../page/header.js';
import {
  HEAP_COMBOCID,
  HEAP_KEYS_UPDATED,
  HEAP_MOVED,
  HEAP_TUPLE_HEADER_SIZE,
  HEAP_XMAX_BITS,
  HEAP_XMAX_EXCL_LOCK,
  HEAP_XMAX_IS_MULTI,
  HEAP_XMAX_KEYSHR_LOCK,
  HEAP_XMAX_LOCK_ONLY,
  HEAP_XMIN_FROZEN,
  MAX_HEAP_TUPLE_SIZE,
  T_CID,
  T_CTID,
  T_INFOMASK,
  T_INFOMASK2,
  T_XMAX,
  T_XMIN,
} from '../page/heap.js';
import { reserveItem, type AddItemOptions } from '../page/items.js';
import { xidPrecedes } from '../page/xid.js';
import type { WalRecord } from '../wal/types.js';
import { INFOBIT } from './heap-records.js';
import { redoError } from './types.js';

/** Line pointers are reused in place, and heap pages have a limit of them. */
const HEAP_ADD: AddItemOptions = { overwrite: true, heap: true };

/**
 * Adds item `offnum` for a tuple of `length` bytes, header included, with its data at `hoff`, and returns its
 * position. The caller copies the logged bytes there, which are all from t_infomask2 on, and then calls
 * completeTuple(). Throws REDO_BAD_RECORD, REDO_ADD_ITEM.
 */
export function reserveTuple(page: Buffer, length: number, hoff: number, offnum: number): number {
  if (length > MAX_HEAP_TUPLE_SIZE || hoff < HEAP_TUPLE_HEADER_SIZE || hoff > length)
    throw badTuple(length, hoff);
  return reserveItem(page, length, offnum, HEAP_ADD);
}

function badTuple(length: number, hoff: number): Error {
  const fault =
    length > MAX_HEAP_TUPLE_SIZE ? `, at most ${MAX_HEAP_TUPLE_SIZE} fit` : ` with its data at ${hoff}`;
  return redoError('REDO_BAD_RECORD', `tuple of ${length} bytes${fault}`);
}

/**
 * Writes the fields of a new tuple that are not logged. t_cid is 0 as in PostgreSQL's redo: command ids matter
 * only inside the inserting transaction.
 */
export function completeTuple(
  page: Buffer,
  at: number,
  xmin: number,
  xmax: number,
  blkno: number,
  offnum: number,
): void {
  setWord(page, at + T_XMIN, xmin);
  setWord(page, at + T_XMAX, xmax);
  setWord(page, at + T_CID, 0);
  setWord(page, at + T_CTID, (blkno >>> 16) | (blkno << 16));
  page[at + T_CTID + 4] = offnum;
  page[at + T_CTID + 5] = offnum >>> 8;
  page[at + T_INFOMASK]! &= ~HEAP_COMBOCID;
}

/** Without the checks of writeU32(), for a header that is known to lie on the page. */
function setWord(page: Buffer, at: number, value: number): void {
  page[at] = value;
  page[at + 1] = value >>> 8;
  page[at + 2] = value >>> 16;
  page[at + 3] = value >>> 24;
}

/**
 * Replaces the xmax bits of the tuple at `at` by those of a record's infobits_set
 * (fix_infomask_from_infobits). Returns the new t_infomask.
 */
export function setXmaxInfobits(page: Buffer, at: number, infobits: number): number {
  let infomask = readU16(page, at + T_INFOMASK) & ~(HEAP_XMAX_BITS | HEAP_MOVED);
  if (infobits & INFOBIT.IS_MULTI) infomask |= HEAP_XMAX_IS_MULTI;
  if (infobits & INFOBIT.LOCK_ONLY) infomask |= HEAP_XMAX_LOCK_ONLY;
  if (infobits & INFOBIT.EXCL_LOCK) infomask |= HEAP_XMAX_EXCL_LOCK;
  if (infobits & INFOBIT.KEYSHR_LOCK) infomask |= HEAP_XMAX_KEYSHR_LOCK;
  writeU16(page, infomask, at + T_INFOMASK);
  const infomask2 = readU16(page, at + T_INFOMASK2) & ~HEAP_KEYS_UPDATED;
  writeU16(
    page,
    infobits & INFOBIT.KEYS_UPDATED ? infomask2 | HEAP_KEYS_UPDATED : infomask2,
    at + T_INFOMASK2,
  );
  return infomask;
}

/** HeapTupleHeaderSetCmax(tuple, FirstCommandId, false). */
export function clearCid(page: Buffer, at: number): void {
  writeU32(page, 0, at + T_CID);
  writeU16(page, readU16(page, at + T_INFOMASK) & ~HEAP_COMBOCID, at + T_INFOMASK);
}

export function setInfomask2Bit(page: Buffer, at: number, bit: number, on: boolean): void {
  const infomask2 = readU16(page, at + T_INFOMASK2);
  writeU16(page, on ? infomask2 | bit : infomask2 & ~bit, at + T_INFOMASK2);
}

/** PageSetPrunable: keeps the oldest xid whose end would make pruning worthwhile. */
export function setPrunable(page: Buffer, xid: number): void {
  const old = pdPruneXid(page);
  if (old === 0 || xidPrecedes(xid, old)) setPdPruneXid(page, xid);
}

/** Since PostgreSQL 19, a new tuple at `at` makes its page prunable, so that a later scan can mark it all-visible. */
export function noteInsertion(page: Buffer, rec: WalRecord, at: number): void {
  if (
    majorOf(rec).setsMapInPassing &&
    (readU16(page, at + T_INFOMASK) & HEAP_XMIN_FROZEN) !== HEAP_XMIN_FROZEN
  )
    setPrunable(page, rec.xid);
}

export function setPageAllVisible(page: Buffer, on: boolean): void {
  setPdFlags(page, on ? pdFlags(page) | PD_ALL_VISIBLE : pdFlags(page) & ~PD_ALL_VISIBLE);
}
