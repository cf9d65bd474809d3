/** The shutdown checkpoint that a primary's PostgreSQL starts from, which the daemon writes. */
import { pageIdentity } from '../../engine/control/append.js';
import {
  buildControlFile,
  encodeCheckpoint,
  shutdownCheckpoint,
  type ControlState,
} from '../../engine/control/index.js';
import { walFileName } from '../../engine/control/names.js';
import { XLOG_CHECKPOINT_SHUTDOWN } from '../../engine/copies/timeline.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import { FILE_MESSAGE_PREFIX } from '../../engine/pages/effects/files.js';
import { WalStreamDecoder } from '../../engine/wal/stream.js';
import { Rmgr } from '../../engine/wal/types.js';
import { encodeRecord, placeRecord, recordStartAt, type PlacedRecord } from '../../engine/wal/writer.js';
import { STATISTICS_FILE } from '../files/volume-files.js';
import type { WalSegment } from '../run/data-dir.js';

/**
 * The point that PostgreSQL starts from: a synthetic shutdown checkpoint at X, as if it had been stopped
 * there.
 */
export interface StartPoint {
  readonly state: ControlState;
  /** The checkpoint record, laid out at X: the first bytes of the new epoch. */
  readonly checkpoint: PlacedRecord;
  /** C: end of the checkpoint record. The data directory is as of this LSN. */
  readonly lsn: Lsn;
  readonly controlFile: Buffer;
}

/**
 * Builds the checkpoint that a clean shutdown at X would have written. Transactions in progress at X are
 * lost.
 */
export function makeStartPoint(state: ControlState, recoveryLsn: Lsn, timeSeconds: number): StartPoint {
  const { segmentSize } = state;
  const recordLsn = recordStartAt(recoveryLsn, segmentSize);
  const checkpoint = shutdownCheckpoint(state, recordLsn, timeSeconds);
  const raw = encodeRecord({
    rmid: Rmgr.XLOG,
    info: XLOG_CHECKPOINT_SHUTDOWN,
    xid: 0,
    prevLsn: state.lastRecordLsn,
    mainData: encodeCheckpoint(checkpoint, state),
  });
  const placed = placeRecord(raw, recoveryLsn, pageIdentity(state));
  const controlFile = buildControlFile(state, { checkpointLsn: recordLsn, checkpoint, timeSeconds });
  return { state, checkpoint: placed, lsn: placed.endLsn, controlFile };
}

/** Reads the WAL in [begin, end). */
export type ReadLog = (begin: Lsn, end: Lsn) => Promise<Buffer>;

/** Small enough to arrive in one response, whose buffer is then used without copying. */
const PIECE_BYTES = 1024 * 1024;

/**
 * The WAL that a start needs, from the beginning of the segment in which writing continues after X. Reading
 * begins at once, while the caller waits for something else. It stays in pieces, because copying it into
 * fresh memory takes as long as reading it.
 */
export class EarlyLog {
  private readonly pieces: Promise<readonly Buffer[]>;

  /** If `end`, which is X, is the end of a segment, the WAL continues in the next one. */
  constructor(
    private readonly readLog: ReadLog,
    private readonly end: Lsn,
    private readonly segmentSize: number,
  ) {
    this.pieces = this.readPieces(this.segmentStart(end), end);
    this.pieces.catch(() => undefined); // readers get the error
  }

  /** Reads [begin, end) from any part of the WAL. */
  readonly read = async (begin: Lsn, end: Lsn): Promise<Buffer> => {
    const first = this.segmentStart(this.end);
    if (begin < first || end > this.end) return this.readLog(begin, end);
    const parts: Buffer[] = [];
    let at: number = first;
    for (const piece of await this.pieces) {
      if (at + piece.length > begin && at < end)
        parts.push(piece.subarray(Math.max(0, begin - at), Math.min(piece.length, end - at)));
      at += piece.length;
    }
    return parts.length === 1 ? parts[0]! : Buffer.concat(parts);
  };

  /**
   * Reads up to `end`, which is X or later, from the beginning of the segment in which writing then
   * continues.
   */
  async segmentUpTo(end: Lsn): Promise<{ begin: Lsn; pieces: readonly Buffer[] }> {
    const begin = this.segmentStart(end);
    if (begin !== this.segmentStart(this.end)) return { begin, pieces: await this.readPieces(begin, end) };
    return { begin, pieces: [...(await this.pieces), ...(await this.readPieces(this.end, end))] };
  }

  private async readPieces(begin: Lsn, end: Lsn): Promise<readonly Buffer[]> {
    const pieces: Buffer[] = [];
    for (let at = begin; at < end; at = lsn(at + PIECE_BYTES))
      pieces.push(await this.readLog(at, lsn(Math.min(end, at + PIECE_BYTES))));
    return pieces;
  }

  private segmentStart(at: Lsn): Lsn {
    return lsn(Math.floor(at / this.segmentSize) * this.segmentSize);
  }
}

/**
 * Returns the WAL segments in which PostgreSQL continues: the real WAL up to X, then the checkpoint record,
 * which may begin in one segment and end in the next.
 */
export async function startSegments(
  log: EarlyLog,
  point: StartPoint,
  recoveryLsn: Lsn,
): Promise<WalSegment[]> {
  const { segmentSize, checkpoint } = point.state;
  const { begin, pieces } = await log.segmentUpTo(recoveryLsn);
  const segments: { name: string; parts: Buffer[] }[] = [];
  let at: number = begin;
  for (let rest of [...pieces, point.checkpoint.bytes])
    while (rest.length > 0) {
      if (at % segmentSize === 0)
        segments.push({ name: walFileName(checkpoint.thisTimeLineId, lsn(at), segmentSize), parts: [] });
      const part = rest.subarray(0, segmentSize - (at % segmentSize));
      segments.at(-1)!.parts.push(part);
      at += part.length;
      rest = rest.subarray(part.length);
    }
  return segments;
}

/** Whether the WAL's last record is the statistics that a clean stop saved. Only then are they valid at X. */
export async function endsWithStatistics(
  readLog: ReadLog,
  state: ControlState,
  recoveryLsn: Lsn,
): Promise<boolean> {
  return (await finalStatistics(readLog, state, recoveryLsn)) !== null;
}

/** Returns the data of that record; null if the last record is another. */
export async function finalStatistics(
  readLog: ReadLog,
  state: ControlState,
  recoveryLsn: Lsn,
): Promise<Buffer | null> {
  if (state.lastRecordLsn === 0) return null;
  const decoder = new WalStreamDecoder({ startLsn: state.lastRecordLsn, segmentSize: state.segmentSize });
  decoder.push(await readLog(state.lastRecordLsn, recoveryLsn));
  const record = decoder.next();
  if (record?.rmid !== Rmgr.LogicalMessage) return null;
  const marker = Buffer.from(`${FILE_MESSAGE_PREFIX}\0{"name":"${STATISTICS_FILE}"`);
  return record.mainData.subarray(24, 24 + marker.length).equals(marker) ? record.mainData : null;
}
