/** Tells from its special space what an initialized page of a main fork belongs to. An extension's index may be mistaken. */
import { BLCKSZ } from './constants.js';
import { pdSpecial } from './header.js';
import { isSequencePage } from './sequence.js';

export type PageKind =
  | 'heap'
  | 'btree'
  | 'hash'
  | 'gist'
  | 'spgist'
  | 'brin'
  | 'gin'
  | 'sequence'
  | 'unknown';

export function kindOfPage(page: Buffer): PageKind {
  const special = pdSpecial(page);
  const mark = page.readUInt16LE(BLCKSZ - 2);
  if (special === BLCKSZ) return 'heap';
  if (special === BLCKSZ - 16) return mark === 0xff80 ? 'hash' : mark === 0xff81 ? 'gist' : 'btree';
  if (special !== BLCKSZ - 8) return 'unknown';
  if (mark === 0xff82) return 'spgist';
  if (mark >= 0xf091 && mark <= 0xf093) return 'brin';
  return isSequencePage(page) ? 'sequence' : 'gin';
}
