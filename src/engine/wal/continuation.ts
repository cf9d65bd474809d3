/** The check that another server's WAL continues a volume's, and its division into whole records. */
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, lsn, maxAlign, type Lsn } from '../lsn.js';
import type { OfMajorVersion } from '../majors.js';
import { RecordBoundaryScanner } from './boundary.js';
import { WalStreamDecoder, type RecordSequence } from './stream.js';
import { Rmgr } from './types.js';

const COMPARED_BYTES_MAX = 64 * 1024;
/** The errors of a decoder that begins where no record does. */
const MISPLACED: readonly string[] = [
  'WAL_BAD_CONTRECORD',
  'WAL_BAD_HEADER',
  'WAL_BAD_LENGTH',
  'WAL_BAD_RMID',
];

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
 * from the storage nodes without a new epoch. For the same reason a record is checked before it is released.
 */
export class Continuation {
  /** The end of the bytes that were pushed. */
  position: Lsn;
  /** The time of the newest commit among them by the server's clock, in milliseconds since 1970; 0: none. */
  commitTimeMs = 0;
  private readonly compared: { begin: Lsn; end: Lsn };
  /** Why nothing more is released: FOLLOW_DIVERGED, WAL_*, or an error of `check`. */
  refusal: DbError | null = null;
  private readonly scanner: RecordBoundaryScanner;
  private readonly decoder: WalStreamDecoder;
  private readonly held: Buffer[] = [];
  private released: Lsn;

  /** `own`: the volume's WAL in comparedRange(). `check` may refuse a record by throwing. It has no padding. */
  constructor(
    private readonly from: WalEnd,
    private readonly own: Buffer,
    private readonly check: (record: RecordSequence) => void,
  ) {
    const { lastRecord: lastRecordLsn, end, segmentSize, postgresMajor } = from;
    this.compared = comparedRange(from);
    this.position = this.compared.begin;
    this.released = end;
    this.scanner = new RecordBoundaryScanner(end, segmentSize, (_, atMs) => (this.commitTimeMs = atMs));
    this.decoder = new WalStreamDecoder({ startLsn: end, segmentSize, postgresMajor, lastRecordLsn });
  }

  /** Whether the volume's last record has been received again. */
  get isCompared(): boolean {
    return this.position >= this.from.end;
  }

  /** Whether a new record has been released. */
  get hasAdvanced(): boolean {
    return this.released > this.from.end;
  }

  /** Returns the new WAL up to the last complete record, or up to a `refusal`. Throws NET_PG_PROTOCOL. */
  push(begin: Lsn, bytes: Buffer): Buffer[] {
    if (this.refusal) return [];
    if (begin !== this.position)
      throw new DbError(
        'NET_PG_PROTOCOL',
        `PostgreSQL sent WAL at ${formatLsn(begin)} instead of ${formatLsn(this.position)}`,
      );
    this.position = lsn(begin + bytes.length);
    const again = bytes.subarray(0, Math.max(0, this.compared.end - begin));
    const at = begin - this.compared.begin;
    if (!again.equals(this.own.subarray(at, at + again.length)))
      this.refusal = diverged(`its WAL differs at ${formatLsn(this.compared.begin)}`);
    const fresh = bytes.subarray(Math.max(0, this.from.end - begin));
    if (this.refusal || fresh.length === 0) return [];
    this.held.push(fresh);
    this.decoder.push(fresh);
    return this.release(this.checkRecords());
  }

  /** Returns the end of the last record that has passed. */
  private checkRecords(): Lsn {
    let passed = this.released;
    try {
      for (let records; (records = this.decoder.nextSequence(Rmgr.XLOG));)
        for (const record of eachOf(records)) {
          this.check(record);
          passed = record.endLsn;
        }
    } catch (err) {
      if (!isDbError(err)) throw err;
      const isOther = passed === this.from.end && this.showsOtherHistory(err);
      this.refusal = isOther
        ? diverged(`its WAL does not continue at ${formatLsn(passed)}: ${err.message}`)
        : err;
    }
    return passed;
  }

  /** Unless the last record was found equal, the next one may be sought in the middle of another. */
  private showsOtherHistory({ code }: DbError): boolean {
    const isEqual = this.own.length > 0 && this.compared.end === this.from.end;
    return code === 'WAL_BAD_PREV' || (!isEqual && MISPLACED.includes(code));
  }

  private release(upTo: Lsn): Buffer[] {
    const pieces: Buffer[] = [];
    while (this.released < upTo) {
      const next = this.held.shift()!;
      const piece = next.subarray(0, upTo - this.released);
      if (piece.length < next.length) this.held.unshift(next.subarray(piece.length));
      pieces.push(piece);
      this.scanner.push(this.released, piece);
      this.released = lsn(this.released + piece.length);
    }
    return pieces;
  }
}

function* eachOf(records: RecordSequence): Generator<RecordSequence> {
  const { memory, at, postgresMajor } = records;
  let { prevLsn } = records;
  for (let done = 0; done < records.length;) {
    const length = memory.words.getUint32(at + done, true);
    const next = done + maxAlign(length);
    const startLsn = lsn(records.startLsn + done);
    const endLsn = next < records.length ? lsn(records.startLsn + next) : records.endLsn;
    yield { memory, at: at + done, length, prevLsn, startLsn, endLsn, postgresMajor };
    [done, prevLsn] = [next, startLsn];
  }
}

export function diverged(how: string): DbError {
  return new DbError('FOLLOW_DIVERGED', `the source has another history than main: ${how}`, {
    reaction: 'usage',
    hint: 'If it was restored, or has failed over to a standby that was behind, return to the last common point: "aurora follow start URL --rewind". If it has not begun a timeline, make a new copy.',
  });
}
