/** The page of a sequence (sequence.c). */
import { BLCKSZ } from './constants.js';
import { pdSpecial } from './header.js';

const SEQ_MAGIC = 0x1717;

export function isSequencePage(page: Buffer): boolean {
  return pdSpecial(page) === BLCKSZ - 8 && page.readUInt32LE(BLCKSZ - 8) === SEQ_MAGIC;
}
