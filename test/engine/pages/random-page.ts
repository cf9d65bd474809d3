/** Pages for tests that count bytes on disk. */
import { createCipheriv } from 'node:crypto';
import { BLCKSZ } from '../../../src/engine/page/constants.js';
import { pageInit } from '../../../src/engine/page/items.js';

export const HEADER_BYTES = 24;

/** A page that does not compress. */
export function pageOf(blkno: number): Buffer {
  const key = Buffer.alloc(16);
  key.writeUInt32BE(blkno);
  const page = Buffer.alloc(BLCKSZ);
  pageInit(page, 0);
  page.writeUInt16LE(HEADER_BYTES, 14); // pd_upper: the page has no hole
  createCipheriv('aes-128-ctr', key, key).update(page.subarray(HEADER_BYTES)).copy(page, HEADER_BYTES);
  return page;
}
