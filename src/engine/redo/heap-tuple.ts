/**
 * Heap tuples in redo: building one from a record, marking one locked, deleted or updated, and the pruning
 * and freezing of a page's tuples.
 */
import { readU16, readU32, writeU16, writeU32 } from '../page/bytes.js';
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
  heapTupleAt,
  MAX_HEAP_TUPLE_SIZE,
  T_CID,
  T_CTID,
  T_INFOMASK,
  T_INFOMASK2,
  T_XMAX,
  T_XMIN,
} from '../page/heap.js';
import {
  checkOffset,
  LP_DEAD,
  LP_REDIRECT,
  LP_UNUSED,
  repairFragmentation,
  reserveItem,
  setItemId,
  truncateLinePointerArray,
  type AddItemOptions,
} from '../page/items.js';
import { xidPrecedes } from '../page/xid.js';
import type { BlockRef, WalRecord } from '../wal/types.js';
import { checkBlocks, checkFlags, checkMainData, INFOBIT, PRUNE_FLAG } from './heap-records.js';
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

export function setPageAllVisible(page: Buffer, on: boolean): void {
  setPdFlags(page, on ? pdFlags(page) | PD_ALL_VISIBLE : pdFlags(page) & ~PD_ALL_VISIBLE);
}

// Heap2 PRUNE_* records: pruning of dead row versions and freezing of old ones (heap_xlog_prune_freeze,
// PostgreSQL 18).

/** xlhp_freeze_plan { xmax u32, t_infomask2 u16, t_infomask u16, frzflags u8, pad, ntuples u16 }. */
const PLAN_SIZE = 12;
/** Plans follow a u16 count and two bytes of padding. */
const PLANS_START = 4;
/** frzflags: the new value of t_xvac, left by a VACUUM FULL before 9.0. */
const FREEZE_XVAC = 0x02;
const INVALID_XVAC = 0x04;
const FROZEN_XID = 2;

/**
 * xl_heap_prune { reason u8, flags u8 }, then snapshot_conflict_horizon u32 if announced. The reason byte is
 * never set.
 */
export function checkPrune(rec: WalRecord): void {
  checkBlocks(rec, 1);
  checkMainData(rec, 2, true);
  const flags = rec.mainData[1]!;
  checkFlags(flags, 0xfe);
  checkMainData(rec, flags & PRUNE_FLAG.HAS_CONFLICT_HORIZON ? 6 : 2);
  if (!(flags & PRUNE_FLAG.CLEANUP_LOCK) && flags & (PRUNE_FLAG.HAS_REDIRECTIONS | PRUNE_FLAG.HAS_DEAD_ITEMS))
    throw redoError(
      'REDO_BAD_RECORD',
      `prune flags 0x${flags.toString(16)}: only unused items without a cleanup lock`,
    );
}

/**
 * Block data, each part only if its flag is set: freeze plans; then counted lists of redirections (pairs),
 * dead items and unused items; at the end the offset numbers of the plans' tuples, in plan order.
 */
export function redoPrune(page: Buffer, rec: WalRecord, block: BlockRef): void {
  const { data } = block;
  const flags = rec.mainData[1]!;
  let pos = 0;
  let plans = 0;
  if (flags & PRUNE_FLAG.HAS_FREEZE_PLANS) {
    plans = readU16(data, 0);
    pos = PLANS_START + plans * PLAN_SIZE;
  }
  if (flags & PRUNE_FLAG.HAS_REDIRECTIONS) pos = redirectItems(page, data, pos);
  if (flags & PRUNE_FLAG.HAS_DEAD_ITEMS) pos = resetItems(page, data, pos, LP_DEAD);
  if (flags & PRUNE_FLAG.HAS_NOW_UNUSED_ITEMS) pos = resetItems(page, data, pos, LP_UNUSED);
  if (flags & (PRUNE_FLAG.HAS_REDIRECTIONS | PRUNE_FLAG.HAS_DEAD_ITEMS | PRUNE_FLAG.HAS_NOW_UNUSED_ITEMS)) {
    // Without the cleanup lock the primary could not move tuples either: another backend may have been
    // reading them.
    if (flags & PRUNE_FLAG.CLEANUP_LOCK) repairFragmentation(page);
    else truncateLinePointerArray(page);
  }
  for (let p = 0; p < plans; p++) pos = freezeTuples(page, data, PLANS_START + p * PLAN_SIZE, pos);
  if (pos !== data.length)
    throw redoError(
      'REDO_BAD_RECORD',
      `pruning lists take ${pos} bytes of ${data.length} bytes of block data`,
    );
}

function redirectItems(page: Buffer, data: Buffer, pos: number): number {
  const count = readU16(data, pos);
  let at = pos + 2;
  for (let i = 0; i < count; i++, at += 4) {
    const from = readU16(data, at);
    const to = readU16(data, at + 2);
    checkOffset(page, from);
    checkOffset(page, to);
    setItemId(page, from, to, LP_REDIRECT, 0);
  }
  return at;
}

function resetItems(page: Buffer, data: Buffer, pos: number, lpFlags: number): number {
  const count = readU16(data, pos);
  let at = pos + 2;
  for (let i = 0; i < count; i++, at += 2) {
    const offnum = readU16(data, at);
    checkOffset(page, offnum);
    setItemId(page, offnum, 0, lpFlags, 0);
  }
  return at;
}

/**
 * heap_execute_freeze_tuple for each tuple of the plan at `plan`; their offset numbers start at `pos`.
 * Returns their end.
 */
function freezeTuples(page: Buffer, data: Buffer, plan: number, pos: number): number {
  const xmax = readU32(data, plan);
  const infomask2 = readU16(data, plan + 4);
  const infomask = readU16(data, plan + 6);
  const frzflags = data[plan + 8]!;
  const count = readU16(data, plan + 10);
  checkFlags(frzflags, FREEZE_XVAC | INVALID_XVAC, 'freeze flags');
  for (let i = 0; i < count; i++, pos += 2) {
    const at = heapTupleAt(page, readU16(data, pos));
    writeU32(page, xmax, at + T_XMAX);
    if (frzflags & FREEZE_XVAC) writeU32(page, FROZEN_XID, at + T_CID);
    if (frzflags & INVALID_XVAC) writeU32(page, 0, at + T_CID);
    writeU16(page, infomask, at + T_INFOMASK);
    writeU16(page, infomask2, at + T_INFOMASK2);
  }
  return pos;
}
