/**
 * Geometry of the four logged SLRUs. SLRU pages have no header, LSN or checksum; 32 of them make a segment
 * file.
 *   xact                2 bits a transaction: 0 in progress, 1 committed, 2 aborted (access/transam/clog.c)
 *   multixact_offsets   u32 a multixact (u64 since PostgreSQL 19): where its members start (multixact.c)
 *   multixact_members   groups of 20 bytes: 4 status bytes, 4 xids; 409 groups, 12 bytes unused
 *   commit_ts           10 bytes a transaction: time i64, origin u16 (commit_ts.c)
 */
import { majorOf, type OfMajorVersion } from '../majors.js';
import { BLCKSZ } from './constants.js';

export type SlruName = 'xact' | 'multixact_offsets' | 'multixact_members' | 'commit_ts';

export const SLRU_PAGES_PER_SEGMENT = 32;
export const XACTS_PER_PAGE = BLCKSZ * 4;
export const COMMIT_TS_PER_PAGE = 819;
export const MEMBERS_PER_PAGE = 1636;
/** Storage numbers pages in 32 bits, which is room for 7 trillion members. */
export const MEMBERS_MAX = MEMBERS_PER_PAGE * 2 ** 32;

/** The size of an entry of multixact_offsets. */
export function offsetBytes(of: OfMajorVersion): 4 | 8 {
  return majorOf(of).hasWideMultiOffsets ? 8 : 4;
}

export function slruEntriesPerPage(slru: SlruName, of: OfMajorVersion): number {
  switch (slru) {
    case 'xact':
      return XACTS_PER_PAGE;
    case 'multixact_offsets':
      return BLCKSZ / offsetBytes(of);
    case 'multixact_members':
      return MEMBERS_PER_PAGE;
    case 'commit_ts':
      return COMMIT_TS_PER_PAGE;
  }
}

export const SLRU_DIRECTORY: Readonly<Record<SlruName, string>> = {
  xact: 'pg_xact',
  multixact_offsets: 'pg_multixact/offsets',
  multixact_members: 'pg_multixact/members',
  commit_ts: 'pg_commit_ts',
};

/** The page that holds entry `id` (xid, multixact id or member position). */
export function slruPageOf(slru: SlruName, id: number, of: OfMajorVersion): number {
  return Math.floor(id / slruEntriesPerPage(slru, of));
}

function isWide(slru: SlruName, of: OfMajorVersion): boolean {
  return slru === 'multixact_members' && majorOf(of).hasWideMultiOffsets;
}

/** The last page that an SLRU can have. */
export function slruMaxPage(slru: SlruName, of: OfMajorVersion): number {
  return slruPageOf(slru, isWide(slru, of) ? MEMBERS_MAX - 1 : 0xffff_ffff, of);
}

/** Matches the name of a segment file. */
export const SLRU_SEGMENT_NAME = /^(?:[0-9A-F]{4,6}|[0-9A-F]{15})$/;

/** The segment file that holds a page, below the data directory. */
export function slruSegmentPath(slru: SlruName, pageno: number, of: OfMajorVersion): string {
  const digits = Math.floor(pageno / SLRU_PAGES_PER_SEGMENT).toString(16);
  return `${SLRU_DIRECTORY[slru]}/${digits.toUpperCase().padStart(isWide(slru, of) ? 15 : 4, '0')}`;
}
