/**
 * Restores full-page images (xlogreader.c RestoreBlockImage), with decoders for the three kinds of
 * wal_compression: LZ4, pglz and zstd.
 */
import { zstdDecompressSync } from 'node:zlib';
import { DbError, errorMessage } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../lsn.js';
import { BLCKSZ } from '../page/constants.js';
import { BKPIMAGE_COMPRESSED, BKPIMAGE_LZ4, BKPIMAGE_PGLZ } from './format.js';
import type { BlockRef } from './types.js';

/**
 * Decodes one raw LZ4 block (LZ4_compress_default, no frame) into `target` completely. Returns null, or a
 * description of the error. It is implemented here because the decoders on npm do not check their bounds.
 *
 * Sequences of: token (literal count high nibble, match length - 4 low nibble; 15 = more bytes follow, each
 * added, until one below 255), literals, match offset u16 LE, more match length. The last sequence ends after
 * its literals.
 */
export function lz4Decompress(source: Uint8Array, target: Uint8Array): string | null {
  const sourceEnd = source.length;
  const targetEnd = target.length;
  let at = 0;
  let out = 0;
  while (at < sourceEnd) {
    const token = source[at++]!;
    let literals = token >>> 4;
    if (literals === 15) {
      let more = 255;
      while (more === 255) {
        if (at >= sourceEnd) return 'input ends inside a literal count';
        more = source[at++]!;
        literals += more;
      }
    }
    if (at + literals > sourceEnd) return 'input ends inside literals';
    if (out + literals > targetEnd) return 'literals beyond the output';
    target.set(source.subarray(at, at + literals), out);
    at += literals;
    out += literals;
    if (at === sourceEnd) break;

    if (at + 2 > sourceEnd) return 'input ends inside a match offset';
    const offset = source[at]! | (source[at + 1]! << 8);
    at += 2;
    let length = (token & 15) + 4;
    if (length === 19) {
      let more = 255;
      while (more === 255) {
        if (at >= sourceEnd) return 'input ends inside a match length';
        more = source[at++]!;
        length += more;
      }
    }
    if (offset === 0 || offset > out) return `match by ${offset} at output offset ${out}`;
    if (out + length > targetEnd) return 'match beyond the output';
    out = copyWithin(target, out, offset, length);
  }
  return out === targetEnd ? null : `output has ${out} bytes, expected ${targetEnd}`;
}

/**
 * Decodes PostgreSQL's own LZ format (pg_lzcompress.c), without the varlena header, into `target` completely.
 * Returns null, or a description of the error.
 *
 * A control byte announces eight items, lowest bit first. Bit 0: one literal byte. Bit 1: a back reference
 *   byte 0: offset bits 8..11 in its high nibble, length - 3 in its low nibble
 *   byte 1: offset bits 0..7 (offset 1..4095, counted back from the output position)
 *   byte 2: only when the low nibble is 15: added to the length (3..273)
 */
export function pglzDecompress(source: Uint8Array, target: Uint8Array): string | null {
  const sourceEnd = source.length;
  const targetEnd = target.length;
  let at = 0;
  let out = 0;
  while (at < sourceEnd && out < targetEnd) {
    let control = source[at++]!;
    for (let bit = 0; bit < 8 && at < sourceEnd && out < targetEnd; bit++, control >>>= 1) {
      if ((control & 1) === 0) {
        target[out++] = source[at++]!;
        continue;
      }
      if (at + 2 > sourceEnd) return 'input ends inside a back reference';
      const first = source[at]!;
      let length = (first & 0x0f) + 3;
      const offset = ((first & 0xf0) << 4) | source[at + 1]!;
      at += 2;
      if (length === 18) {
        if (at >= sourceEnd) return 'input ends inside a back reference';
        length += source[at++]!;
      }
      if (offset === 0 || offset > out) return `back reference by ${offset} at output offset ${out}`;
      // The last reference may announce more than fits; PostgreSQL's decoder clamps it too.
      out = copyWithin(target, out, offset, Math.min(length, targetEnd - out));
    }
  }
  if (out !== targetEnd) return `output has ${out} bytes, expected ${targetEnd}`;
  if (at !== sourceEnd) return `${sourceEnd - at} input bytes left over`;
  return null;
}

/**
 * LZ copy: `length` bytes from `offset` back, where an overlapping source repeats what was just written.
 * Returns the new end.
 */
export function copyWithin(target: Uint8Array, out: number, offset: number, length: number): number {
  const end = out + length;
  if (offset >= length) {
    target.copyWithin(out, out - offset, out - offset + length);
  } else {
    for (let at = out; at < end; at++) target[at] = target[at - offset]!;
  }
  return end;
}

/** Decodes a Zstandard frame into `target` completely. Returns null, or a description of the error. */
export function zstdDecompress(source: Uint8Array, target: Uint8Array): string | null {
  try {
    const page = zstdDecompressSync(source, { maxOutputLength: target.length });
    target.set(page);
    return page.length === target.length
      ? null
      : `output has ${page.length} bytes, expected ${target.length}`;
  } catch (err) {
    return errorMessage(err);
  }
}

/**
 * Decompresses `block`'s image and puts the hole's zeros back. Returns the 8192-byte page, written into
 * `into` when given (8192 bytes; every byte is overwritten). `lsnForErrors` is the record's start. Throws
 * WAL_NO_IMAGE, or WAL_BAD_IMAGE when the bytes do not form a page.
 */
export function restoreImage(block: BlockRef, lsnForErrors: Lsn, into?: Buffer): Buffer {
  const { image, holeOffset, holeLength } = block;
  if (image === null) {
    throw new DbError(
      'WAL_NO_IMAGE',
      `block reference ${block.id} of the WAL record at ${formatLsn(lsnForErrors)} has no page image`,
      { reaction: 'bug' },
    );
  }
  const page = into ?? Buffer.allocUnsafe(BLCKSZ);
  const size = BLCKSZ - holeLength;
  if (page.length !== BLCKSZ || holeOffset > size)
    throw badImage(block, lsnForErrors, `hole ${holeOffset}+${holeLength} in a page of ${page.length} bytes`);
  const method = block.imageInfo & BKPIMAGE_COMPRESSED;
  if (method === 0) {
    if (image.length !== size) throw badImage(block, lsnForErrors, `${image.length} bytes, expected ${size}`);
    image.copy(page, 0, 0, holeOffset);
    image.copy(page, holeOffset + holeLength, holeOffset, size);
  } else {
    // Decompressed in place, then what follows the hole moves up: no second buffer.
    const fault = decompress(image, page.subarray(0, size), method);
    if (fault !== null) throw badImage(block, lsnForErrors, fault);
    if (holeLength > 0) page.copyWithin(holeOffset + holeLength, holeOffset, size);
  }
  page.fill(0, holeOffset, holeOffset + holeLength);
  return page;
}

function decompress(image: Buffer, target: Buffer, method: number): string | null {
  if (method === BKPIMAGE_PGLZ) return pglzDecompress(image, target);
  if (method === BKPIMAGE_LZ4) return lz4Decompress(image, target);
  return zstdDecompress(image, target);
}

function badImage(block: BlockRef, start: Lsn, what: string): DbError {
  return new DbError(
    'WAL_BAD_IMAGE',
    `page image of block reference ${block.id} in the WAL record at ${formatLsn(start)} cannot be restored: ${what}`,
    { details: { lsn: start } },
  );
}
