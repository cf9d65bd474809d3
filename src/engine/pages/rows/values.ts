/**
 * Values of page versions, by the kind in their key. Little-endian, as PostgreSQL writes.
 *
 *   coalesced, image  8192 bytes as they are; or holeOffset u16, holeLength u16 and the page without
 *                     its hole, which is all zeros; or empty for a page of zeros
 *   zero              empty: the page is zeros from here
 *   init, delta       the WAL record, without images that only serve wal_consistency_checking. It may lack
 *                     its checksum, its link and the data of other blocks (writing/stored-record.ts)
 *   vmClear           n times: heap block u32, bits u8
 *   vmTruncate        heap blocks u32: bits of those at and beyond it are cleared
 *   slruDelta         n times: length u32, bytes for applySlruDelta()
 *   run               see the runs below
 */
import { DbError } from '../../../base/errors.js';
import { copyBytes, readU16, readU32, writeU16, writeU32 } from '../../page/bytes.js';
import { formatLsn, lsn, type Lsn } from '../../lsn.js';
import { BLCKSZ } from '../../page/constants.js';
import { vmClearFrom } from '../../page/vm.js';
import { applyVmClear } from '../../redo/index.js';
import { XLR_CHECK_CONSISTENCY } from '../../wal/format.js';
import type { WalRecord } from '../../wal/types.js';
import { encodeRecord } from '../../wal/writer.js';
import { FIRST_DELTA_KIND, Kind, versionKind, versionLsn } from './keys.js';

export const EMPTY_VALUE = Buffer.alloc(0);
export const ZERO_PAGE: Readonly<Buffer> = Buffer.alloc(BLCKSZ);

const PD_LOWER = 12;
const PD_UPPER = 14;
const PAGE_HEADER = 24;
const HOLE_HEADER = 4;
/** Below this, leaving the hole out costs more than it saves. */
const MIN_HOLE = 64;

export function isZeroPage(page: Readonly<Buffer>): boolean {
  return page.equals(ZERO_PAGE);
}

/** The stored form of a page: `page` itself, or else in `into` (BLCKSZ bytes) if that is given. */
export function encodeImage(page: Readonly<Buffer>, into?: Buffer): Buffer {
  if (isZeroPage(page)) return EMPTY_VALUE;
  const lower = readU16(page, PD_LOWER);
  const upper = readU16(page, PD_UPPER);
  const hole = upper - lower;
  if (lower < PAGE_HEADER || upper > BLCKSZ || hole < MIN_HOLE) return page as Buffer;
  // Redo may leave old bytes between lower and upper; an image must preserve them.
  if (page.compare(ZERO_PAGE as Buffer, 0, hole, lower, upper) !== 0) return page as Buffer;
  const length = HOLE_HEADER + BLCKSZ - hole;
  const value = into ? into.subarray(0, length) : Buffer.allocUnsafe(length);
  writeU16(value, lower, 0);
  writeU16(value, hole, 2);
  page.copy(value, HOLE_HEADER, 0, lower);
  page.copy(value, HOLE_HEADER + lower, upper);
  return value;
}

/** Writes the image over `page` (8192 bytes). Throws PAGE_BAD_VALUE. */
export function decodeImage(value: Buffer, page: Buffer): void {
  if (value.length === 0) {
    page.fill(0);
    return;
  }
  if (value.length === BLCKSZ) {
    value.copy(page);
    return;
  }
  const lower = value.length < HOLE_HEADER ? 0 : readU16(value, 0);
  const hole = value.length < HOLE_HEADER ? 0 : readU16(value, 2);
  if (value.length !== HOLE_HEADER + BLCKSZ - hole || lower + hole > BLCKSZ)
    throw new DbError(
      'PAGE_BAD_VALUE',
      `a stored page image has an impossible length of ${value.length} bytes`,
    );
  value.copy(page, 0, HOLE_HEADER, HOLE_HEADER + lower);
  page.fill(0, lower, lower + hole);
  value.copy(page, lower + hole, HOLE_HEADER + lower);
}

/** A slruDelta value. */
export function encodeParts(parts: readonly Buffer[]): Buffer {
  const value = Buffer.allocUnsafe(parts.reduce((bytes, part) => bytes + 4 + part.length, 0));
  let at = 0;
  for (const part of parts) {
    writeU32(value, part.length, at);
    at += 4 + copyBytes(part, value, at + 4, 0, part.length);
  }
  return value;
}

export function eachPart(value: Buffer, use: (part: Buffer) => void): void {
  for (let at = 0; at < value.length;) {
    const end = at + 4 + readU32(value, at);
    use(value.subarray(at + 4, end));
    at = end;
  }
}

/** Appends one heap block to a vmClear value. */
export function appendVmClear(value: Buffer | undefined, heapBlk: number, bits: number): Buffer {
  const entry = Buffer.allocUnsafe(5);
  writeU32(entry, heapBlk, 0);
  entry[4] = bits;
  return value ? Buffer.concat([value, entry]) : entry;
}

function eachVmClear(value: Buffer, use: (heapBlk: number, bits: number) => void): void {
  for (let at = 0; at < value.length; at += 5) use(readU32(value, at), value[at + 4]!);
}

/**
 * Applies a change of a visibility map page that has no block reference: a value of kind vmClear or
 * vmTruncate.
 */
export function applyMapChange(page: Buffer, kind: number, value: Buffer): void {
  if (kind === Kind.vmClear) eachVmClear(value, (heapBlk, bits) => applyVmClear(page, heapBlk, bits));
  else vmClearFrom(page, readU32(value, 0));
}

/** Whether the record carries images that redo does not use (wal_consistency_checking). */
export function hasCheckImages(rec: WalRecord): boolean {
  const { blocks } = rec;
  for (let i = 0; i < blocks.length; i++) if (blocks[i]!.hasImage && !blocks[i]!.applyImage) return true;
  return false;
}

/** The record without images that redo does not use. */
export function withoutCheckImages(rec: WalRecord): Buffer {
  return encodeRecord({
    ...rec,
    mainData: rec.mainData,
    info: rec.info & ~XLR_CHECK_CONSISTENCY,
    blocks: rec.blocks.map((block) =>
      block.applyImage ? block : { ...block, data: block.data, image: null },
    ),
  });
}

// A delta run holds the deltas of one page from one ingest batch, stored as one value under the LSN of the
// oldest. A page that a thousand records of a batch change then costs a few rows instead of a thousand.
// Little-endian:
//
//   count u16
//   count times, oldest first: LSN u32 counted from the key's, kind u8, length u16
//   the values one after another, each as it would be stored alone
//
// Invariants that all readers of versions rely on:
//   - From a run's first LSN to its last there is no other version of the page, except that an image may lie
//     at the last. So a scan backwards from some LSN finds the run that begins at or before it, and has to
//     skip the deltas beyond that LSN.
//   - No run spans a change of its fork (creation, drop, truncation): a change that hides its first delta
//     hides all of them.
//   - The changes of one record are never divided between two runs.

const HEAD = 2;
const ENTRY = 7;
const KIND_AT = 4;
const LENGTH_AT = 5;
/** A delta run is read in full to get any of its deltas, so it should cost no more than an image. */
export const RUN_BYTES_MAX = 8192;
export const RUN_DELTAS_MAX = 128;
/** Longer values gain little from being part of a run. */
const VALUE_MAX = 2048;
const SPAN_MAX = 0xffff_ffff;

/** Whether a delta of this kind, with a value of this length, may be part of a run at all. */
export function fitsRun(kind: number, length: number): boolean {
  return kind >= FIRST_DELTA_KIND && kind !== Kind.run && length <= VALUE_MAX;
}

/** Whether one value can hold deltas from `oldest` to `newest`. */
export function fitsSpan(oldest: Lsn, newest: Lsn): boolean {
  return newest - oldest <= SPAN_MAX;
}

/** Bytes of a run before the values of its deltas. */
export function runHeadLength(count: number): number {
  return HEAD + ENTRY * count;
}

/** Writes the head of a run that begins at offset `run`. */
export function writeRunHead(words: DataView, run: number, count: number): void {
  words.setUint16(run, count, true);
}

/**
 * Writes the entry of delta `i`, counted from the oldest, `sinceFirst` bytes of WAL after it. Its value is
 * the caller's to write.
 */
export function writeRunEntry(
  words: DataView,
  run: number,
  i: number,
  sinceFirst: number,
  kind: number,
  length: number,
): void {
  const at = run + HEAD + ENTRY * i;
  words.setUint32(at, sinceFirst, true);
  words.setUint8(at + KIND_AT, kind);
  words.setUint16(at + LENGTH_AT, length, true);
}

/** Number of deltas in the run. Throws PAGE_BAD_VALUE. */
export function runLength(key: Buffer, value: Buffer): number {
  const count = value.length < HEAD ? 0 : readU16(value, 0);
  if (count === 0 || value.length < HEAD + ENTRY * count)
    throw badRun(key, `${value.length} bytes are too few for its ${count} deltas`);
  return count;
}

/** LSN of the newest delta in the run. */
export function runEnd(key: Buffer, value: Buffer): Lsn {
  return deltaLsn(versionLsn(key), value, runLength(key, value) - 1);
}

/** LSN of the newest delta at or before `upTo`, which the run's own LSN must be, too. */
function newestInRun(key: Buffer, value: Buffer, upTo: Lsn): Lsn {
  const first = versionLsn(key);
  let i = runLength(key, value) - 1;
  while (i > 0 && deltaLsn(first, value, i) > upTo) i--;
  return deltaLsn(first, value, i);
}

/**
 * Calls `use` for the deltas after `after` and not after `upTo`, oldest first, with the range of each in `value`.
 * Returns their number. Throws PAGE_BAD_VALUE.
 */
export function eachInRun(
  key: Buffer,
  value: Buffer,
  after: Lsn,
  upTo: Lsn,
  use: (at: Lsn, kind: number, begin: number, end: number) => void,
): number {
  const count = runLength(key, value);
  const first = versionLsn(key);
  let used = 0;
  let start = HEAD + ENTRY * count;
  for (let i = 0; i < count; i++) {
    const end = start + readU16(value, HEAD + ENTRY * i + LENGTH_AT);
    const at = deltaLsn(first, value, i);
    if (at > upTo) return used;
    if (end > value.length) throw badRun(key, `its delta at ${formatLsn(at)} is cut off`);
    if (at > after) {
      use(at, value[HEAD + ENTRY * i + KIND_AT]!, start, end);
      used++;
    }
    start = end;
  }
  return used;
}

/**
 * The part of the run beyond `at` as a run of its own, which begins at `first`; null if there is none. Throws
 * PAGE_BAD_VALUE.
 */
export function restOfRun(key: Buffer, value: Buffer, at: Lsn): { first: Lsn; value: Buffer } | null {
  const deltas: { at: Lsn; kind: number; value: Buffer }[] = [];
  eachInRun(key, value, at, runEnd(key, value), (deltaAt, kind, begin, end) => {
    deltas.push({ at: deltaAt, kind, value: value.subarray(begin, end) });
  });
  const [oldest] = deltas;
  if (!oldest) return null;
  const head = Buffer.allocUnsafe(runHeadLength(deltas.length));
  const words = new DataView(head.buffer, head.byteOffset, head.length);
  writeRunHead(words, 0, deltas.length);
  deltas.forEach((delta, i) =>
    writeRunEntry(words, 0, i, delta.at - oldest.at, delta.kind, delta.value.length),
  );
  return { first: oldest.at, value: Buffer.concat([head, ...deltas.map((delta) => delta.value)]) };
}

/** LSN of the newest version at or before `upTo` in a row that begins there or before. */
export function newestInRow(key: Buffer, value: Buffer, upTo: Lsn): Lsn {
  return versionKind(key) === Kind.run ? newestInRun(key, value, upTo) : versionLsn(key);
}

function deltaLsn(first: Lsn, value: Buffer, i: number): Lsn {
  return lsn(first + readU32(value, HEAD + ENTRY * i));
}

function badRun(key: Buffer, what: string): DbError {
  return new DbError(
    'PAGE_BAD_VALUE',
    `the stored delta run at ${formatLsn(versionLsn(key))} is damaged: ${what}`,
  );
}
