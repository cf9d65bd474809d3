/** The scanner with which a writer finds record boundaries in the WAL that PostgreSQL sends. */
import { DbError } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, maxAlign, type Lsn } from '../lsn.js';
import { majorWith } from '../majors.js';
import { copyBytes, readU32 } from '../page/bytes.js';
import { XLOG_BLCKSZ as PAGE } from '../page/constants.js';
import {
  ID_DATA_SHORT,
  ID_ORIGIN,
  LONG_PAGE_HEADER,
  MAX_RECORD_LENGTH,
  RECORD_HEADER,
  SHORT_PAGE_HEADER,
  XLOG_SWITCH,
} from './format.js';
import { bearsOnSequences, SEQUENCE_PREFIX, type SequencesAhead } from './sequences-ahead.js';
import { mayBeginTimeline, TIMELINE_AT } from './timeline-switch.js';
import { Rmgr } from './types.js';

/**
 * Bytes of a commit record up to its time: its header, an origin (3 bytes), the length of its data (up to 5),
 * and the time (8).
 */
const COMMIT_PREFIX = RECORD_HEADER + 16;
/** Bytes of a record that may begin a timeline, up to the end of its number. The length of its data takes two. */
const TIMELINE_PREFIX = RECORD_HEADER + 2 + TIMELINE_AT + 4;
/** Offset of the low byte of xlp_info in a page's header. */
const PAGE_INFO_AT = 2;
/** XLOG_XACT_COMMIT and XLOG_XACT_COMMIT_PREPARED, in info & XLOG_XACT_OPMASK (access/xact.h). */
const COMMIT_OPS = [0x00, 0x30];
const XACT_OPMASK = 0x70;
/** Milliseconds from 1970 to 2000, where PostgreSQL's times begin. */
const PG_EPOCH_MS = 946_684_800_000;

/**
 * Finds where records end in a stream of WAL without decoding them: it reads only each record's header, the time of a
 * commit, the timeline of a checkpoint, and the file of a sequence. The writer needs it because the commit LSN may only stop at a record boundary. Bytes
 * are trusted (they come from PostgreSQL itself); storage checks the records that it replays. Throws
 * WAL_BAD_LENGTH.
 */
export class RecordBoundaryScanner {
  /** End of the last complete record seen, as PostgreSQL stamps it on pages. */
  recordEnd: Lsn;
  /** Start of that record; 0 before the first one. */
  recordStart: Lsn = INVALID_LSN;
  /** Position of the next record's header once it is known. */
  private nextRecord: number;
  /**
   * Header bytes of the record at nextRecord received so far (a header may be split by a chunk or a page
   * boundary).
   */
  private readonly header = Buffer.alloc(Math.max(COMMIT_PREFIX, TIMELINE_PREFIX, SEQUENCE_PREFIX));
  private headerBytes = 0;
  /** End of the record whose header is complete, or 0. */
  private pendingEnd = 0;
  /** End of its own bytes. After those of a SWITCH, the segment may hold anything. */
  private pendingBytesEnd = 0;
  /** The pages before this one are known to continue their records. */
  private uncheckedPage = 0;
  /** The last two bytes that were pushed, which may be a page's magic number. */
  private lastBytes = 0;

  /** `start` is a record boundary. */
  constructor(
    start: Lsn,
    private readonly segmentSize: number,
    /** Called with the end of each commit record, and its time in milliseconds since 1970. */
    private readonly onCommit?: (end: Lsn, atMs: number) => void,
    /** Called for each record that may begin a timeline, with the end of the record before it. */
    private readonly onTimeline?: (timeline: number, at: Lsn) => void,
    private readonly sequences?: Pick<SequencesAhead, 'note'>,
  ) {
    this.recordEnd = start;
    this.nextRecord = this.skipPageHeader(start);
  }

  /** WAL bytes at `begin`, contiguous with those before. */
  push(begin: Lsn, bytes: Buffer): void {
    this.scan(begin, bytes);
    this.lastBytes = this.twoBytesBefore(bytes, bytes.length);
  }

  private twoBytesBefore(bytes: Buffer, at: number): number {
    if (at >= 2) return bytes[at - 2]! | (bytes[at - 1]! << 8);
    return at === 1 ? (this.lastBytes >>> 8) | (bytes[0]! << 8) : this.lastBytes;
  }

  private scan(begin: Lsn, bytes: Buffer): void {
    const end = begin + bytes.length;
    for (;;) {
      if (this.pendingEnd !== 0) {
        if (this.dropAborted(begin, bytes, this.pendingBytesEnd)) continue;
        if (this.pendingEnd > end) return;
        this.recordStart = this.nextRecord as Lsn;
        this.recordEnd = this.pendingEnd as Lsn;
        this.nextRecord = this.skipPageHeader(this.pendingEnd);
        this.pendingEnd = 0;
      }
      if (this.headerBytes === 0) this.skipShortRecords(begin, bytes);
      const wanted = this.wantedBytes();
      if (this.dropAborted(begin, bytes, this.advance(this.nextRecord, wanted))) continue;
      if (!this.readHeader(begin, bytes, end, wanted)) return;
      const recordEnd = this.endOfRecord();
      if (this.wantedBytes() > wanted) continue;
      if (this.isCommit()) this.onCommit?.(recordEnd as Lsn, this.commitTimeMs());
      if (this.isOfSequences()) this.sequences!.note(this.header, recordEnd as Lsn);
      else if (wanted === TIMELINE_PREFIX)
        this.onTimeline?.(this.header.readUInt32LE(TIMELINE_PREFIX - 4), this.recordEnd);
      this.pendingBytesEnd = recordEnd;
      this.pendingEnd = this.isSwitch()
        ? Math.ceil(recordEnd / this.segmentSize) * this.segmentSize
        : recordEnd;
      this.headerBytes = 0;
    }
  }

  /** How much of the record at nextRecord is needed, as far as that is known. */
  private wantedBytes(): number {
    const { header } = this;
    if (this.headerBytes < RECORD_HEADER) return RECORD_HEADER;
    if (this.onCommit && this.isCommit()) return Math.min(COMMIT_PREFIX, header.readUInt32LE(0));
    if (this.isOfSequences()) return Math.min(SEQUENCE_PREFIX, header.readUInt32LE(0));
    const isWanted = this.onTimeline && mayBeginTimeline(header[17]!, header[16]!);
    return isWanted ? Math.min(TIMELINE_PREFIX, header.readUInt32LE(0)) : RECORD_HEADER;
  }

  /**
   * A server that has crashed within a record continues on the first page that it lacks, and marks that page. If one
   * before `until` is marked, the record at nextRecord is dropped, and the result is true.
   */
  private dropAborted(begin: number, bytes: Buffer, until: number): boolean {
    let page = Math.max(this.uncheckedPage, this.nextRecord - (this.nextRecord % PAGE) + PAGE);
    for (; page < until && page + PAGE_INFO_AT < begin + bytes.length; page += PAGE) {
      this.uncheckedPage = page + PAGE;
      const infoAt = page + PAGE_INFO_AT - begin;
      const major = majorWith('walMagic', this.twoBytesBefore(bytes, infoAt));
      if (!major || (bytes[infoAt]! & major.walPageFlags.overwrites) === 0) continue;
      this.nextRecord = this.skipPageHeader(page);
      this.pendingEnd = this.headerBytes = 0;
      return true;
    }
    return false;
  }

  /**
   * Skips the records that lie entirely within `bytes` and within one page, and of which only the length
   * matters. That is nearly all of them.
   */
  private skipShortRecords(begin: number, bytes: Buffer): void {
    let at = this.nextRecord - begin;
    const until = Math.min(bytes.length, at + PAGE - (this.nextRecord % PAGE));
    let last = -1;
    while (at >= 0 && at + RECORD_HEADER <= until) {
      const length = readU32(bytes, at);
      const next = at + ((length + 7) & ~7);
      const rmid = bytes[at + 17];
      if (length < RECORD_HEADER || length > PAGE || next > until) break;
      if (rmid === Rmgr.XLOG || rmid === Rmgr.Transaction || rmid === Rmgr.Sequence || rmid === Rmgr.Database)
        break;
      last = at;
      at = next;
    }
    if (last < 0) return;
    this.recordStart = (begin + last) as Lsn;
    this.recordEnd = (begin + at) as Lsn;
    this.nextRecord = this.skipPageHeader(begin + at);
  }

  /** Collects the first `wanted` bytes of the record at nextRecord; false when more bytes are needed. */
  private readHeader(begin: number, bytes: Buffer, end: number, wanted: number): boolean {
    if (this.headerBytes >= wanted) return true;
    let position = this.skipPageHeader(this.advance(this.nextRecord, this.headerBytes));
    while (this.headerBytes < wanted) {
      const available = Math.min(wanted - this.headerBytes, PAGE - (position % PAGE), end - position);
      if (available <= 0) return false;
      copyBytes(bytes, this.header, this.headerBytes, position - begin, position - begin + available);
      this.headerBytes += available;
      position = this.skipPageHeader(position + available);
    }
    return true;
  }

  private isOfSequences(): boolean {
    return this.sequences !== undefined && bearsOnSequences(this.header[17]!, this.header[16]!);
  }

  private isCommit(): boolean {
    return this.header[17] === Rmgr.Transaction && COMMIT_OPS.includes(this.header[16]! & XACT_OPMASK);
  }

  /** A commit record has no blocks, and its data begins with the time: i64 microseconds since 2000. */
  private commitTimeMs(): number {
    let at = RECORD_HEADER + (this.header[RECORD_HEADER] === ID_ORIGIN ? 3 : 0);
    at += this.header[at] === ID_DATA_SHORT ? 2 : 5;
    return (this.header.readInt32LE(at + 4) * 2 ** 32 + this.header.readUInt32LE(at)) / 1000 + PG_EPOCH_MS;
  }

  private endOfRecord(): number {
    const length = this.header.readUInt32LE(0);
    if (length < RECORD_HEADER || length > MAX_RECORD_LENGTH) {
      throw new DbError(
        'WAL_BAD_LENGTH',
        `record at ${formatLsn(this.nextRecord)} claims a length of ${length} bytes`,
      );
    }
    return maxAlign(this.advance(this.nextRecord, length));
  }

  private isSwitch(): boolean {
    return this.header[17] === Rmgr.XLOG && (this.header[16]! & 0xf0) === XLOG_SWITCH;
  }

  /**
   * Position after `count` record bytes from `position` on. Ends on a raw page boundary rather than after the
   * next page's header.
   */
  private advance(position: number, count: number): number {
    let at = position;
    let left = count;
    while (left > 0) {
      at = this.skipPageHeader(at);
      const step = Math.min(left, PAGE - (at % PAGE));
      at += step;
      left -= step;
    }
    return at;
  }

  private skipPageHeader(position: number): number {
    if (position % PAGE !== 0) return position;
    return position + (position % this.segmentSize === 0 ? LONG_PAGE_HEADER : SHORT_PAGE_HEADER);
  }
}
