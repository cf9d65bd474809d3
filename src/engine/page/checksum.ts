/**
 * PostgreSQL's checksum of a data page (pd_checksum). The page counts as 64 rows of 32 words; each column is
 * hashed by itself with a variant of FNV-1a,
 *
 *     h = (h ^ word) * 16777619  ^  (h ^ word) >> 17
 *
 * from a start value of its own, followed by two words of zero. The columns' hashes are combined by XOR,
 * together with the block's number, and reduced to 1..65535. The field itself counts as zero.
 */
import { BLCKSZ } from './constants.js';

const PRIME = 16777619;
const COLUMNS = 32;
const WORDS = BLCKSZ / 4;
const CHECKSUM_AT = 8;
const UPPER_AT = 14;

/** The start value of each column's hash: part of the format. */
const BEGIN = Int32Array.of(
  0x5b1f36e9, 0xb8525960, 0x02ab50aa, 0x1de66d2a, 0x79ff467a, 0x9bb9f8a3, 0x217e7cd2, 0x83e13d2c,
  0xf8d4474f, 0xe39eb970, 0x42c6ae16, 0x993216fa, 0x7b093b5d, 0x98daff3c, 0xf718902a, 0x0b1c9cdb,
  0xe58f764b, 0x187636bc, 0x5d7b3bb1, 0xe73de7de, 0x92bec979, 0xcca6c0b2, 0x304a0979, 0x85aa43d4,
  0x783125bb, 0x6ca8eaa2, 0xe407eac6, 0x4b5cfc3e, 0x9fbf8c76, 0x15ca20be, 0xf2ca9fd3, 0x959bd756,
); // prettier-ignore

/** All supported machines are little-endian. */
const words = new Int32Array(WORDS);
const bytes = Buffer.from(words.buffer);

/** Computes pd_checksum of `page` (8192 bytes) as block `blkno` of its fork. */
export function pageChecksum(page: Buffer, blkno: number): number {
  page.copy(bytes);
  bytes.writeUInt16LE(0, CHECKSUM_AT);
  let sum = blkno;
  // Four columns at a time, so that the processor can overlap the multiplications.
  for (let column = 0; column < COLUMNS; column += 4) {
    let a = BEGIN[column]!;
    let b = BEGIN[column + 1]!;
    let c = BEGIN[column + 2]!;
    let d = BEGIN[column + 3]!;
    for (let at = column; at < WORDS; at += COLUMNS) {
      a = mix(a ^ words[at]!);
      b = mix(b ^ words[at + 1]!);
      c = mix(c ^ words[at + 2]!);
      d = mix(d ^ words[at + 3]!);
    }
    sum ^= mix(mix(a)) ^ mix(mix(b)) ^ mix(mix(c)) ^ mix(mix(d));
  }
  return ((sum >>> 0) % 65535) + 1;
}

function mix(value: number): number {
  return Math.imul(value, PRIME) ^ (value >>> 17);
}

/** Writes the checksum that the page is to have as block `blkno`. A page that was never used has none. */
export function setChecksum(page: Buffer, blkno: number): void {
  if (page.readUInt16LE(UPPER_AT) !== 0) page.writeUInt16LE(pageChecksum(page, blkno), CHECKSUM_AT);
}

/**
 * Returns the stored and the computed checksum when they differ. Null: the page is intact, or was never used
 * and has no checksum.
 */
export function wrongChecksum(page: Buffer, blkno: number): { found: number; expected: number } | null {
  if (page.readUInt16LE(UPPER_AT) === 0) return null;
  const found = page.readUInt16LE(CHECKSUM_AT);
  const expected = pageChecksum(page, blkno);
  return found === expected ? null : { found, expected };
}
