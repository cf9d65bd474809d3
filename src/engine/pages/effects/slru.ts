/**
 * The deltas of SLRU pages (page/slru.ts has their layout).
 *
 * A delta is an opcode byte and its operands, little-endian; all entry numbers are positions within the page
 * (u16):
 *   0 ZERO                                    the page becomes zeros
 *   1 TOUCH                                   nothing, except that the page exists from now on
 *   2 STATUS      status u8, entry...         transaction statuses
 *   3 OFFSETS     { entry, start u32 }...
 *   4 MEMBERS     entry, { xid u32, status u8 }...   consecutive members
 *   5 COMMIT_TS   time i64, origin u16, entry...
 *   6 WIDE_OFFSETS  { entry, start u64 }...
 *   7 IMAGE       the whole page
 */
import { DbError } from '../../../base/errors.js';
import { writeU64 } from '../../control/checkpoint.js';
import type { OfMajorVersion } from '../../majors.js';
import { BLCKSZ } from '../../page/constants.js';
import { readU16, readU32, writeU16, writeU32 } from '../../page/bytes.js';
import { xidPrecedes, multiPrecedes, FIRST_NORMAL_XID } from '../../page/xid.js';
import {
  type SlruName,
  SLRU_PAGES_PER_SEGMENT,
  XACTS_PER_PAGE,
  COMMIT_TS_PER_PAGE,
  MEMBERS_PER_PAGE,
  offsetBytes,
  slruEntriesPerPage,
} from '../../page/slru.js';

/**
 * Whether page `a` is older than page `b` in wrap-around order (CLOGPagePrecedes and similar functions), for
 * all of their entries.
 */
export function slruPagePrecedes(slru: SlruName, a: number, b: number, of: OfMajorVersion): boolean {
  const entries = slruEntriesPerPage(slru, of);
  const shift = slru === 'multixact_members' ? 0 : slru === 'multixact_offsets' ? 2 : FIRST_NORMAL_XID + 1;
  const precedes = slru === 'xact' || slru === 'commit_ts' ? xidPrecedes : multiPrecedes;
  const first = (a * entries + shift) >>> 0;
  const other = (b * entries + shift) >>> 0;
  return precedes(first, other) && precedes(first, (other + entries - 1) >>> 0);
}

/**
 * Whether truncation to `cutoffPage` removes the segment that holds `pageno` (SlruMayDeleteSegment): both its
 * ends precede it.
 */
export function slruSegmentPrecedes(
  slru: SlruName,
  pageno: number,
  cutoffPage: number,
  of: OfMajorVersion,
): boolean {
  const first = pageno - (pageno % SLRU_PAGES_PER_SEGMENT);
  return (
    slruPagePrecedes(slru, first, cutoffPage, of) &&
    slruPagePrecedes(slru, first + SLRU_PAGES_PER_SEGMENT - 1, cutoffPage, of)
  );
}

const COMMIT_TS_ENTRY = 10;
const MEMBER_GROUP = 20;

const Op = {
  zero: 0,
  touch: 1,
  status: 2,
  offsets: 3,
  members: 4,
  commitTs: 5,
  wideOffsets: 6,
  image: 7,
} as const;

export const XactStatus = { inProgress: 0, committed: 1, aborted: 2, subCommitted: 3 } as const;

/** Shared: effects never change their deltas. */
export const ZERO_PAGE_DELTA: Buffer = Buffer.from([Op.zero]);
export const TOUCH_PAGE_DELTA: Buffer = Buffer.from([Op.touch]);

/** Sets the status of transactions that all live on one page. */
export function statusDelta(status: number, xids: readonly number[]): Buffer {
  const delta = Buffer.allocUnsafe(2 + xids.length * 2);
  delta[0] = Op.status;
  delta[1] = status;
  for (let i = 0; i < xids.length; i++) writeU16(delta, xids[i]! % XACTS_PER_PAGE, 2 + i * 2);
  return delta;
}

/** Sets where the members of multixacts start; all of them live on one page. */
export function offsetsDelta(
  entries: readonly (readonly [multi: number, start: number])[],
  of: OfMajorVersion,
): Buffer {
  const bytes = offsetBytes(of);
  const delta = Buffer.allocUnsafe(1 + entries.length * (2 + bytes));
  delta[0] = bytes === 4 ? Op.offsets : Op.wideOffsets;
  entries.forEach(([multi, start], i) => {
    const at = 1 + i * (2 + bytes);
    writeU16(delta, multi % (BLCKSZ / bytes), at);
    (bytes === 4 ? writeU32 : writeU64)(delta, start, at + 2);
  });
  return delta;
}

export function imageDelta(page: Buffer): Buffer {
  return Buffer.concat([Buffer.of(Op.image), page]);
}

/** Sets consecutive members from position `offset` on, all on one page. */
export function membersDelta(offset: number, xids: readonly number[], statuses: readonly number[]): Buffer {
  const delta = Buffer.allocUnsafe(3 + xids.length * 5);
  delta[0] = Op.members;
  writeU16(delta, offset % MEMBERS_PER_PAGE, 1);
  for (let i = 0; i < xids.length; i++) {
    writeU32(delta, xids[i]!, 3 + i * 5);
    delta[7 + i * 5] = statuses[i]!;
  }
  return delta;
}

/** Sets commit time (8 bytes as stored) and origin of transactions that all live on one page. */
export function commitTsDelta(time: Buffer, origin: number, xids: readonly number[]): Buffer {
  const delta = Buffer.allocUnsafe(11 + xids.length * 2);
  delta[0] = Op.commitTs;
  time.copy(delta, 1, 0, 8);
  writeU16(delta, origin, 9);
  for (let i = 0; i < xids.length; i++) writeU16(delta, xids[i]! % COMMIT_TS_PER_PAGE, 11 + i * 2);
  return delta;
}

/** Applies a delta to a page (8192 bytes), in place. Throws PAGE_BAD_DELTA. */
export function applySlruDelta(page: Buffer, delta: Buffer): void {
  switch (delta[0]) {
    case Op.zero:
      page.fill(0);
      return;
    case Op.touch:
      return;
    case Op.status:
      return applyStatus(page, delta);
    case Op.offsets:
      return applyOffsets(page, delta, 4);
    case Op.wideOffsets:
      return applyOffsets(page, delta, 8);
    case Op.image:
      if (delta.length !== 1 + BLCKSZ)
        throw new DbError('PAGE_BAD_DELTA', `SLRU image of ${delta.length - 1} bytes`);
      delta.copy(page, 0, 1);
      return;
    case Op.members:
      return applyMembers(page, delta);
    case Op.commitTs:
      for (let at = 11; at < delta.length; at += 2)
        delta.copy(page, entryAt(delta, at, COMMIT_TS_PER_PAGE) * COMMIT_TS_ENTRY, 1, 11);
      return;
    default:
      throw new DbError('PAGE_BAD_DELTA', `unknown SLRU delta ${delta[0] ?? '(empty)'}`);
  }
}

/** Whether `delta` makes the page zeros, regardless of its previous content. */
export function slruDeltaIsWhole(delta: Buffer): boolean {
  return delta[0] === Op.zero;
}

function applyStatus(page: Buffer, delta: Buffer): void {
  const status = delta[1]! & 3;
  for (let at = 2; at < delta.length; at += 2) {
    const entry = entryAt(delta, at, XACTS_PER_PAGE);
    const shift = (entry & 3) * 2;
    page[entry >>> 2] = (page[entry >>> 2]! & ~(3 << shift)) | (status << shift);
  }
}

function applyOffsets(page: Buffer, delta: Buffer, bytes: number): void {
  for (let at = 1; at < delta.length; at += 2 + bytes) {
    const to = entryAt(delta, at, BLCKSZ / bytes) * bytes;
    for (let word = 0; word < bytes; word += 4) writeU32(page, readU32(delta, at + 2 + word), to + word);
  }
}

function applyMembers(page: Buffer, delta: Buffer): void {
  let entry = entryAt(delta, 1, MEMBERS_PER_PAGE);
  for (let at = 3; at < delta.length; at += 5, entry++) {
    if (entry >= MEMBERS_PER_PAGE)
      throw new DbError('PAGE_BAD_DELTA', `SLRU delta beyond entry ${MEMBERS_PER_PAGE}`);
    const group = (entry >>> 2) * MEMBER_GROUP;
    page[group + (entry & 3)] = delta[at + 4]!;
    writeU32(page, readU32(delta, at), group + 4 + (entry & 3) * 4);
  }
}

function entryAt(delta: Buffer, at: number, limit: number): number {
  const entry = readU16(delta, at);
  if (entry >= limit)
    throw new DbError('PAGE_BAD_DELTA', `SLRU delta for entry ${entry} of a page with ${limit}`);
  return entry;
}
