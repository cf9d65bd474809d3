/** Main data of MultiXact records (access/multixact.h), and which offsets pages they create. */
import { majorOf, type OfMajorVersion } from '../majors.js';
import type { WalRecord } from '../wal/types.js';
import { RecordReader } from './record-reader.js';
import type { ControlState } from './state.js';
import { nextMultiXid } from '../page/xid.js';
import { slruPageOf } from '../page/slru.js';

export const MultiXactOp = {
  zeroOffPage: 0x00,
  zeroMemPage: 0x10,
  createId: 0x20,
  truncateId: 0x30,
} as const;

/** Highest MultiXactStatus (Update). */
const MAX_STATUS = 5;

export interface MultiXactCreate {
  readonly multi: number;
  /** Position of the first member in pg_multixact/members, and that after the last one. */
  readonly offset: number;
  readonly endOffset: number;
  readonly xids: readonly number[];
  /** MultiXactStatus of each member, 0..5. */
  readonly statuses: readonly number[];
}

/** Throws REDO_BAD_RECORD. */
export function parseMultiXactCreate(rec: WalRecord, of: OfMajorVersion): MultiXactCreate {
  const { hasWideMultiOffsets } = majorOf(of);
  const r = new RecordReader(rec, 'CREATE_ID');
  const multi = r.u32();
  if (hasWideMultiOffsets) r.skip(4);
  const offset = hasWideMultiOffsets ? r.u64() : r.u32();
  const n = r.count(8);
  const xids: number[] = [];
  const statuses: number[] = [];
  for (let i = 0; i < n; i++) {
    xids.push(r.u32());
    const status = r.u32();
    if (status > MAX_STATUS) throw r.bad(`member ${i} has status ${status}`);
    statuses.push(status);
  }
  r.end();
  return { multi, offset, endOffset: hasWideMultiOffsets ? offset + n : (offset + n) >>> 0, xids, statuses };
}

export interface MultiXactTruncate {
  readonly oldestMultiDb: number;
  readonly oldestMulti: number;
  /** The members between these positions are no longer needed. */
  readonly startMember: number;
  readonly endMember: number;
}

/** Throws REDO_BAD_RECORD. */
export function parseMultiXactTruncate(rec: WalRecord, of: OfMajorVersion): MultiXactTruncate {
  const { hasWideMultiOffsets } = majorOf(of);
  const r = new RecordReader(rec, 'TRUNCATE_ID');
  const oldestMultiDb = r.u32();
  if (!hasWideMultiOffsets) r.skip(4);
  const oldestMulti = r.u32();
  // PostgreSQL 19 keeps the page before the oldest member, whose own page may not exist yet.
  const [startMember, endMember] = hasWideMultiOffsets ? [0, Math.max(0, r.u64() - 1)] : [r.u32(), r.u32()];
  r.end();
  return { oldestMultiDb, oldestMulti, startMember, endMember };
}

/** Page number of a ZEROPAGE record of any SLRU (i64). Throws REDO_BAD_RECORD. */
export function parseZeroPage(rec: WalRecord, name: string): number {
  const r = new RecordReader(rec, name);
  const pageno = r.u64();
  r.end();
  return pageno;
}

/**
 * The page of pg_multixact/offsets that replay of a CREATE_ID initialises ahead of its ZERO_OFF_PAGE record,
 * null if none (RecordNewMultiXact).
 *
 * Since 18.2 a CREATE_ID also stores where the *next* multixact's members start, which may lie on the next
 * page. 18.2 and later log that page's ZERO_OFF_PAGE before; 18.0 and 18.1 after. PostgreSQL tells them apart
 * by the last page that a ZERO_OFF_PAGE initialised and, before it has seen one, by checking the file. We
 * have no file to check: an unknown page is "touched" (created if missing), which has the same effect.
 * PostgreSQL 19 relies on the record.
 */
export function offsetsPageInitialisedBy(multi: number, state: Readonly<ControlState>): number | null {
  if (majorOf(state).hasWideMultiOffsets) return null;
  const tracked = state.multixactOffsets;
  const page = slruPageOf('multixact_offsets', multi, state);
  const nextPage = slruPageOf('multixact_offsets', nextMultiXid(multi), state);
  if (nextPage === page) return null;
  return tracked.lastInitialized === -1 || tracked.lastInitialized === page ? nextPage : null;
}
