/**
 * Little-endian numbers and short copies for the redo of frequent records. They throw a RangeError where
 * Buffer's methods do, without the cost of calling a method of a typed array.
 */

/** Up to this length a loop is faster than Buffer.copy(). */
const SHORT_COPY = 48;

export function readU16(bytes: Buffer, at: number): number {
  if (at < 0 || at + 2 > bytes.length) throw outside(bytes, at, 2);
  return bytes[at]! | (bytes[at + 1]! << 8);
}

export function readU32(bytes: Buffer, at: number): number {
  if (at < 0 || at + 4 > bytes.length) throw outside(bytes, at, 4);
  return (bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24)) >>> 0;
}

export function writeU16(bytes: Buffer, value: number, at: number): void {
  if (at < 0 || at + 2 > bytes.length) throw outside(bytes, at, 2);
  if (value < 0 || value > 0xffff) throw new RangeError(`${value} does not fit 16 bits`);
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
}

export function writeU32(bytes: Buffer, value: number, at: number): void {
  if (at < 0 || at + 4 > bytes.length) throw outside(bytes, at, 4);
  if (value < 0 || value > 0xffff_ffff) throw new RangeError(`${value} does not fit 32 bits`);
  bytes[at] = value;
  bytes[at + 1] = value >>> 8;
  bytes[at + 2] = value >>> 16;
  bytes[at + 3] = value >>> 24;
}

/** As from.copy(to, at, begin, end), for ranges that do not overlap. */
export function copyBytes(from: Buffer, to: Buffer, at: number, begin: number, end: number): number {
  const length = end - begin;
  const isInside = at >= 0 && begin >= 0 && end <= from.length && at + length <= to.length;
  if (length < 0 || !isInside) return from.copy(to, at, begin, end);
  if (length <= SHORT_COPY) for (let i = 0; i < length; i++) to[at + i] = from[begin + i]!;
  else if (from === to) to.copyWithin(at, begin, end);
  else if (length === from.length) to.set(from, at);
  else from.copy(to, at, begin, end);
  return length;
}

function outside(bytes: Buffer, at: number, size: number): RangeError {
  return new RangeError(`${size} bytes at offset ${at} are outside of ${bytes.length} bytes`);
}
