/**
 * RM_HEAP2_ID (access/heap/heapam_xlog.c): multi-insert, visibility map, locks on later row
 * versions. Pruning is in heap-prune.ts.
 */
import { readU16, readU32, writeU32 } from '../page/bytes.js';
import { writePageLsn } from '../lsn.js';
import { majorOf } from '../majors.js';
import { pageInit, setPdPruneXid } from '../page/header.js';
import { heapTupleAt, HEAP_TUPLE_HEADER_SIZE, T_INFOMASK2, T_XMAX } from '../page/heap.js';
import { VM_VALID_BITS } from '../page/vm.js';
import { Memory } from '../wal/memory.js';
import { Rmgr, type BlockRef, type WalRecord } from '../wal/types.js';
import { checkLock } from './heap.js';
import { pruneOp } from './heap-prune.js';
import {
  completeTuple,
  noteInsertion,
  reserveTuple,
  setPageAllVisible,
  setXmaxInfobits,
} from './heap-tuple.js';
import {
  ALL_VISIBLE_CLEARED,
  checkBlocks,
  checkHeapBlocks,
  checkFlags,
  checkMainData,
  HEAP2_OP,
  INIT_PAGE,
  INSERT_FLAG,
  LOGGED_HOFF,
  SIZE_OF_HEAP_HEADER,
  VISIBLE_CATALOG_REL,
} from './heap-records.js';
import { noEffect } from './no-effect.js';
import { redoError, type PageRedo, type RedoContext, type RmgrTable } from './types.js';
import { withMapPages } from './vm-clear.js';
import { checkMapBlock, setMapBits } from './vm-set.js';

/**
 * xl_heap_visible { snapshotConflictHorizon u32, flags u8 }. Block 0 is the map page, block 1 the heap page.
 */
function checkVisible(rec: WalRecord): void {
  checkBlocks(rec, 2);
  checkMainData(rec, 5);
  checkFlags(rec.mainData[4]!, VM_VALID_BITS | VISIBLE_CATALOG_REL);
  checkMapBlock(rec.blocks[0]!, rec.blocks[1]!);
}

/**
 * heap_xlog_visible. The heap page is stamped only where hint bits are WAL-logged: otherwise the record
 * carries no image of it, and a newer LSN would keep later images from being taken.
 */
function redoVisible(page: Buffer, rec: WalRecord, block: BlockRef, ctx: RedoContext): void {
  if (block.id === 0) return setMapBits(page, rec, rec.blocks[1]!, rec.mainData[4]! & VM_VALID_BITS);
  setPageAllVisible(page, true);
  if (ctx.walLogHints || ctx.checksums) writePageLsn(page, rec.endLsn);
}

/**
 * xl_heap_multi_insert { flags u8, pad, ntuples u16, offsets u16[ntuples] }; no offsets when the page is
 * built from scratch.
 */
function checkMultiInsert(rec: WalRecord): void {
  const init = (rec.info & INIT_PAGE) !== 0;
  checkHeapBlocks(rec, 1, init);
  checkMainData(rec, 4, true);
  checkMainData(rec, init ? 4 : 4 + 2 * readU16(rec.mainData, 2));
  const { LAST_IN_MULTI, CONTAINS_NEW_TUPLE, ON_TOAST, ALL_FROZEN_SET } = INSERT_FLAG;
  checkFlags(
    rec.mainData[0]!,
    ALL_VISIBLE_CLEARED | LAST_IN_MULTI | CONTAINS_NEW_TUPLE | ON_TOAST | ALL_FROZEN_SET,
  );
  if (freezesPage(rec)) checkBlocks(rec, 2, init);
}

/** Whether a multi-insert sets both bits in the map page that it references. Before PostgreSQL 19, a VISIBLE record follows. */
function freezesPage(rec: WalRecord): boolean {
  return (rec.mainData[0]! & INSERT_FLAG.ALL_FROZEN_SET) !== 0 && majorOf(rec).setsMapInPassing;
}

const isFrozenMap = (rec: WalRecord, { id }: BlockRef): boolean => id === 1 && freezesPage(rec);
const insertOrClear = withMapPages(insertTuples);

const redoMultiInsert: PageRedo = (page, rec, block, ctx) =>
  isFrozenMap(rec, block)
    ? setMapBits(page, rec, rec.blocks[0]!, VM_VALID_BITS)
    : insertOrClear(page, rec, block, ctx);

/**
 * heap_xlog_multi_insert. Each tuple begins on an even position of the block data, with xl_multi_insert_tuple:
 * the length of its bytes from t_bits on as a u16, then an xl_heap_header.
 */
function insertTuples(page: Buffer, rec: WalRecord, block: BlockRef): void {
  const { mainData } = rec;
  const { data } = block;
  const flags = mainData[0]!;
  const count = readU16(mainData, 2);
  if (block.willInit) pageInit(page, 0);
  const source = new Memory(data);
  const target = new Memory(page);
  let pos = 0;
  for (let i = 0; i < count; i++) {
    const offnum = block.willInit ? i + 1 : readU16(mainData, 4 + 2 * i);
    const header = ((pos + 1) & ~1) + 2;
    const size = readU16(data, header - 2);
    pos = header + SIZE_OF_HEAP_HEADER + size;
    if (pos > data.length)
      throw redoError('REDO_BAD_RECORD', `tuple ${i + 1} of ${count} exceeds the block data`);
    const at = reserveTuple(page, HEAP_TUPLE_HEADER_SIZE + size, data[header + LOGGED_HOFF]!, offnum);
    target.copy(at + T_INFOMASK2, source, header, pos - header);
    completeTuple(page, at, rec.xid, 0, block.blkno, offnum);
    if (i === 0) noteInsertion(page, rec, at);
  }
  if (pos !== data.length)
    throw redoError(
      'REDO_BAD_RECORD',
      `${count} tuples take ${pos} bytes of ${data.length} bytes of block data`,
    );
  if (flags & ALL_VISIBLE_CLEARED) setPageAllVisible(page, false);
  if (flags & INSERT_FLAG.ALL_FROZEN_SET) setPageAllVisible(page, true);
  if (freezesPage(rec)) setPdPruneXid(page, 0);
}

/**
 * heap_xlog_lock_updated: a lock passed on to a newer version of the row, whose own update stays as it is.
 */
function redoLockUpdated(page: Buffer, rec: WalRecord): void {
  const at = heapTupleAt(page, readU16(rec.mainData, 4));
  setXmaxInfobits(page, at, rec.mainData[6]!);
  writeU32(page, readU32(rec.mainData, 0), at + T_XMAX);
}

export const heap2Table: RmgrTable = {
  rmid: Rmgr.Heap2,
  name: 'Heap2',
  opMask: 0x70,
  ops: {
    // Writes a file for logical decoding across a rewrite of a catalog, no page.
    [HEAP2_OP.REWRITE]: noEffect('REWRITE'),
    [HEAP2_OP.PRUNE_ON_ACCESS]: pruneOp('PRUNE_ON_ACCESS'),
    [HEAP2_OP.PRUNE_VACUUM_SCAN]: pruneOp('PRUNE_VACUUM_SCAN'),
    [HEAP2_OP.PRUNE_VACUUM_CLEANUP]: pruneOp('PRUNE_VACUUM_CLEANUP'),
    [HEAP2_OP.VISIBLE]: {
      name: 'VISIBLE',
      check: checkVisible,
      redo: redoVisible,
      keepsLsn: true,
      creates: (_, { id }) => id === 0,
    },
    [HEAP2_OP.MULTI_INSERT]: {
      name: 'MULTI_INSERT',
      infoBits: INIT_PAGE,
      check: checkMultiInsert,
      redo: redoMultiInsert,
      creates: isFrozenMap,
    },
    [HEAP2_OP.LOCK_UPDATED]: { name: 'LOCK_UPDATED', check: checkLock, redo: withMapPages(redoLockUpdated) },
    // Command ids of catalog rows, for logical decoding.
    [HEAP2_OP.NEW_CID]: noEffect('NEW_CID'),
  },
};
