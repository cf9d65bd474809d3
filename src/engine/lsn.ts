/**
 * LSNs, the positions in the write-ahead log (WAL): their type, their text form, and how WAL, pages and
 * messages encode them.
 */
import { DbError } from '../base/errors.js';

/**
 * A byte position in the WAL. A branded JS number: exact up to 2^53, which is 8 PiB of WAL (104 days at 1
 * GB/s without a pause, centuries at ordinary rates), and several times faster than bigint in maps, keys and
 * comparisons. Positions above the limit are refused where they enter (the parse and read functions below),
 * never rounded.
 */
export type Lsn = number & { readonly __lsn: unique symbol };

/**
 * A position that a user or another system chose, such as a replication origin's: any 64 bits are valid. It
 * is a bigint only from 2^53 on, so each value has one form, and `<` and `===` compare exactly.
 */
export type ForeignLsn = Lsn | bigint;

export const INVALID_LSN = 0 as Lsn;
const TWO_32 = 0x1_0000_0000;
const MAX_HIGH = 0x1f_ffff; // 2^53 / 2^32 - 1

/** Brands a number as an Lsn. Throws WAL_BAD_LSN when it is not a safe non-negative integer. */
export function lsn(value: number): Lsn {
  if (!Number.isSafeInteger(value) || value < 0)
    throw new DbError('WAL_BAD_LSN', `not a WAL position: ${value}`);
  return value as Lsn;
}

/** `X/Y`, upper-case hex without leading zeros, as PostgreSQL prints it. */
export function formatLsn(value: ForeignLsn | number): string {
  if (typeof value === 'bigint')
    return `${(value >> 32n).toString(16)}/${(value & 0xffff_ffffn).toString(16)}`.toUpperCase();
  return `${Math.floor(value / TWO_32)
    .toString(16)
    .toUpperCase()}/${(value % TWO_32).toString(16).toUpperCase()}`;
}

/** Parses `X/Y`. Throws USAGE_BAD_LSN. */
export function parseLsn(text: string): Lsn {
  const match = /^([0-9a-f]{1,8})\/([0-9a-f]{1,8})$/i.exec(text.trim());
  const high = match ? parseInt(match[1]!, 16) : NaN;
  if (!match || high > MAX_HIGH) {
    throw new DbError('USAGE_BAD_LSN', `invalid WAL location: "${text}"`, {
      hint: 'Write it as X/Y in hexadecimal, e.g. 0/16E2408.',
    });
  }
  return (high * TWO_32 + parseInt(match[2]!, 16)) as Lsn;
}

/** Reads a plain little-endian u64 LSN (WAL structs, pg_control). */
export function readLsn(buf: Buffer, offset: number): Lsn {
  const high = buf.readUInt32LE(offset + 4);
  if (high > MAX_HIGH)
    throw new DbError('WAL_BAD_LSN', `WAL position beyond 2^53: high word 0x${high.toString(16)}`);
  return (high * TWO_32 + buf.readUInt32LE(offset)) as Lsn;
}

export function writeLsn(buf: Buffer, value: Lsn | number, offset: number): void {
  buf.writeUInt32LE(value % TWO_32, offset);
  buf.writeUInt32LE(Math.floor(value / TWO_32), offset + 4);
}

/** Reads a little-endian u64, whatever its value. */
export function readForeignLsn(buf: Buffer, offset: number): ForeignLsn {
  return buf.readUInt32LE(offset + 4) > MAX_HIGH ? buf.readBigUInt64LE(offset) : readLsn(buf, offset);
}

export function writeForeignLsn(buf: Buffer, value: ForeignLsn, offset: number): void {
  buf.writeBigUInt64LE(BigInt(value), offset);
}

/** Big-endian u64 (replication protocol, wire messages, RocksDB keys). */
export function readLsnBE(buf: Buffer, offset: number): Lsn {
  const high = buf.readUInt32BE(offset);
  if (high > MAX_HIGH)
    throw new DbError('WAL_BAD_LSN', `WAL position beyond 2^53: high word 0x${high.toString(16)}`);
  return (high * TWO_32 + buf.readUInt32BE(offset + 4)) as Lsn;
}

export function writeLsnBE(buf: Buffer, value: Lsn | number, offset: number): void {
  buf.writeUInt32BE(Math.floor(value / TWO_32), offset);
  buf.writeUInt32BE(value % TWO_32, offset + 4);
}

/** pd_lsn on a page: two u32, high word first (bufpage.h PageXLogRecPtr). */
export function readPageLsn(page: Buffer, offset = 0): Lsn {
  return (page.readUInt32LE(offset) * TWO_32 + page.readUInt32LE(offset + 4)) as Lsn;
}

export function writePageLsn(page: Buffer, value: Lsn | number, offset = 0): void {
  page.writeUInt32LE(Math.floor(value / TWO_32), offset);
  page.writeUInt32LE(value % TWO_32, offset + 4);
}

/** Rounds up to the next multiple of 8 (MAXALIGN). */
export function maxAlign(value: number): number {
  return Math.ceil(value / 8) * 8;
}
