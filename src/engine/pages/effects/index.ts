/**
 * effectsOf(): all that a WAL record does beyond its block references. One file per group of resource
 * managers; each checks the length of what it parses and throws REDO_BAD_RECORD, or REDO_UNKNOWN_RECORD, with
 * the record's LSN.
 */
import { formatLsn } from '../../lsn.js';
import { lsnTextOf } from '../../majors.js';
import { parseParameterChange } from '../../control/advance.js';
import { DO_NOT_REPLICATE_ID } from '../../control/files.js';
import { parseZeroPage } from '../../control/multixact-record.js';
import { RecordReader, unknownRecord } from '../../control/record-reader.js';
import { assertComplete } from '../../control/standby-stops.js';
import { xidOf } from '../../page/xid.js';
import { implicitVmClears } from '../../redo/vm-clear.js';
import { mayBeginTimeline, TIMELINE_AT } from '../../wal/timeline-switch.js';
import { Rmgr, type WalRecord } from '../../wal/types.js';
import { databaseEffects, relMapEffects, tablespaceEffects } from './clusterwide.js';
import { logicalMessageEffects } from './files.js';
import { multiXactEffects } from './multixact.js';
import { slruPagePrecedes, TOUCH_PAGE_DELTA, ZERO_PAGE_DELTA } from './slru.js';
import { isSlruImages, slruImageEffects } from './slru-images.js';
import { storageEffects } from './storage.js';
import { NO_EFFECTS, type Effect, type EffectContext } from './types.js';
import { transactionEffects } from './xact.js';
import { type SlruName, slruMaxPage, slruPageOf } from '../../page/slru.js';

export * from './types.js';
export { applySlruDelta, slruSegmentPrecedes } from './slru.js';

const XLOG_PARAMETER_CHANGE = 0x60;
const ZEROPAGE = 0x00;
const TRUNCATE = 0x10;
const ORIGIN_SET = 0x00;
const ORIGIN_DROP = 0x10;

/**
 * The effects of `rec`, which must have passed assertReplayable(); a shared empty array for most records.
 * `ctx.control` is the state before `rec`. Throws REDO_BAD_RECORD, REDO_UNKNOWN_RECORD, WAL_LEVEL_MINIMAL.
 */
export function effectsOf(rec: WalRecord, ctx: EffectContext): readonly Effect[] {
  switch (rec.rmid) {
    case Rmgr.Heap:
    case Rmgr.Heap2:
      return vmEffects(rec);
    case Rmgr.Btree:
    case Rmgr.Sequence:
    case Rmgr.Hash:
    case Rmgr.Gin:
    case Rmgr.Gist:
    case Rmgr.SPGist:
    case Rmgr.BRIN:
    case Rmgr.Generic:
    case Rmgr.Standby:
      return NO_EFFECTS;
    case Rmgr.XLOG:
      if (mayBeginTimeline(rec.rmid, rec.info)) return timelineEffects(rec, ctx);
      if (isSlruImages(rec)) return slruImageEffects(rec, ctx);
      return (rec.info & 0xf0) === XLOG_PARAMETER_CHANGE ? parameterChangeEffects(rec, ctx) : NO_EFFECTS;
    case Rmgr.Transaction:
      return transactionEffects(rec, ctx);
    case Rmgr.Storage:
      return storageEffects(rec);
    case Rmgr.CLOG:
      return clogEffects(rec, ctx);
    case Rmgr.Database:
      return databaseEffects(rec);
    case Rmgr.Tablespace:
      return tablespaceEffects(rec);
    case Rmgr.MultiXact:
      return multiXactEffects(rec, ctx);
    case Rmgr.RelMap:
      return relMapEffects(rec);
    case Rmgr.CommitTs:
      return commitTsEffects(rec);
    case Rmgr.ReplicationOrigin:
      return originEffects(rec);
    case Rmgr.LogicalMessage:
      return logicalMessageEffects(rec, ctx);
    default:
      throw unknownRecord(rec, `resource manager ${rec.rmid}`);
  }
}

function timelineEffects(rec: WalRecord, { control }: EffectContext): readonly Effect[] {
  const r = new RecordReader(rec, 'CHECKPOINT or END_OF_RECOVERY');
  r.skip(TIMELINE_AT);
  const [id, parent] = [r.u32(), control.checkpoint.thisTimeLineId];
  if (id <= parent) return NO_EFFECTS;
  return [{ kind: 'timeline', id, parent, end: lsnTextOf(control, formatLsn(control.lastRecordEnd)) }];
}

function vmEffects(rec: WalRecord): readonly Effect[] {
  const clears = implicitVmClears(rec);
  if (clears.length === 0) return NO_EFFECTS;
  return clears.map(({ rel, heapBlk, bits }) => ({ kind: 'vmClear', rel, heapBlk, bits }));
}

/**
 * clog.c clog_redo: a truncation that would remove the page in use indicates a wraparound problem, and is
 * skipped (SimpleLruTruncate).
 */
function clogEffects(rec: WalRecord, ctx: EffectContext): readonly Effect[] {
  switch (rec.info & 0xf0) {
    case ZEROPAGE:
      return [zeroPage('xact', parseZeroPage(rec, 'CLOG ZEROPAGE'))];
    case TRUNCATE: {
      const r = new RecordReader(rec, 'CLOG TRUNCATE');
      const cutoffPage = r.u64();
      r.skip(8);
      r.end();
      const current = slruPageOf('xact', xidOf(ctx.control.checkpoint.nextXid), ctx.control);
      if (slruPagePrecedes('xact', current, cutoffPage, ctx.control)) return NO_EFFECTS;
      return [{ kind: 'slruTruncate', slru: 'xact', cutoffPage }];
    }
    default:
      throw unknownRecord(rec, 'CLOG');
  }
}

/** commit_ts.c commit_ts_redo. */
function commitTsEffects(rec: WalRecord): Effect[] {
  switch (rec.info & 0xf0) {
    case ZEROPAGE:
      return [zeroPage('commit_ts', parseZeroPage(rec, 'COMMIT_TS ZEROPAGE'))];
    case TRUNCATE: {
      const r = new RecordReader(rec, 'COMMIT_TS TRUNCATE');
      const cutoffPage = r.u64();
      r.skip(4);
      r.end();
      return [{ kind: 'slruTruncate', slru: 'commit_ts', cutoffPage }];
    }
    default:
      throw unknownRecord(rec, 'CommitTs');
  }
}

/**
 * commit_ts.c CommitTsParameterChange: turning it on creates the page of the next xid; turning it off removes
 * all pages.
 */
function parameterChangeEffects(rec: WalRecord, ctx: EffectContext): readonly Effect[] {
  assertComplete(rec);
  const before = ctx.control.parameters.trackCommitTimestamp;
  const after = parseParameterChange(rec).trackCommitTimestamp;
  const slru = 'commit_ts';
  if (after && !before) {
    const pageno = slruPageOf(slru, xidOf(ctx.control.checkpoint.nextXid), ctx.control);
    return [{ kind: 'slru', slru, pageno, delta: TOUCH_PAGE_DELTA }];
  }
  if (before && !after)
    return [{ kind: 'slruDrop', slru, firstPage: 0, endPage: slruMaxPage(slru, ctx.control) + 1 }];
  return NO_EFFECTS;
}

/** origin.c replorigin_redo. */
function originEffects(rec: WalRecord): readonly Effect[] {
  switch (rec.info & 0xf0) {
    case ORIGIN_SET: {
      const r = new RecordReader(rec, 'SET');
      const remoteLsn = r.foreignLsn();
      const id = r.u16();
      const force = r.u8() !== 0;
      r.skip(5);
      r.end();
      return id === DO_NOT_REPLICATE_ID ? NO_EFFECTS : [{ kind: 'origin', id, remoteLsn, force }];
    }
    case ORIGIN_DROP: {
      const r = new RecordReader(rec, 'DROP');
      const id = r.u16();
      r.end();
      return [{ kind: 'originDrop', id }];
    }
    default:
      throw unknownRecord(rec, 'ReplicationOrigin');
  }
}

function zeroPage(slru: SlruName, pageno: number): Effect {
  return { kind: 'slru', slru, pageno, delta: ZERO_PAGE_DELTA };
}
