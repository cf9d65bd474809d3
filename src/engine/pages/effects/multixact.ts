/**
 * Effects of MultiXact records (multixact.c multixact_redo, RecordNewMultiXact, PerformMembersTruncation,
 * 18).
 */
import {
  MultiXactOp,
  offsetsPageInitialisedBy,
  parseMultiXactCreate,
  parseMultiXactTruncate,
  parseZeroPage,
  type MultiXactCreate,
} from '../../control/multixact-record.js';
import { unknownRecord } from '../../control/record-reader.js';
import { majorOf } from '../../majors.js';
import { nextMultiXid } from '../../page/xid.js';
import type { WalRecord } from '../../wal/types.js';
import { membersDelta, offsetsDelta, TOUCH_PAGE_DELTA, ZERO_PAGE_DELTA } from './slru.js';
import { NO_EFFECTS, type Effect, type EffectContext } from './types.js';
import { MEMBERS_PER_PAGE, SLRU_PAGES_PER_SEGMENT, slruMaxPage, slruPageOf } from '../../page/slru.js';

type Control = EffectContext['control'];

export function multiXactEffects(rec: WalRecord, { control }: EffectContext): readonly Effect[] {
  const tracked = control.multixactOffsets;
  switch (rec.info & 0xf0) {
    case MultiXactOp.zeroOffPage: {
      const pageno = parseZeroPage(rec, 'ZERO_OFF_PAGE');
      if (tracked.preInitialized === pageno) return NO_EFFECTS; // CREATE_ID has created it and written to it
      return [{ kind: 'slru', slru: 'multixact_offsets', pageno, delta: ZERO_PAGE_DELTA }];
    }
    case MultiXactOp.zeroMemPage: {
      const pageno = parseZeroPage(rec, 'ZERO_MEM_PAGE');
      return [{ kind: 'slru', slru: 'multixact_members', pageno, delta: ZERO_PAGE_DELTA }];
    }
    case MultiXactOp.createId:
      return createEffects(parseMultiXactCreate(rec, control), control);
    case MultiXactOp.truncateId:
      return truncateEffects(rec, control);
    default:
      throw unknownRecord(rec, 'MultiXact');
  }
}

function createEffects(created: MultiXactCreate, control: Control): Effect[] {
  const { multi, offset, endOffset } = created;
  const effects: Effect[] = [];
  const slru = 'multixact_offsets';
  const initialised = offsetsPageInitialisedBy(multi, control);
  if (initialised !== null) {
    const delta = control.multixactOffsets.lastInitialized === -1 ? TOUCH_PAGE_DELTA : ZERO_PAGE_DELTA;
    effects.push({ kind: 'slru', slru, pageno: initialised, delta });
  }
  const next = nextMultiXid(multi);
  const nextStart = endOffset || 1; // 0 would mean "not set"
  const page = slruPageOf(slru, multi, control);
  const nextPage = slruPageOf(slru, next, control);
  if (page === nextPage) {
    const delta = offsetsDelta(
      [
        [multi, offset],
        [next, nextStart],
      ],
      control,
    );
    effects.push({ kind: 'slru', slru, pageno: page, delta });
  } else {
    effects.push({ kind: 'slru', slru, pageno: page, delta: offsetsDelta([[multi, offset]], control) });
    effects.push({ kind: 'slru', slru, pageno: nextPage, delta: offsetsDelta([[next, nextStart]], control) });
  }
  pushMembers(effects, created, majorOf(control).hasWideMultiOffsets ? Infinity : 2 ** 32);
  return effects;
}

/** Members may continue to further pages, and from the last possible one, which is shorter, to page 0. */
function pushMembers(effects: Effect[], { offset, xids, statuses }: MultiXactCreate, wrapsAt: number): void {
  let at = offset;
  for (let i = 0; i < xids.length;) {
    const pageEnd = Math.min((Math.floor(at / MEMBERS_PER_PAGE) + 1) * MEMBERS_PER_PAGE, wrapsAt);
    const n = Math.min(xids.length - i, pageEnd - at);
    effects.push({
      kind: 'slru',
      slru: 'multixact_members',
      pageno: Math.floor(at / MEMBERS_PER_PAGE),
      delta: membersDelta(at, xids.slice(i, i + n), statuses.slice(i, i + n)),
    });
    i += n;
    at = (at + n) % wrapsAt;
  }
}

/**
 * Members are removed by a range of segments, [start, end), which may wrap. Their whole id space can be in
 * use, so "before" has no meaning there.
 */
function truncateEffects(rec: WalRecord, control: Control): Effect[] {
  const { startMember, endMember, oldestMulti } = parseMultiXactTruncate(rec, control);
  const slru = 'multixact_members';
  const effects: Effect[] = [];
  const start = segmentStart(startMember);
  const end = segmentStart(endMember);
  if (start < end) {
    effects.push({ kind: 'slruDrop', slru, firstPage: start, endPage: end });
  } else if (start > end) {
    effects.push({ kind: 'slruDrop', slru, firstPage: start, endPage: slruMaxPage(slru, control) + 1 });
    if (end > 0) effects.push({ kind: 'slruDrop', slru, firstPage: 0, endPage: end });
  }
  const before = oldestMulti <= 1 ? 0xffff_ffff : oldestMulti - 1; // the page of oldestMulti itself may not exist yet
  effects.push({
    kind: 'slruTruncate',
    slru: 'multixact_offsets',
    cutoffPage: slruPageOf('multixact_offsets', before, control),
    postgresMajor: control.postgresMajor,
  });
  return effects;
}

/** First page of the segment with the member at position `offset`. */
function segmentStart(offset: number): number {
  const page = Math.floor(offset / MEMBERS_PER_PAGE);
  return page - (page % SLRU_PAGES_PER_SEGMENT);
}
