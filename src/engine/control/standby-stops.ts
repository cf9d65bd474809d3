/**
 * The well-formed records at which a standby stops (CheckRequiredParameterValues and xlog_redo in xlog.c,
 * checkTimeLineSwitch in xlogrecovery.c).
 */
import { DbError } from '../../base/errors.js';
import { formatLsn } from '../lsn.js';
import { mayBeginTimeline, TIMELINE_AT } from '../wal/timeline-switch.js';
import { Rmgr, type WalRecord } from '../wal/types.js';
import { parseParameterChange, XlogOp } from './advance.js';
import { RecordReader } from './record-reader.js';

const WAL_LEVEL_MINIMAL = 0;

/** Whether the server has started with wal_level = minimal here, after which it does not log bulk loads. */
export function beginsMinimalWal(rec: WalRecord): boolean {
  if (rec.rmid !== Rmgr.XLOG || (rec.info & 0xf0) !== XlogOp.parameterChange) return false;
  return parseParameterChange(rec).walLevel === WAL_LEVEL_MINIMAL;
}

/** Throws WAL_LEVEL_MINIMAL if the WAL lacks changes from this record on. */
export function assertComplete(rec: WalRecord): void {
  if (!beginsMinimalWal(rec)) return;
  const at = formatLsn(rec.startLsn);
  throw new DbError(
    'WAL_LEVEL_MINIMAL',
    `the WAL from ${at} on was written with wal_level = minimal, so it lacks the rows of tables that were created or rewritten then`,
    {
      reaction: 'usage',
      hint: `Only the states up to ${at} are complete. For a later one, copy the server again.`,
    },
  );
}

/** The timeline after a record, given the one before it. Throws REDO_BAD_RECORD if the record is of another history. */
export function timelineAfter(rec: WalRecord, timeline: number): number {
  const mayBegin = mayBeginTimeline(rec.rmid, rec.info);
  if (!mayBegin && (rec.rmid !== Rmgr.XLOG || (rec.info & 0xf0) !== XlogOp.checkpointOnline)) return timeline;
  const r = new RecordReader(rec, 'CHECKPOINT or END_OF_RECOVERY');
  r.skip(TIMELINE_AT);
  const [next, previous] = [r.u32(), r.u32()];
  if (next === timeline || (mayBegin && next > timeline && previous === timeline)) return next;
  throw r.bad(`timeline ${next} after ${previous}, while the WAL before it is on timeline ${timeline}`);
}
