/**
 * The WAL record with which a volume changes its major version: a NOOP with a tag and the new pg_control. It is no
 * logical message, since any user can write one of those. It is the first record of a segment, whose pages have the new
 * version's magic number.
 */
import { Rmgr, type WalRecord } from '../wal/types.js';
import { buildControlFile, parseControlFile, type ControlFile } from './control-file.js';
import type { ControlState } from './state.js';

export const XLOG_NOOP = 0x20;
const TAG = Buffer.from('aurora.major-change\0');

/**
 * The record for a volume in `state`. `control` is that of pg_upgrade's result, whose system identifier is not taken.
 * Its counters of multixacts are, since it may have renumbered their members.
 */
export function majorChangeRecord(
  state: ControlState,
  { postgresMajor, image, checkpoint: { nextMulti, nextMultiOffset } }: ControlFile,
): Pick<WalRecord, 'rmid' | 'info' | 'xid' | 'mainData'> {
  const own = Buffer.from(image);
  own.writeBigUInt64LE(BigInt(state.systemIdentifier));
  const file = buildControlFile(
    {
      ...state,
      checkpoint: { ...state.checkpoint, nextMulti, nextMultiOffset },
      postgresMajor,
      controlImage: own.toString('base64'),
    },
    { checkpointLsn: state.lastRecordEnd, timeSeconds: state.checkpoint.time },
  );
  const mainData = Buffer.concat([TAG, file.subarray(0, image.length)]);
  return { rmid: Rmgr.XLOG, info: XLOG_NOOP, xid: 0, mainData };
}

export function isTaggedNoop(rec: WalRecord, tag: Buffer): boolean {
  return (
    rec.rmid === Rmgr.XLOG &&
    (rec.info & 0xf0) === XLOG_NOOP &&
    rec.mainData.subarray(0, tag.length).equals(tag)
  );
}

export function isMajorChange(rec: WalRecord): boolean {
  return isTaggedNoop(rec, TAG);
}

/** Applies a NOOP record, of which most change nothing. Throws CONTROL_*. */
export function applyNoop(state: ControlState, rec: WalRecord): void {
  if (!isMajorChange(rec)) return;
  const { postgresMajor, image, checkpoint } = parseControlFile(rec.mainData.subarray(TAG.length));
  state.postgresMajor = postgresMajor;
  state.controlImage = image.toString('base64');
  state.checkpoint.nextMulti = checkpoint.nextMulti;
  state.checkpoint.nextMultiOffset = checkpoint.nextMultiOffset;
}
