/**
 * Reads WAL backwards, in pieces. This is for callers that care most about the newest records, and do not
 * know in advance how far back they will have time to go.
 */
import type { Lsn } from '../lsn.js';
import type { OfMajorVersion } from '../majors.js';
import { XLOG_BLCKSZ } from '../page/constants.js';
import { LONG_PAGE_HEADER } from './format.js';
import { isUnusedPage, parsePageHeader } from './page-header.js';
import { WalStreamDecoder, type WalStreamOptions } from './stream.js';
import type { WalRecord } from './types.js';

const PIECE_BYTES = 1024 * 1024;

export interface LogPart extends OfMajorVersion {
  /** First LSN that can be read. */
  readonly start: Lsn;
  /** End of a record. */
  readonly end: Lsn;
  readonly segmentSize: number;
  read(begin: Lsn, end: Lsn): Promise<Buffer>;
}

/**
 * The records of each piece in their order, the newest piece first; those that `wanted` leaves out cost
 * almost nothing. Pieces begin at multiples of `pieceBytes`, and the next one is read meanwhile. Throws as
 * `read` and WalStreamDecoder.next().
 */
export async function* recordsBackwards(
  log: LogPart,
  wanted?: WalStreamOptions['wanted'],
  pieceBytes = PIECE_BYTES,
): AsyncGenerator<WalRecord[]> {
  const { segmentSize, postgresMajor } = log;
  const start = pageAfter(log.start);
  const beginOf = (end: number): Lsn => {
    let begin = end;
    for (let i = Math.ceil(end / pieceBytes) - 1; begin >= end && begin > start; i--)
      begin = Math.max(start, pageAfter(i * pieceBytes));
    return begin as Lsn;
  };
  const read = (end: Lsn): Promise<Buffer> | null => {
    if (end <= start) return null;
    const reading = log.read(beginOf(end), end);
    reading.catch(() => undefined); // thrown where it is awaited, if it ever is
    return reading;
  };
  /** The bytes after the current piece, up to the first record that was already returned. */
  let rest: readonly Buffer[] = [];
  let { end } = log;
  for (let reading = read(end); reading;) {
    const piece = await reading;
    const begin = beginOf(end);
    reading = read(begin);
    end = begin;
    const first = firstRecord(piece, begin, segmentSize);
    if (first === null || first >= begin + piece.length) {
      rest = [piece, ...rest]; // the rest of a record that begins in an earlier piece
      continue;
    }
    const decoder = new WalStreamDecoder({ startLsn: first, segmentSize, postgresMajor, wanted });
    for (const part of [piece.subarray(first - begin), ...rest]) decoder.push(part);
    const records: WalRecord[] = [];
    for (let rec = decoder.next(); rec; rec = decoder.next()) records.push(rec);
    yield records;
    rest = [piece.subarray(0, first - begin)];
  }
}

function pageAfter(at: number): number {
  return Math.ceil(at / XLOG_BLCKSZ) * XLOG_BLCKSZ;
}

/** The start of the first record in WAL that begins at a page boundary, or null if there is none. */
function firstRecord(log: Buffer, begin: Lsn, segmentSize: number): Lsn | null {
  for (let at = 0; at + LONG_PAGE_HEADER <= log.length; at += XLOG_BLCKSZ) {
    if (isUnusedPage(log.subarray(at), (begin + at) as Lsn, segmentSize)) continue;
    const { size, remLen } = parsePageHeader(log.subarray(at), (begin + at) as Lsn, {
      segmentSize,
      timeline: 0,
    });
    if (remLen === 0) return (begin + at) as Lsn;
    if (size + remLen > XLOG_BLCKSZ) continue;
    const next = at + Math.ceil((size + remLen) / 8) * 8;
    // Zeros follow if the continued record is a SWITCH.
    if (next + 4 > log.length || log.readUInt32LE(next) !== 0) return (begin + next) as Lsn;
  }
  return null;
}
