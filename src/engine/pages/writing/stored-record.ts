/**
 * Prepares a WAL record for being stored as a version of a page. It stays a valid record, but loses what redo
 * of that page never reads: each stored byte is written, merged and compressed several times.
 */
import { UNRECORDED_MAJOR } from '../../majors.js';
import { BKPBLOCK_HAS_DATA, BKPBLOCK_SAME_REL, RECORD_HEADER } from '../../wal/format.js';
import { Rmgr, type WalRecord } from '../../wal/types.js';
import { MAJOR_AT } from '../rows/record-major.js';
import type { BatchBytes } from '../versions/pending-versions.js';

export const PREV_AT = 8;
const CRC_AT = 20;
/** Id, flags, length of the data and block number; then the same with a relation. */
const SHORT_BLOCK_HEADER = 8;
const LONG_BLOCK_HEADER = 20;

/**
 * Sets xl_prev and xl_crc of the record at this position in the batch to zero. They have been checked, and are
 * the only bytes of a small record that do not compress.
 */
export function clearLinkAndChecksum({ memory: { words } }: BatchBytes, record: number): void {
  words.setUint32(record + PREV_AT, 0, true);
  words.setUint32(record + PREV_AT + 4, 0, true);
  words.setUint32(record + CRC_AT, 0, true);
}

/** Records of PostgreSQL 17 and 18, which are replayed alike, keep the 0 that earlier releases stored. */
export function markMajor(
  { memory: { words } }: BatchBytes,
  record: number,
  postgresMajor = UNRECORDED_MAJOR,
): void {
  words.setUint8(record + MAJOR_AT, postgresMajor > UNRECORDED_MAJOR ? postgresMajor : 0);
}

/** The length of the record at this position in the batch. */
export function recordLength(bytes: BatchBytes, record: number): number {
  return bytes.memory.words.getUint32(record, true);
}

/**
 * Whether each of the record's blocks can be replayed without the data of the others. The old page of an
 * UPDATE does not need the new row, and only one of the pages of a B-tree split needs the items that move.
 */
export function hasSeparateData({ rmid, blocks }: WalRecord): boolean {
  if (blocks.length < 2 || (rmid !== Rmgr.Heap && rmid !== Rmgr.Heap2 && rmid !== Rmgr.Btree)) return false;
  for (let i = 0; i < blocks.length; i++) if (blocks[i]!.hasImage) return false;
  return true;
}

/**
 * For a record with separate data at `record` in the batch, which has `count` blocks and `main` bytes of main
 * data: returns the position of one in which only the block at `index` has data.
 */
export function withDataOf(
  bytes: BatchBytes,
  record: number,
  count: number,
  main: number,
  index: number,
): number {
  let { words } = bytes.memory;
  let before = 0;
  let own = 0;
  let after = 0;
  for (let i = 0, header = record + RECORD_HEADER; i < count; i++, header = nextBlock(words, header)) {
    const length = words.getUint16(header + 2, true);
    if (i < index) before += length;
    else if (i === index) own = length;
    else after += length;
  }
  if (before + after === 0) return record;

  const total = words.getUint32(record, true);
  const headers = total - before - own - after - main;
  const trimmed = bytes.reserve(headers + own + main);
  const { memory } = bytes;
  ({ words } = memory);
  memory.copy(trimmed, memory, record, headers);
  memory.copy(trimmed + headers, memory, record + headers + before, own);
  memory.copy(trimmed + headers + own, memory, record + total - main, main);
  words.setUint32(trimmed, headers + own + main, true);
  for (let i = 0, header = trimmed + RECORD_HEADER; i < count; i++, header = nextBlock(words, header)) {
    if (i === index) continue;
    words.setUint8(header + 1, words.getUint8(header + 1) & ~BKPBLOCK_HAS_DATA);
    words.setUint16(header + 2, 0);
  }
  return trimmed;
}

function nextBlock(words: DataView, header: number): number {
  return header + (words.getUint8(header + 1) & BKPBLOCK_SAME_REL ? SHORT_BLOCK_HEADER : LONG_BLOCK_HEADER);
}
