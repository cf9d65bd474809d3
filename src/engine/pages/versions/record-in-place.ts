/**
 * One object that stands for each stored record in turn, so that replay allocates nothing for a record. It
 * reads only records of the usual form: block references without images, and short main data. All others, including
 * damaged ones, are left to decodeRecord().
 *
 * Redo wants main data and block data as buffers of their exact lengths. Making a view costs more than redo of
 * a small record, so short ones are copied to a buffer that already has a view of each length.
 */
import type { Lsn } from '../../lsn.js';
import { EMPTY } from '../../wal/decode.js';
import {
  BKPBLOCK_FORK_MASK,
  BKPBLOCK_HAS_DATA,
  BKPBLOCK_HAS_IMAGE,
  BKPBLOCK_SAME_REL,
  BKPBLOCK_WILL_INIT,
  ID_DATA_SHORT,
  MAX_BLOCK_ID,
  RECORD_HEADER,
  u16,
  u32,
  u64,
} from '../../wal/format.js';
import { Memory } from '../../wal/memory.js';
import { ForkNumber, type BlockRef, type WalRecord } from '../../wal/types.js';
import { storedMajorAt } from '../rows/record-major.js';

/** Enough for any record of a heap or a B-tree. */
const BLOCKS_MAX = 5;
/** Id, flags, length of the data and block number. The relation may lie before the block number. */
const BLOCK_HEADER = 8;
const RELATION = 12;
/** Longer block data gets a view. */
const COPIED_DATA_MAX = 128;
const SHORT_MAIN_MAX = 255;

/** A buffer, and views of its first bytes. */
class Scratch {
  readonly memory: Memory;
  private readonly views: (Buffer | null)[];

  constructor(size: number) {
    this.memory = new Memory(Buffer.alloc(size));
    this.views = Array.from({ length: size + 1 }, () => null);
  }

  first(length: number): Buffer {
    return (this.views[length] ??= this.memory.bytes.subarray(0, length));
  }
}

/** The stored value that holds the record. Its Memory is made when it is first needed. */
class Row {
  bytes: Buffer = EMPTY;
  private made: Memory | null = null;

  get memory(): Memory {
    return this.made?.bytes === this.bytes ? this.made : (this.made = new Memory(this.bytes));
  }
}

class BlockInPlace implements BlockRef {
  id = 0;
  fork = 0;
  willInit = false;
  spcOid = 0;
  dbOid = 0;
  relNumber = 0;
  blkno = 0;
  readonly hasImage = false;
  readonly applyImage = false;
  readonly imageInfo = 0;
  readonly holeOffset = 0;
  readonly holeLength = 0;
  readonly image = null;
  dataAt = 0;
  dataLength = 0;
  dataView: Buffer | null = null;
  private readonly scratch = new Scratch(COPIED_DATA_MAX);

  constructor(private readonly row: Row) {}

  get data(): Buffer {
    return (this.dataView ??= this.loadData());
  }

  private loadData(): Buffer {
    const { row, scratch, dataAt, dataLength } = this;
    if (dataLength > COPIED_DATA_MAX) return row.bytes.subarray(dataAt, dataAt + dataLength);
    scratch.memory.copy(0, row.memory, dataAt, dataLength);
    return scratch.first(dataLength);
  }
}

/** It, its blocks and their buffers are valid until the next read(). */
export class RecordInPlace implements WalRecord {
  endLsn = 0 as Lsn;
  xid = 0;
  info = 0;
  rmid = 0;
  postgresMajor: number | undefined;
  readonly origin = 0;
  readonly toplevelXid = 0;
  mainData: Buffer = EMPTY;
  private begin = 0;
  private readonly row = new Row();
  private readonly main = new Scratch(SHORT_MAIN_MAX);
  private readonly all = Array.from({ length: BLOCKS_MAX }, () => new BlockInPlace(this.row));
  /** The beginnings of `all`, by their length. */
  private readonly lists = Array.from({ length: BLOCKS_MAX + 1 }, (_, count) => this.all.slice(0, count));
  blocks: readonly BlockRef[] = this.lists[0]!;

  /** A version does not store where its record began. */
  get startLsn(): Lsn {
    return this.endLsn;
  }

  get prevLsn(): Lsn {
    return u64(this.row.bytes, this.begin + 8) as Lsn;
  }

  get raw(): Buffer {
    const { row, begin } = this;
    return row.bytes.subarray(begin, begin + u32(row.bytes, begin));
  }

  /** Reads the record from `begin` to `end` of `bytes`. Returns false if it must be decoded instead. */
  read(bytes: Buffer, begin: number, end: number, endLsn: Lsn): boolean {
    if (end - begin < RECORD_HEADER || u32(bytes, begin) !== end - begin) return false;
    const { all } = this;
    let at = begin + RECORD_HEADER;
    let payload = 0;
    let count = 0;
    while (end - at > payload && bytes[at] !== ID_DATA_SHORT) {
      if (count === BLOCKS_MAX) return false;
      const block = all[count]!;
      at = readBlockHeader(bytes, at, end, block, count === 0 ? null : all[count - 1]!);
      if (at < 0) return false;
      payload += block.dataLength;
      count++;
    }
    let mainLength = 0;
    if (end - at > payload) {
      if (end - at < 2) return false;
      mainLength = bytes[at + 1]!;
      at += 2;
    }
    if (end - at !== payload + mainLength) return false;

    for (let i = 0; i < count; i++) {
      all[i]!.dataAt = at;
      at += all[i]!.dataLength;
    }
    const mainData = this.main.first(mainLength);
    for (let i = 0; i < mainLength; i++) mainData[i] = bytes[at + i]!;
    this.mainData = mainData;
    this.blocks = this.lists[count]!;
    this.row.bytes = bytes;
    this.begin = begin;
    this.endLsn = endLsn;
    this.xid = u32(bytes, begin + 4);
    this.info = bytes[begin + 16]!;
    this.rmid = bytes[begin + 17]!;
    this.postgresMajor = storedMajorAt(bytes, begin);
    return true;
  }
}

/** Returns the position after the header at `at`; -1 if it is not that of a valid block without an image. */
function readBlockHeader(
  bytes: Buffer,
  at: number,
  end: number,
  block: BlockInPlace,
  previous: BlockInPlace | null,
): number {
  if (end - at < BLOCK_HEADER) return -1;
  const id = bytes[at]!;
  const flags = bytes[at + 1]!;
  const dataLength = u16(bytes, at + 2);
  const fork = flags & BKPBLOCK_FORK_MASK;
  if (id > MAX_BLOCK_ID || (previous !== null && id <= previous.id) || fork > ForkNumber.init) return -1;
  if ((flags & (BKPBLOCK_HAS_IMAGE | BKPBLOCK_HAS_DATA)) !== (dataLength > 0 ? BKPBLOCK_HAS_DATA : 0))
    return -1;
  if ((flags & BKPBLOCK_SAME_REL) === 0) {
    if (end - at < BLOCK_HEADER + RELATION) return -1;
    block.spcOid = u32(bytes, at + 4);
    block.dbOid = u32(bytes, at + 8);
    block.relNumber = u32(bytes, at + 12);
    at += RELATION;
  } else {
    if (previous === null) return -1;
    block.spcOid = previous.spcOid;
    block.dbOid = previous.dbOid;
    block.relNumber = previous.relNumber;
  }
  block.id = id;
  block.fork = fork;
  block.willInit = (flags & BKPBLOCK_WILL_INIT) !== 0;
  block.blkno = u32(bytes, at + 4);
  block.dataLength = dataLength;
  block.dataView = null;
  return at + BLOCK_HEADER;
}
