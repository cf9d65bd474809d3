/**
 * Visibility-map bits that heap records clear. Since 18.5 and 17.11, PostgreSQL references the map's page in the record, which
 * is then changed and stamped as any other. Up to 18.4 the record does not name the page: PostgreSQL clears
 * the bits before it checks the heap page's LSN, and the map page's own LSN stays as it was. Those are
 * changes of their own, replayed even when the heap page is current or restored from an image.
 */
import { isNewPage, pageInit } from '../page/header.js';
import { VM_ALL_FROZEN, VM_VALID_BITS, vmBlockOf, vmClearBits } from '../page/vm.js';
import { ForkNumber, Rmgr, type BlockRef, type RelFileLocator, type WalRecord } from '../wal/types.js';
import {
  HEAP2_OP,
  HEAP_OP,
  LOCK_ALL_FROZEN_CLEARED,
  UPDATE_FLAG,
  ALL_VISIBLE_CLEARED,
} from './heap-records.js';
import type { PageRedo } from './types.js';

export interface VmClear {
  readonly rel: RelFileLocator;
  readonly heapBlk: number;
  /** VM_VALID_BITS, or VM_ALL_FROZEN alone (row locks). */
  readonly bits: number;
}

const NONE: readonly VmClear[] = [];

/**
 * The clears of map pages that the record does not reference. The record must have passed assertReplayable().
 */
export function implicitVmClears(rec: WalRecord): readonly VmClear[] {
  const clears = vmClears(rec);
  if (clears.length === 0 || rec.blocks[rec.blocks.length - 1]!.fork !== ForkNumber.vm) return clears;
  return clears.filter(({ heapBlk }) => !rec.blocks.some((block) => holdsBitsOf(block, heapBlk)));
}

/** The redo routine of a record that may reference map pages, too; `redo` is for its heap pages. */
export function withMapPages(redo: PageRedo): PageRedo {
  return (page, rec, block, ctx) => {
    if (block.fork !== ForkNumber.vm) return redo(page, rec, block, ctx);
    if (isNewPage(page)) pageInit(page, 0);
    for (const { heapBlk, bits } of vmClears(rec))
      if (holdsBitsOf(block, heapBlk)) vmClearBits(page, heapBlk, bits);
  };
}

function holdsBitsOf(block: BlockRef, heapBlk: number): boolean {
  return block.fork === ForkNumber.vm && block.blkno === vmBlockOf(heapBlk);
}

function vmClears(rec: WalRecord): readonly VmClear[] {
  const data = rec.mainData;
  if (rec.rmid === Rmgr.Heap) {
    switch (rec.info & 0x70) {
      case HEAP_OP.INSERT:
        return data[2]! & ALL_VISIBLE_CLEARED ? [clear(rec.blocks[0]!, VM_VALID_BITS)] : NONE;
      case HEAP_OP.DELETE:
        return data[7]! & ALL_VISIBLE_CLEARED ? [clear(rec.blocks[0]!, VM_VALID_BITS)] : NONE;
      case HEAP_OP.UPDATE:
      case HEAP_OP.HOT_UPDATE:
        return updateClears(rec);
      case HEAP_OP.LOCK:
        return data[7]! & LOCK_ALL_FROZEN_CLEARED ? [clear(rec.blocks[0]!, VM_ALL_FROZEN)] : NONE;
    }
  } else if (rec.rmid === Rmgr.Heap2) {
    switch (rec.info & 0x70) {
      case HEAP2_OP.MULTI_INSERT:
        return data[0]! & ALL_VISIBLE_CLEARED ? [clear(rec.blocks[0]!, VM_VALID_BITS)] : NONE;
      case HEAP2_OP.LOCK_UPDATED:
        return data[7]! & LOCK_ALL_FROZEN_CLEARED ? [clear(rec.blocks[0]!, VM_ALL_FROZEN)] : NONE;
    }
  }
  return NONE;
}

function updateClears(rec: WalRecord): readonly VmClear[] {
  const flags = rec.mainData[7]!;
  const clears: VmClear[] = [];
  const newBlock = rec.blocks[0]!;
  if (flags & UPDATE_FLAG.OLD_ALL_VISIBLE_CLEARED)
    clears.push(clear(oldPageOf(rec) ?? newBlock, VM_VALID_BITS));
  if (flags & UPDATE_FLAG.NEW_ALL_VISIBLE_CLEARED) clears.push(clear(newBlock, VM_VALID_BITS));
  return clears;
}

/** The block with the old version of an UPDATE, when that is another page than the new one's. */
export function oldPageOf(rec: WalRecord): BlockRef | undefined {
  const second = rec.blocks[1];
  return second?.fork === ForkNumber.main ? second : undefined;
}

function clear(block: BlockRef, bits: number): VmClear {
  return {
    rel: { spcOid: block.spcOid, dbOid: block.dbOid, relNumber: block.relNumber },
    heapBlk: block.blkno,
    bits,
  };
}

/**
 * Applies one clear to map page vmBlockOf(heapBlk), in place; never touches pd_lsn. An all-zero page stays
 * all zero.
 */
export function applyVmClear(vmPage: Buffer, heapBlk: number, bits: number): void {
  vmClearBits(vmPage, heapBlk, bits);
}
