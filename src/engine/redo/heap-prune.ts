/** Heap2 PRUNE_* records: pruning of dead row versions, and freezing of old ones (heap_xlog_prune_freeze). */
import { writePageLsn } from '../lsn.js';
import { readU16, readU32, writeU16, writeU32 } from '../page/bytes.js';
import { setPdPruneXid } from '../page/header.js';
import { heapTupleAt, T_CID, T_INFOMASK, T_INFOMASK2, T_XMAX } from '../page/heap.js';
import {
  checkOffset,
  LP_DEAD,
  LP_REDIRECT,
  LP_UNUSED,
  repairFragmentation,
  setItemId,
  truncateLinePointerArray,
} from '../page/items.js';
import { VM_ALL_VISIBLE, VM_VALID_BITS } from '../page/vm.js';
import type { BlockRef, WalRecord } from '../wal/types.js';
import { checkBlocks, checkFlags, checkMainData, PRUNE_FLAG, pruneFlags } from './heap-records.js';
import { setPageAllVisible } from './heap-tuple.js';
import { redoError, type RedoContext, type RedoOp } from './types.js';
import { checkMapBlock, setMapBits } from './vm-set.js';

/** xlhp_freeze_plan { xmax u32, t_infomask2 u16, t_infomask u16, frzflags u8, pad, ntuples u16 }. */
const PLAN_SIZE = 12;
/** Plans follow a u16 count and two bytes of padding. */
const PLANS_START = 4;
/** frzflags: the new value of t_xvac, left by a VACUUM FULL before 9.0. */
const FREEZE_XVAC = 0x02;
const INVALID_XVAC = 0x04;
const FROZEN_XID = 2;

const PRUNES = PRUNE_FLAG.HAS_REDIRECTIONS | PRUNE_FLAG.HAS_DEAD_ITEMS | PRUNE_FLAG.HAS_NOW_UNUSED_ITEMS;
const SETS_MAP = PRUNE_FLAG.VM_ALL_VISIBLE | PRUNE_FLAG.VM_ALL_FROZEN;

/** One redo routine serves all three opcodes, which only name the cause of the pruning. */
export function pruneOp(name: string): RedoOp {
  return { name, check: checkPrune, redo: redoPrune, keepsLsn: true, creates: (_, { id }) => id === 1 };
}

/** xl_heap_prune, then snapshot_conflict_horizon u32 if announced. Block 1 is the map page, if its bits are set. */
function checkPrune(rec: WalRecord): void {
  checkMainData(rec, 2, true);
  const flags = pruneFlags(rec);
  const setsMap = (flags & PRUNE_FLAG.VM_ALL_VISIBLE) !== 0;
  checkFlags(flags, 0xfe | (setsMap ? SETS_MAP : 0));
  checkBlocks(rec, setsMap ? 2 : 1);
  if (setsMap) checkMapBlock(rec.blocks[1]!, rec.blocks[0]!);
  checkMainData(rec, flags & PRUNE_FLAG.HAS_CONFLICT_HORIZON ? 6 : 2);
  if (!(flags & PRUNE_FLAG.CLEANUP_LOCK) && flags & (PRUNE_FLAG.HAS_REDIRECTIONS | PRUNE_FLAG.HAS_DEAD_ITEMS))
    throw redoError(
      'REDO_BAD_RECORD',
      `prune flags 0x${flags.toString(16)}: only unused items without a cleanup lock`,
    );
}

/** As with a VISIBLE record, a heap page that only becomes all-visible is stamped only where hint bits are WAL-logged. */
function redoPrune(page: Buffer, rec: WalRecord, block: BlockRef, ctx: RedoContext): void {
  const flags = pruneFlags(rec);
  if (block.id === 1)
    return setMapBits(
      page,
      rec,
      rec.blocks[0]!,
      flags & PRUNE_FLAG.VM_ALL_FROZEN ? VM_VALID_BITS : VM_ALL_VISIBLE,
    );
  pruneAndFreeze(page, block.data, flags);
  if (flags & SETS_MAP) {
    setPageAllVisible(page, true);
    setPdPruneXid(page, 0);
    if (!(flags & (PRUNES | PRUNE_FLAG.HAS_FREEZE_PLANS) || ctx.walLogHints || ctx.checksums)) return;
  }
  writePageLsn(page, rec.endLsn);
}

/**
 * Block data, each part only if its flag is set: freeze plans; then counted lists of redirections (pairs),
 * dead items and unused items; at the end the offset numbers of the plans' tuples, in plan order.
 */
function pruneAndFreeze(page: Buffer, data: Buffer, flags: number): void {
  let pos = 0;
  let plans = 0;
  if (flags & PRUNE_FLAG.HAS_FREEZE_PLANS) {
    plans = readU16(data, 0);
    pos = PLANS_START + plans * PLAN_SIZE;
  }
  if (flags & PRUNE_FLAG.HAS_REDIRECTIONS) pos = redirectItems(page, data, pos);
  if (flags & PRUNE_FLAG.HAS_DEAD_ITEMS) pos = resetItems(page, data, pos, LP_DEAD);
  if (flags & PRUNE_FLAG.HAS_NOW_UNUSED_ITEMS) pos = resetItems(page, data, pos, LP_UNUSED);
  if (flags & PRUNES) {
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
