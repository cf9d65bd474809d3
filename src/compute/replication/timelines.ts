/**
 * The timelines of the WAL that a replica is sent. A volume's WAL is one stream, in which a record begins each new
 * timeline: that of a promotion, here or on a server that the volume follows. A standby must know of the timeline
 * before it reads that record.
 */
import { historyFile, OTHER_HISTORY, type Timeline } from '../../engine/copies/timeline.js';
import { DbError } from '../../base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import { RecordBoundaryScanner } from '../../engine/wal/boundary.js';

export interface TimelinesStart {
  /** The newest timeline that the standby's data directory knows. */
  readonly timeline: Timeline;
  /** A record boundary, from which on the standby is sent all WAL. */
  readonly lsn: Lsn;
  /** The standby's control file says on which timeline this lies. */
  readonly minRecoveryPoint: Lsn;
}

export class Timelines {
  private known: Timeline;
  private scanned: Lsn;
  private readonly scanner: RecordBoundaryScanner;

  constructor(
    private readonly start: TimelinesStart,
    segmentSize: number,
  ) {
    this.known = start.timeline;
    this.scanned = start.lsn;
    this.scanner = new RecordBoundaryScanner(start.lsn, segmentSize, undefined, (id, at) =>
      this.note(id, at),
    );
  }

  get newest(): number {
    return this.known.id;
  }

  /** Where a timeline ends, and which one follows it. Null for the newest, and for one of another history. */
  endOf(timeline: number): { end: Lsn; next: number } | null {
    const { id, ancestors } = this.known;
    const i = ancestors.findIndex((ancestor) => ancestor.timeline === timeline);
    return i < 0 ? null : { end: ancestors[i]!.end, next: ancestors[i + 1]?.timeline ?? id };
  }

  /** The content of a timeline's history file. */
  history(id: number): string {
    if (id !== this.newest && !this.endOf(id)) return OTHER_HISTORY;
    const ancestors = this.known.ancestors.filter(({ timeline }) => timeline < id);
    return historyFile({ id, ancestors }).content.toString();
  }

  /** Reads WAL before it is sent, which it may be repeatedly. Throws REPLICA_NO_CHECKPOINT, WAL_BAD_LENGTH. */
  scan(begin: Lsn, bytes: Buffer): void {
    const end = lsn(begin + bytes.length);
    if (end <= this.scanned) return;
    if (begin > this.scanned)
      throw new DbError('INTERNAL', `the standby has skipped the WAL at ${formatLsn(this.scanned)}`);
    this.scanner.push(this.scanned, bytes.subarray(this.scanned - begin));
    this.scanned = end;
  }

  private note(id: number, at: Lsn): void {
    if (id <= this.newest) return;
    // PostgreSQL would panic. By the next start, storage has applied the record and reports the timeline.
    if (at < this.start.minRecoveryPoint)
      throw new DbError('REPLICA_NO_CHECKPOINT', `timeline ${id} began at ${formatLsn(at)} during its start`);
    const ended = { timeline: this.newest, end: at, reason: 'promoted' };
    this.known = { id, ancestors: [...this.known.ancestors, ended] };
  }
}
