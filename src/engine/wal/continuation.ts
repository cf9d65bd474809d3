/** The check that another server's WAL continues a volume's, and its division into whole records. */
import { DbError, isDbError } from '../errors.js';
import { formatLsn, lsn, type Lsn } from '../lsn.js';
import type { OfMajorVersion } from '../majors.js';
import { RecordBoundaryScanner } from './boundary.js';
import { WalStreamDecoder } from './stream.js';

const COMPARED_BYTES_MAX = 64 * 1024;

/** The end of a volume's WAL. */
export interface WalEnd extends OfMajorVersion {
  readonly lastRecord: Lsn;
  readonly end: Lsn;
  readonly segmentSize: number;
}

/**
 * The part of the last record that is fetched again. It lies in the last segment, because a slot at the end
 * keeps no earlier one. So it is empty if the WAL ends with a segment.
 */
export function comparedRange({ lastRecord, end, segmentSize }: WalEnd): { begin: Lsn; end: Lsn } {
  const begin = lsn(Math.max(lastRecord, end - (end % segmentSize)));
  return { begin, end: lsn(Math.min(end, begin + COMPARED_BYTES_MAX)) };
}

/**
 * Takes a server's WAL from the beginning of comparedRange() on. Copies of one database share both system
 * identifier and timeline, so only the bytes can tell whether it is the same history: the last record must be
 * equal, and the next one must link to it.
 *
 * A part of a record is held back. It may never be completed, and the next connection could not take it back
 * from the storage nodes without a new epoch.
 */
export class Continuation {
  /** The end of the bytes that were pushed. */
  position: Lsn;
  /** The time of the newest commit among them by the server's clock, in milliseconds since 1970; 0: none. */
  commitTimeMs = 0;
  private readonly compared: { begin: Lsn; end: Lsn };
  private readonly scanner: RecordBoundaryScanner;
  /** Null once the first new record has been checked. */
  private first: WalStreamDecoder | null;
  private readonly held: Buffer[] = [];
  private released: Lsn;

  /** `own`: the volume's WAL in comparedRange(). */
  constructor(
    private readonly from: WalEnd,
    private readonly own: Buffer,
  ) {
    const { lastRecord, end, segmentSize, postgresMajor } = from;
    this.compared = comparedRange(from);
    this.position = this.compared.begin;
    this.released = end;
    this.scanner = new RecordBoundaryScanner(end, segmentSize, (_, atMs) => (this.commitTimeMs = atMs));
    this.first = new WalStreamDecoder({
      startLsn: end,
      segmentSize,
      postgresMajor,
      lastRecordLsn: lastRecord,
    });
  }

  /** Whether the volume's last record has been received again. */
  get isCompared(): boolean {
    return this.position >= this.from.end;
  }

  /** Returns the new WAL up to the last complete record. Throws FOLLOW_DIVERGED, NET_PG_PROTOCOL. */
  push(begin: Lsn, bytes: Buffer): Buffer[] {
    if (begin !== this.position)
      throw new DbError(
        'NET_PG_PROTOCOL',
        `PostgreSQL sent WAL at ${formatLsn(begin)} instead of ${formatLsn(this.position)}`,
      );
    this.position = lsn(begin + bytes.length);
    const again = bytes.subarray(0, Math.max(0, this.compared.end - begin));
    const at = begin - this.compared.begin;
    if (!again.equals(this.own.subarray(at, at + again.length)))
      throw diverged(`its WAL differs at ${formatLsn(this.compared.begin)}`);
    const fresh = bytes.subarray(Math.max(0, this.from.end - begin));
    if (fresh.length === 0) return [];
    this.held.push(fresh);
    try {
      this.first?.push(fresh);
      if (this.first?.next()) this.first = null;
      this.scanner.push(lsn(this.position - fresh.length), fresh);
    } catch (cause) {
      if (!isDbError(cause)) throw cause;
      throw diverged(`its WAL does not continue at ${formatLsn(this.released)}: ${cause.message}`);
    }
    return this.first ? [] : this.release();
  }

  private release(): Buffer[] {
    const pieces: Buffer[] = [];
    for (let left = this.scanner.recordEnd - this.released; left > 0;) {
      const next = this.held.shift()!;
      if (next.length > left) this.held.unshift(next.subarray(left));
      pieces.push(next.subarray(0, left));
      left -= next.length;
    }
    this.released = this.scanner.recordEnd;
    return pieces;
  }
}

export function diverged(how: string): DbError {
  return new DbError('FOLLOW_DIVERGED', `the source has another history than main: ${how}`, {
    reaction: 'usage',
    hint: 'If it was restored, or has failed over to a standby that was behind, return to the last common point: "aurora follow start URL --rewind". If it has not begun a timeline, make a new copy.',
  });
}
