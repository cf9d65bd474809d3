/**
 * The stamps and checksums of a file's blocks, in the format of preload/cache/stamps.h. The daemon uses them only
 * while no process can write the file. docs/architecture/stamps.md explains them.
 */
import fs from 'node:fs';
import { BLCKSZ, RELSEG_SIZE } from '../../engine/page/constants.js';
import { crc32c } from '../../engine/wal/crc32c.js';

const STAMP_BYTES = 16;
const CHECKSUM_AT = 8;
const STATE_AT = 12;
const BUSY = 1;
const QUARTER = BLCKSZ / 4;

/** In the place of an LSN: the page is storage's. */
export const STAMP_FETCHED = 1;
/** The length of a new map with stamps. The library extends it for later blocks. */
export const STAMPED_MAP_BYTES = stampAt(4096);

/** The length of a map that has this many stamps, and no fixups. */
export function mapBytesFor(stamps: number): number {
  return stampAt(stamps) <= STAMPED_MAP_BYTES ? STAMPED_MAP_BYTES : stampAt(RELSEG_SIZE);
}

/** The offset of a block's stamp in its map. */
export function stampAt(block: number): number {
  return RELSEG_SIZE + block * STAMP_BYTES;
}

/** Reads the first stamps of a map. The function returns Infinity for one that is missing or busy. */
export function readStamps(mapFd: number, nblocks: number): (block: number) => number {
  const view = new DataView(new ArrayBuffer(nblocks * STAMP_BYTES));
  fs.readSync(mapFd, view, 0, view.byteLength, stampAt(0));
  return (block) => {
    const at = block * STAMP_BYTES;
    const lsn = view.getUint32(at + 4, true) * 2 ** 32 + view.getUint32(at, true);
    return lsn === 0 || view.getUint8(at + STATE_AT) & BUSY ? Infinity : lsn;
  };
}

export function writeStamp(mapFd: number, block: number, page: Buffer, lsn: number): void {
  const stamp = Buffer.alloc(STAMP_BYTES);
  stamp.writeBigUInt64LE(BigInt(lsn));
  stamp.writeUInt32LE(checksumOf(page, block, stamp), CHECKSUM_AT);
  fs.writeSync(mapFd, stamp, 0, STAMP_BYTES, stampAt(block));
}

/** Reads a block of a file. Returns null if it is damaged. */
export function readVerified(dataFd: number, mapFd: number, block: number): Buffer | null {
  const [page, stamp] = [Buffer.alloc(BLCKSZ), Buffer.alloc(STAMP_BYTES)];
  fs.readSync(dataFd, page, 0, BLCKSZ, block * BLCKSZ);
  fs.readSync(mapFd, stamp, 0, STAMP_BYTES, stampAt(block));
  return stamp.readUInt32LE(CHECKSUM_AT) === checksumOf(page, block, stamp) ? page : null;
}

function checksumOf(page: Buffer, block: number, stamp: Buffer): number {
  const summary = Buffer.alloc(32);
  for (let i = 0; i < 4; i++)
    summary.writeUInt32LE(crc32c(page.subarray(i * QUARTER, (i + 1) * QUARTER)), 4 * i);
  stamp.copy(summary, 16, 0, CHECKSUM_AT);
  summary.writeUInt32LE(block, 24);
  return crc32c(summary);
}
