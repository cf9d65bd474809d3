/** The records with which PostgreSQL begins a timeline: a shutdown checkpoint, or END_OF_RECOVERY after a promotion. */
import { Rmgr } from './types.js';

const XLOG_CHECKPOINT_SHUTDOWN = 0x00;
const XLOG_END_OF_RECOVERY = 0x90;

/** The offset of ThisTimeLineID in the main data of both. */
export const TIMELINE_AT = 8;

export function mayBeginTimeline(rmid: number, info: number): boolean {
  const op = info & 0xf0;
  return rmid === Rmgr.XLOG && (op === XLOG_CHECKPOINT_SHUTDOWN || op === XLOG_END_OF_RECOVERY);
}
