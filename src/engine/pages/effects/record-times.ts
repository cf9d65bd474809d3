/**
 * The records that say when they were written. The state at a time ends with the last of them that is no later, since
 * any record after it may be: a setval() or the beginning of a DROP DATABASE takes effect without its commit.
 */
import { parseCheckpoint } from '../../control/checkpoint.js';
import { isMajorChange } from '../../control/major-change.js';
import { endTimeOf, prepareTimeOf } from '../../control/xact-record.js';
import type { Micros } from '../../log-clock.js';
import type { Lsn } from '../../lsn.js';
import { MAJORS } from '../../majors.js';
import { Rmgr, type WalRecord } from '../../wal/types.js';
import { fileTimeOf } from './files.js';

const XLOG_CHECKPOINT_SHUTDOWN = 0x00;

/**
 * The time of a record that is no commit or abort; null if it has none. That of an online checkpoint does not count: it
 * is from long before its record.
 */
export function otherTimeOf(rec: WalRecord): Micros | null {
  if (rec.rmid === Rmgr.LogicalMessage) return fileTimeOf(rec);
  if (rec.rmid !== Rmgr.XLOG) return prepareTimeOf(rec);
  return shutdownTimeOf(rec) ?? (isMajorChange(rec) ? 0 : null);
}

/**
 * The time of a shutdown checkpoint, rounded down to a second; null for any other record. Every start writes one, after
 * the records that make a copy independent.
 */
export function shutdownTimeOf({ rmid, info, mainData }: WalRecord): Micros | null {
  const isShutdown = rmid === Rmgr.XLOG && (info & 0xf0) === XLOG_CHECKPOINT_SHUTDOWN;
  // A reader that begins within a WAL page does not know the version yet, but the size tells the layout.
  const major = isShutdown && MAJORS.find(({ checkpoint }) => checkpoint.size === mainData.length);
  return major ? parseCheckpoint(mainData, major).time * 1_000_000 : null;
}

/** Finds the end of the state at a time, given the records before the first later commit or abort. */
export class StateEnd {
  private isPassed = false;

  /** `lsn`: at first, the position before those records. */
  constructor(
    private readonly time: Micros,
    public lsn: Lsn,
  ) {}

  observe(rec: WalRecord): void {
    // Whatever the other records say, no commit is left out, and an upgraded volume keeps its version.
    if (endTimeOf(rec) !== null || isMajorChange(rec)) this.isPassed = false;
    else {
      const time = otherTimeOf(rec);
      if (time === null) return;
      this.isPassed ||= time > this.time;
    }
    if (!this.isPassed) this.lsn = rec.endLsn;
  }
}
