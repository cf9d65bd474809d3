/**
 * PostgreSQL's CheckPoint struct (catalog/pg_control.h): main data of CHECKPOINT_SHUTDOWN and CHECKPOINT_ONLINE records,
 * and a part of pg_control. It is little-endian, with zero padding. majors.ts says where each line begins:
 *   redo lsn, ThisTimeLineID u32, PrevTimeLineID u32, fullPageWrites bool, wal_level i32, logicalDecodingEnabled bool (19)
 *   nextXid fxid, nextOid u32, nextMulti u32, nextMultiOffset u32 (u64 in 19)
 *   oldestXid u32, oldestXidDB u32, oldestMulti u32, oldestMultiDB u32
 *   time i64, oldestCommitTsXid u32, newestCommitTsXid u32, oldestActiveXid u32
 */
import { DbError } from '../../base/errors.js';
import { readLsn, writeLsn, type Lsn } from '../lsn.js';
import { majorOf, type OfMajorVersion } from '../majors.js';
import type { CheckPoint, ControlState } from './state.js';

const TWO_32 = 0x1_0000_0000;
const LOGICAL_DECODING_AT = 24;

/** Parses the first bytes of `buf`. Throws REDO_BAD_RECORD when they are not there or hold a number beyond 2^53. */
export function parseCheckpoint(buf: Buffer, of: OfMajorVersion): CheckPoint {
  const { checkpoint, decodesOnDemand, hasWideMultiOffsets } = majorOf(of);
  const { size, nextXidAt, oldestXidAt, timeAt } = checkpoint;
  if (buf.length < size)
    throw new DbError('REDO_BAD_RECORD', `checkpoint: need ${size} bytes, have ${buf.length}`);
  return {
    redo: readLsn(buf, 0),
    thisTimeLineId: buf.readUInt32LE(8),
    prevTimeLineId: buf.readUInt32LE(12),
    fullPageWrites: buf[16] !== 0,
    walLevel: buf.readInt32LE(20),
    ...(decodesOnDemand && { logicalDecoding: buf[LOGICAL_DECODING_AT] !== 0 }),
    nextXid: readU64(buf, nextXidAt),
    nextOid: buf.readUInt32LE(nextXidAt + 8),
    nextMulti: buf.readUInt32LE(nextXidAt + 12),
    nextMultiOffset: hasWideMultiOffsets ? readU64(buf, nextXidAt + 16) : buf.readUInt32LE(nextXidAt + 16),
    oldestXid: buf.readUInt32LE(oldestXidAt),
    oldestXidDb: buf.readUInt32LE(oldestXidAt + 4),
    oldestMulti: buf.readUInt32LE(oldestXidAt + 8),
    oldestMultiDb: buf.readUInt32LE(oldestXidAt + 12),
    time: readU64(buf, timeAt),
    oldestCommitTsXid: buf.readUInt32LE(timeAt + 8),
    newestCommitTsXid: buf.readUInt32LE(timeAt + 12),
    oldestActiveXid: buf.readUInt32LE(timeAt + 16),
  };
}

export function encodeCheckpoint(cp: CheckPoint, of: OfMajorVersion): Buffer {
  const { checkpoint, decodesOnDemand, hasWideMultiOffsets } = majorOf(of);
  const { size, nextXidAt, oldestXidAt, timeAt } = checkpoint;
  const buf = Buffer.alloc(size);
  writeLsn(buf, cp.redo, 0);
  buf.writeUInt32LE(cp.thisTimeLineId, 8);
  buf.writeUInt32LE(cp.prevTimeLineId, 12);
  buf[16] = cp.fullPageWrites ? 1 : 0;
  buf.writeInt32LE(cp.walLevel, 20);
  if (decodesOnDemand && cp.logicalDecoding) buf[LOGICAL_DECODING_AT] = 1;
  writeU64(buf, cp.nextXid, nextXidAt);
  buf.writeUInt32LE(cp.nextOid, nextXidAt + 8);
  buf.writeUInt32LE(cp.nextMulti, nextXidAt + 12);
  if (hasWideMultiOffsets) writeU64(buf, cp.nextMultiOffset, nextXidAt + 16);
  else buf.writeUInt32LE(cp.nextMultiOffset, nextXidAt + 16);
  buf.writeUInt32LE(cp.oldestXid, oldestXidAt);
  buf.writeUInt32LE(cp.oldestXidDb, oldestXidAt + 4);
  buf.writeUInt32LE(cp.oldestMulti, oldestXidAt + 8);
  buf.writeUInt32LE(cp.oldestMultiDb, oldestXidAt + 12);
  writeU64(buf, cp.time, timeAt);
  buf.writeUInt32LE(cp.oldestCommitTsXid, timeAt + 8);
  buf.writeUInt32LE(cp.newestCommitTsXid, timeAt + 12);
  buf.writeUInt32LE(cp.oldestActiveXid, timeAt + 16);
  return buf;
}

/**
 * The content of a shutdown checkpoint record that starts at `recordLsn`, in this state; encodeCheckpoint()
 * of it is the record's main data. `timeSeconds` is Unix time. Transactions in flight are not mentioned: any
 * that clog does not call committed are treated as aborted.
 */
export function shutdownCheckpoint(state: ControlState, recordLsn: Lsn, timeSeconds: number): CheckPoint {
  const running = state.checkpoint;
  return {
    ...running,
    redo: recordLsn,
    prevTimeLineId: running.thisTimeLineId,
    time: timeSeconds,
    oldestActiveXid: 0,
  };
}

/** A little-endian u64 that must be exact as a number. Throws REDO_BAD_RECORD. */
export function readU64(buf: Buffer, at: number): number {
  const high = buf.readUInt32LE(at + 4);
  if (high > 0x1f_ffff)
    throw new DbError('REDO_BAD_RECORD', `number beyond 2^53: high word 0x${high.toString(16)}`);
  return high * TWO_32 + buf.readUInt32LE(at);
}

export function writeU64(buf: Buffer, value: number, at: number): void {
  buf.writeUInt32LE(value % TWO_32, at);
  buf.writeUInt32LE(Math.floor(value / TWO_32), at + 4);
}
