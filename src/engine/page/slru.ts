/**
 * Geometry of the four logged SLRUs. SLRU pages have no header, LSN or checksum; 32 of them make a segment
 * file.
 *   xact                2 bits a transaction: 0 in progress, 1 committed, 2 aborted (access/transam/clog.c)
 *   multixact_offsets   u32 a multixact: where its members start (multixact.c)
 *   multixact_members   groups of 20 bytes: 4 status bytes, 4 xids; 409 groups, 12 bytes unused
 *   commit_ts           10 bytes a transaction: time i64, origin u16 (commit_ts.c)
 */
import { BLCKSZ } from './constants.js';

export type SlruName = 'xact' | 'multixact_offsets' | 'multixact_members' | 'commit_ts';

export const SLRU_PAGES_PER_SEGMENT = 32;
export const XACTS_PER_PAGE = BLCKSZ * 4;
export const COMMIT_TS_PER_PAGE = 819;
export const MEMBERS_PER_PAGE = 1636;
export const OFFSETS_PER_PAGE = 2048;

/** Entries of a page and the id space that they come from. */
export const SLRU_ENTRIES: Readonly<Record<SlruName, number>> = {
  xact: XACTS_PER_PAGE,
  multixact_offsets: OFFSETS_PER_PAGE,
  multixact_members: MEMBERS_PER_PAGE,
  commit_ts: COMMIT_TS_PER_PAGE,
};

export const SLRU_DIRECTORY: Readonly<Record<SlruName, string>> = {
  xact: 'pg_xact',
  multixact_offsets: 'pg_multixact/offsets',
  multixact_members: 'pg_multixact/members',
  commit_ts: 'pg_commit_ts',
};

/** The page that holds entry `id` (xid, multixact id or member position). */
export function slruPageOf(slru: SlruName, id: number): number {
  return Math.floor(id / SLRU_ENTRIES[slru]);
}

/** The last page that an SLRU can have: that of id 0xFFFFFFFF. */
export function slruMaxPage(slru: SlruName): number {
  return slruPageOf(slru, 0xffff_ffff);
}

/** Name of the segment file that holds a page, below the SLRU's directory: at least 4 hex digits. */
export function slruSegmentName(pageno: number): string {
  return Math.floor(pageno / SLRU_PAGES_PER_SEGMENT)
    .toString(16)
    .toUpperCase()
    .padStart(4, '0');
}
