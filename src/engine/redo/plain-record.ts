/**
 * Plain records: changes to rows and B-tree leaves that are deltas of one or two pages and
 * nothing more. They make up most of any WAL, so ingest reads them in place, without allocating an object
 * for each.
 *
 * Every plain record passes decodeRecord() and assertReplayable(), changes all of its blocks, and has no
 * effects (plain-record.test.ts). Any other record, including a damaged one, must be decoded and checked.
 */
import { majorOf, type OfMajorVersion } from '../majors.js';
import { BKPBLOCK_HAS_DATA, BKPBLOCK_SAME_REL, ID_DATA_SHORT, RECORD_HEADER } from '../wal/format.js';
import { ForkNumber, Rmgr, type BlockRef, type RelFileLocator } from '../wal/types.js';
import { BTREE_LEAF_OP } from './btree.js';
import {
  DELETE_FLAG,
  HEAP2_OP,
  HEAP_OP,
  INFOBITS_ALL,
  INSERT_FLAG,
  PRUNE_FLAG,
  UPDATE_FLAG,
} from './heap-records.js';

/** What ingest needs to know of a block reference. */
export type ChangedBlock = RelFileLocator & Pick<BlockRef, 'fork' | 'blkno' | 'willInit' | 'applyImage'>;

const NO_BLOCK = -1;

/** Id, flags, data length, relation, block; the second has no relation. */
const FIRST_BLOCK_HEADER = 20;
const SECOND_BLOCK_HEADER = 8;
/** Id 1, the main fork of the same relation, and no data, as a u32. */
const SECOND_BLOCK = 1 | (BKPBLOCK_SAME_REL << 8);
const MAIN_HEADER = 2;
const SHORTEST = RECORD_HEADER + FIRST_BLOCK_HEADER + MAIN_HEADER;

class PlainBlock implements ChangedBlock {
  spcOid = 0;
  dbOid = 0;
  relNumber = 0;
  blkno = 0;
  readonly fork = ForkNumber.main;
  readonly willInit = false;
  readonly applyImage = false;
}

/** The last plain record that was read. */
export class PlainRecord {
  /** The first `blockCount` are valid. The second holds the old version of an updated row. */
  readonly blocks: readonly [PlainBlock, PlainBlock] = [new PlainBlock(), new PlainBlock()];
  blockCount = 0;
  mainLength = 0;

  /**
   * Reads the record of `length` bytes at `at`. Returns false if it is not a plain record. Its checksum
   * and xl_prev are not checked.
   */
  read(log: DataView, at: number, length: number, of: OfMajorVersion): boolean {
    if (length < SHORTEST) return false;
    const end = at + length;
    const first = at + RECORD_HEADER;
    const dataLength = log.getUint16(first + 2, true);
    if (log.getUint16(first, true) !== (dataLength > 0 ? BKPBLOCK_HAS_DATA << 8 : 0)) return false;
    let next = first + FIRST_BLOCK_HEADER;
    const blkno = log.getUint32(next - 4, true);
    let oldBlkno = NO_BLOCK;
    if (length >= SHORTEST + SECOND_BLOCK_HEADER && log.getUint32(next, true) === SECOND_BLOCK) {
      oldBlkno = log.getUint32(next + 4, true);
      next += SECOND_BLOCK_HEADER;
    }
    const main = next + MAIN_HEADER + dataLength;
    const mainLength = log.getUint8(next + 1);
    if (log.getUint8(next) !== ID_DATA_SHORT || main + mainLength !== end) return false;
    const info = log.getUint8(at + 16);
    const rmid = log.getUint8(at + 17);
    const isPlain =
      oldBlkno === NO_BLOCK
        ? isPlainOnOnePage(rmid, info, log, main, mainLength, of)
        : rmid === Rmgr.Heap &&
          info === HEAP_OP.UPDATE &&
          oldBlkno !== blkno &&
          mainLength === 14 &&
          hasOnly(log, main, UPDATE_FLAG.CONTAINS_NEW_TUPLE);
    if (!isPlain) return false;
    const block = this.blocks[0];
    block.spcOid = log.getUint32(first + 4, true);
    block.dbOid = log.getUint32(first + 8, true);
    block.relNumber = log.getUint32(first + 12, true);
    block.blkno = blkno;
    this.mainLength = mainLength;
    this.blockCount = 1;
    if (oldBlkno === NO_BLOCK) return true;
    const old = this.blocks[1];
    old.spcOid = block.spcOid;
    old.dbOid = block.dbOid;
    old.relNumber = block.relNumber;
    old.blkno = oldBlkno;
    this.blockCount = 2;
    return true;
  }
}

// Flags that announce no more data, and clear no bit of a visibility map.
const INSERT_FLAGS = INSERT_FLAG.IS_SPECULATIVE | INSERT_FLAG.CONTAINS_NEW_TUPLE | INSERT_FLAG.ON_TOAST;
const DELETE_FLAGS = DELETE_FLAG.IS_SUPER | DELETE_FLAG.IS_PARTITION_MOVE;
const UPDATE_FLAGS =
  UPDATE_FLAG.CONTAINS_NEW_TUPLE | UPDATE_FLAG.PREFIX_FROM_OLD | UPDATE_FLAG.SUFFIX_FROM_OLD;

/** `main` and `length` locate the main data. Its layouts are documented with each record type's check. */
function isPlainOnOnePage(
  rmid: number,
  info: number,
  log: DataView,
  main: number,
  length: number,
  of: OfMajorVersion,
): boolean {
  if (rmid === Rmgr.Btree) {
    const { INSERT_LEAF, INSERT_POST, DEDUP } = BTREE_LEAF_OP;
    return length === 2 && (info === INSERT_LEAF || info === INSERT_POST || info === DEDUP);
  }
  if (rmid === Rmgr.Heap2) {
    if (info !== HEAP2_OP.PRUNE_ON_ACCESS || length < 2) return false;
    const flags = majorOf(of).setsMapInPassing ? log.getUint16(main, true) : log.getUint8(main + 1);
    const isKnown = (flags & ~0xfe) === 0 && (flags & PRUNE_FLAG.CLEANUP_LOCK) !== 0;
    return isKnown && length === (flags & PRUNE_FLAG.HAS_CONFLICT_HORIZON ? 6 : 2);
  }
  if (rmid !== Rmgr.Heap) return false;
  switch (info) {
    case HEAP_OP.INSERT:
      return length === 3 && (log.getUint8(main + 2) & ~INSERT_FLAGS) === 0;
    case HEAP_OP.DELETE:
      return length === 8 && hasOnly(log, main, DELETE_FLAGS);
    case HEAP_OP.LOCK:
      return length === 8 && hasOnly(log, main, 0);
    case HEAP_OP.UPDATE:
    case HEAP_OP.HOT_UPDATE:
      return length === 14 && hasOnly(log, main, UPDATE_FLAGS);
    default:
      return false;
  }
}

/** Whether a delete, lock or update has known infobits, and no flags but these. */
function hasOnly(log: DataView, main: number, flags: number): boolean {
  return (log.getUint8(main + 6) & ~INFOBITS_ALL) === 0 && (log.getUint8(main + 7) & ~flags) === 0;
}
