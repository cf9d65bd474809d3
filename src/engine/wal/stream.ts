/**
 * Decodes a stream of WAL bytes, split anywhere, into records (xlogreader.c XLogDecodeNextRecord and its page
 * checks).
 *
 * Where records lie, in short: each starts at a multiple of 8; each 8192-byte page begins with a header,
 * which may fall anywhere inside a record; a record that ends exactly on a page boundary ends *there*, and
 * the next one begins after the header. A SWITCH record ends its segment. What is left of it is zeros, page
 * headers included, or the former content of a recycled file if the server crashed before it wrote them.
 *
 * A record is returned when every byte up to its end LSN (padding, and the rest after a SWITCH) has been
 * pushed. So `position` never runs ahead of the bytes received, and a new decoder can start there.
 */
import { DbError } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, maxAlign, type Lsn } from '../lsn.js';
import type { OfMajorVersion } from '../majors.js';
import { XLOG_BLCKSZ } from '../page/constants.js';
import { ChunkQueue } from './chunks.js';
import { recordCrcAt } from './crc32c.js';
import { bad, checkRecordCrc, checkRecordHeader, checkRecordLength, decodeRecord } from './decode.js';
import { isSegmentSize, RECORD_HEADER, u32, u64, XLOG_OVERWRITE_CONTRECORD, XLOG_SWITCH } from './format.js';
import { Memory, NO_MEMORY } from './memory.js';
import { pageHeaderSize, parsePageHeader } from './page-header.js';
import { Rmgr, type WalRecord } from './types.js';

/** Without `postgresMajor`, the first page header tells it. Records before that header then count as those of 18. */
export interface WalStreamOptions extends OfMajorVersion {
  /**
   * A record boundary: a record's start, a record's end as stamped on pages, or a page or segment boundary
   * between records.
   */
  startLsn: Lsn;
  segmentSize: number;
  /** Checked against the long page headers when given. */
  systemId?: bigint;
  /** Timeline of the WAL just before startLsn; pages of an earlier one are refused. */
  timeline?: number;
  /**
   * Start of the record that ends at startLsn, to check the first record's xl_prev; `lastRecordLsn` of a
   * former decoder.
   */
  lastRecordLsn?: Lsn;
  /**
   * Set this to look at nothing after a SWITCH, as PostgreSQL does. By default a record that links to the SWITCH
   * is refused there, because it would be lost.
   */
  recycledFiles?: boolean;
  /**
   * Records by resource manager and info (flags of PostgreSQL's own included) that are to be returned. Most
   * others are skipped without decoding; some may still be returned.
   */
  wanted?: ((rmid: number, info: number) => boolean) | undefined;
}

/** Consumes records in place, without decoding them; see WalStreamDecoder.offer(). */
export interface RecordTaker {
  /**
   * Whether it would take the record of `length` bytes at `at`, which may be damaged. It must reject every
   * SWITCH, and every record that decodeRecord() would refuse for a reason other than its checksum.
   */
  wants(log: DataView, at: number, length: number): boolean;
  /** Takes the record that wants() has just accepted. It lies `offset` bytes into the current sequence. */
  take(offset: number, length: number, xid: number, endLsn: Lsn): void;
  /** Ends a sequence of records that were taken. These are their bytes, with the padding after each. */
  taken(stretch: Uint8Array): void;
}

/**
 * Consecutive records whose links and checksums are right, each at a multiple of 8 from the first. They have
 * not been decoded, and may be invalid otherwise.
 */
export interface RecordSequence extends OfMajorVersion {
  readonly memory: Memory;
  readonly at: number;
  readonly length: number;
  /** xl_prev and start of the first record. The others follow it without a page header in between. */
  readonly prevLsn: Lsn;
  readonly startLsn: Lsn;
  /** End of the last one. */
  readonly endLsn: Lsn;
}

/**
 * Records that span pages or chunks are assembled in a buffer of at least this size, because allocating one
 * for each costs more than the copy. A buffer that has grown beyond the second size is not used again.
 */
const JOINED_BYTES = 64 * 1024;
const JOINED_BYTES_KEPT = 1024 * 1024;

/** Bytes of a record's header up to the end of xl_prev. */
const LINK_END = 16;

/** A record of which only a part has been seen. */
interface Partial {
  startLsn: Lsn;
  total: number;
  have: number;
  headerChecked: boolean;
}

export class WalStreamDecoder {
  private readonly segmentSize: number;
  private readonly systemId: bigint | undefined;
  private readonly recycledFiles: boolean;
  private readonly wanted: WalStreamOptions['wanted'];
  private readonly chunks = new ChunkQueue();
  /** LSN of the next byte to consume. */
  private at: Lsn;
  /** End of the page that `at` lies in; equal to `at` when the next thing is a page header. */
  private pageEnd: Lsn;
  private partial: Partial | null = null;
  /** A SWITCH record waiting for the bytes up to its segment's end. */
  private switching: RecordSequence | null = null;
  /** The place after that record is still to be checked. */
  private mayHideRecord = false;
  /**
   * The page just entered promises an OVERWRITE_CONTRECORD; the LSN is the dropped record's, 0 if it was not
   * seen.
   */
  private overwrite: { lsn: Lsn } | null = null;
  private failure: unknown = null;
  private lastStart: Lsn;
  private lastEnd: Lsn;
  private lastTimeline: number;
  private major: number | undefined;
  /** The first chunk; see head. */
  private chunk = NO_MEMORY;
  /** The partial record is assembled here, from `joinedAt` on. Records before that are in use. */
  private joined = NO_MEMORY;
  private joinedAt = 0;

  /** Throws WAL_BAD_LSN when startLsn cannot be a record boundary, WAL_BAD_SEGMENT_SIZE. */
  constructor(options: WalStreamOptions) {
    const { startLsn, segmentSize } = options;
    if (!isSegmentSize(segmentSize))
      throw new DbError('WAL_BAD_SEGMENT_SIZE', `not a WAL segment size: ${segmentSize} bytes`, {
        reaction: 'usage',
      });
    if (!isRecordBoundary(startLsn, segmentSize))
      throw new DbError('WAL_BAD_LSN', `no WAL record can begin at ${formatLsn(startLsn)}`, {
        reaction: 'usage',
      });
    this.segmentSize = segmentSize;
    this.systemId = options.systemId;
    this.recycledFiles = options.recycledFiles ?? false;
    this.wanted = options.wanted;
    this.at = startLsn;
    this.pageEnd = (Math.ceil(startLsn / XLOG_BLCKSZ) * XLOG_BLCKSZ) as Lsn;
    this.lastStart = options.lastRecordLsn ?? INVALID_LSN;
    this.lastEnd = startLsn;
    this.lastTimeline = options.timeline ?? 0;
    this.major = options.postgresMajor;
  }

  /** End of the last complete record, as stamped on pages; decoding can resume here. */
  get position(): Lsn {
    return this.lastEnd;
  }

  /** Start of the last complete record, for xl_prev; 0 before the first. */
  get lastRecordLsn(): Lsn {
    return this.lastStart;
  }

  /** End of the bytes pushed so far. */
  get pushedLsn(): Lsn {
    return (this.at + this.chunks.length) as Lsn;
  }

  /** Timeline of the last page header read; 0 before the first (unless given). */
  get timeline(): number {
    return this.lastTimeline;
  }

  /** That of the last page header read, or else the one that was given. */
  get postgresMajor(): number | undefined {
    return this.major;
  }

  /**
   * Adds the bytes that follow those pushed before. They must not change as long as records decoded from them
   * are in use.
   */
  push(bytes: Buffer): void {
    this.chunks.push(bytes);
  }

  /**
   * The next record, or null when it is not complete yet. Throws WAL_BAD_PAGE, WAL_WRONG_SYSTEM,
   * WAL_BAD_CONTRECORD, WAL_BAD_PREV, WAL_BAD_SWITCH and the codes of decodeRecord; after an error the
   * decoder is unusable, and throws it again.
   */
  next(): WalRecord | null {
    if (this.failure !== null) throw this.failure;
    try {
      const found = this.step();
      if (found === null) return null;
      const record = decodeOne(found);
      if (found.memory === this.joined) this.joinedAt = maxAlign(found.at + found.length);
      this.passed(found);
      return record;
    } catch (err) {
      this.failure = err;
      throw err;
    }
  }

  /**
   * Like next(), but returns all records that lie together on a page, and does not decode them. Their bytes are
   * valid until the decoder is used again. A record of the resource manager `alone` comes by itself. @internal
   */
  nextSequence(alone: number): RecordSequence | null {
    if (this.failure !== null) throw this.failure;
    try {
      const whole = this.wholeRecords(alone);
      if (whole !== null) return whole;
      const found = this.step();
      if (found !== null) this.passed(found);
      return found;
    } catch (err) {
      this.failure = err;
      throw err;
    }
  }

  /**
   * Offers the next records to `taker` until it does not want one, or one is not whole on this page and in
   * this chunk; returns how many it took. A record with a wrong link or checksum is left to next(), which
   * reports it. When the taker throws, the decoder has not moved.
   */
  offer(taker: RecordTaker): number {
    if (this.failure !== null || this.partial || this.switching || this.overwrite) return 0;
    if (this.lastStart === INVALID_LSN) return 0;
    const { head, offset } = this.chunks;
    const log = this.head.words;
    const available = Math.min(head.length - offset, this.pageEnd - this.at) | 0;
    const first = this.at;
    let last: number = this.lastStart;
    let done = 0;
    let count = 0;
    for (; done + RECORD_HEADER <= available; count++) {
      const at = offset + done;
      const length = log.getInt32(at, true);
      if (length < RECORD_HEADER || length > available - done) break;
      const next = done + ((length + 7) & ~7);
      if (next > available || !taker.wants(log, at, length)) break;
      const prev = u64At(log, at + 8);
      if (prev !== last || recordCrcAt(log, at, length) !== log.getUint32(at + 20, true)) break;
      taker.take(done, length, log.getUint32(at + 4, true), (first + next) as Lsn);
      last = first + done;
      done = next;
    }
    if (count === 0) return 0;
    taker.taken(head.subarray(offset, offset + done));
    this.chunks.skip(done);
    this.lastStart = last as Lsn;
    this.at = this.lastEnd = (first + done) as Lsn;
    return count;
  }

  private get head(): Memory {
    const { head } = this.chunks;
    return this.chunk.bytes === head ? this.chunk : (this.chunk = new Memory(head));
  }

  private passed({ startLsn, endLsn }: RecordSequence): void {
    this.lastStart = startLsn;
    this.lastEnd = endLsn;
  }

  /** Consumes the ordinary records that lie whole on this page and in this chunk. step() handles all others. */
  private wholeRecords(alone: number): RecordSequence | null {
    if (this.partial || this.switching || this.overwrite || this.lastStart === INVALID_LSN) return null;
    const memory = this.head;
    const { words } = memory;
    const { offset, contiguous } = this.chunks;
    const { at: startLsn, lastStart: prevLsn } = this;
    const end = offset + (Math.min(contiguous, this.pageEnd - startLsn) & ~7);
    let last: number = prevLsn;
    let at = offset;
    while (at + RECORD_HEADER <= end) {
      const total = words.getInt32(at, true);
      const rmid = words.getUint8(at + 17);
      if (total < RECORD_HEADER || total > end - at || rmid === Rmgr.XLOG || rmid === alone) break;
      if (u64At(words, at + 8) !== last || !hasRightCrc(words, at, total)) break;
      last = startLsn + (at - offset);
      at += (total + 7) & ~7;
    }
    const length = at - offset;
    if (length === 0) return null;
    this.chunks.skip(length);
    this.lastStart = last as Lsn;
    this.at = this.lastEnd = (startLsn + length) as Lsn;
    return { memory, at: offset, length, prevLsn, startLsn, endLsn: this.at, postgresMajor: this.major };
  }

  /** Consumes the bytes of the next record. Null when more are needed first. */
  private step(): RecordSequence | null {
    for (;;) {
      if (this.switching !== null) return this.finishSwitch(this.switching);
      const { partial } = this;
      let found: RecordSequence | null = null;
      if (partial !== null && partial.have === partial.total) {
        found = this.finishPartial(partial);
        if (found === null) return null;
      } else if (this.at === this.pageEnd) {
        if (!this.enterPage()) return null;
      } else if (partial !== null) {
        if (!this.fillPartial(partial)) return null;
      } else if (!this.wanted || !this.passOver(this.wanted)) {
        if (this.chunks.length < 4) return null;
        found = this.wholeRecord();
        if (found === null) this.beginPartial();
      }
      if (found !== null && this.switching === null) return found;
    }
  }

  /** The common case: the record lies in one chunk and on one page, so it stays there. */
  private wholeRecord(): RecordSequence | null {
    const { head } = this;
    const { offset, contiguous } = this.chunks;
    if (contiguous < RECORD_HEADER) return null;
    const total = head.words.getInt32(offset, true);
    if (total < RECORD_HEADER || total > XLOG_BLCKSZ) return null;
    const padded = (total + 7) & ~7;
    const startLsn = this.at;
    if (padded > contiguous || padded > this.pageEnd - startLsn) return null;
    this.checkHeader(head, offset, startLsn);
    return this.finishRecord(head, offset, total, startLsn, padded);
  }

  /** Skips whole unwanted records on this page. False when there are none. */
  private passOver(wanted: NonNullable<WalStreamOptions['wanted']>): boolean {
    if (this.overwrite !== null) return false;
    const { head, offset } = this.chunks;
    const end = offset + Math.min(head.length - offset, this.pageEnd - this.at);
    let at = offset;
    while (at + RECORD_HEADER <= end) {
      const total = u32(head, at);
      const next = at + Math.ceil(total / 8) * 8;
      const [info, rmid] = [head[at + 16]!, head[at + 17]!];
      const isSwitch = rmid === 0 && (info & 0xf0) === XLOG_SWITCH;
      if (total < RECORD_HEADER || next > end || isSwitch || wanted(rmid, info)) break;
      this.lastStart = (this.at + at - offset) as Lsn;
      at = next;
    }
    if (at === offset) return false;
    this.chunks.skip(at - offset);
    this.at = this.lastEnd = (this.at + at - offset) as Lsn;
    return true;
  }

  private beginPartial(): void {
    const { chunks } = this;
    const total = chunks.contiguous >= 4 ? u32(chunks.head, chunks.offset) : u32(chunks.peek(4), 0);
    checkRecordLength(total, this.at);
    this.partial = { startLsn: this.at, total, have: 0, headerChecked: false };
    if (this.joined.bytes.length > JOINED_BYTES_KEPT) this.joined = NO_MEMORY;
  }

  /** Takes what this page holds of the record. False when more bytes are needed first. */
  private fillPartial(partial: Partial): boolean {
    const { chunks } = this;
    while (partial.have < partial.total && this.at < this.pageEnd) {
      const size = Math.min(partial.total - partial.have, this.pageEnd - this.at, chunks.contiguous) | 0;
      if (size === 0) return false;
      if (this.joinedAt + partial.have + size > this.joined.bytes.length) this.moveJoined(partial);
      this.joined.copy(this.joinedAt + partial.have, this.head, chunks.offset, size);
      chunks.skip(size);
      partial.have += size;
      this.at = (this.at + size) as Lsn;
    }
    if (!partial.headerChecked && partial.have >= RECORD_HEADER) {
      // Early, so that garbage is noticed before its supposed length has arrived.
      this.checkHeader(this.joined, this.joinedAt, partial.startLsn);
      partial.headerChecked = true;
    }
    return true;
  }

  /** Continues in a new buffer. It grows with the bytes that arrive, since the length may be garbage. */
  private moveJoined({ have, total }: Partial): void {
    const size = Math.max(JOINED_BYTES, Math.min(4 * have, total + JOINED_BYTES));
    const joined = new Memory(Buffer.allocUnsafeSlow(size));
    joined.copy(0, this.joined, this.joinedAt, have);
    this.joined = joined;
    this.joinedAt = 0;
  }

  /** All bytes are there; null while the padding after them is not. */
  private finishPartial({ total, startLsn }: Partial): RecordSequence | null {
    // Continuations begin right after a header, a multiple of 8, so the padded end follows from the position
    // alone.
    const pad = maxAlign(this.at) - this.at;
    if (this.chunks.length < pad) return null;
    this.partial = null;
    return this.finishRecord(this.joined, this.joinedAt, total | 0, startLsn, pad | 0);
  }

  /** Checks the record at `at` in `memory`, and consumes the `rest` bytes up to its end. */
  private finishRecord(
    memory: Memory,
    at: number,
    length: number,
    startLsn: Lsn,
    rest: number,
  ): RecordSequence {
    const { words } = memory;
    if (!hasRightCrc(words, at, length)) checkRecordCrc(memory.bytes.subarray(at, at + length), startLsn);
    this.chunks.skip(rest);
    this.at = (this.at + rest) as Lsn;
    const isSwitch =
      words.getUint8(at + 17) === Rmgr.XLOG && (words.getUint8(at + 16) & 0xf0) === XLOG_SWITCH;
    const endLsn = isSwitch ? ((Math.ceil(this.at / this.segmentSize) * this.segmentSize) as Lsn) : this.at;
    const found = {
      memory,
      at,
      length,
      prevLsn: u64At(words, at + 8) as Lsn,
      startLsn,
      endLsn,
      postgresMajor: this.major,
    };
    if (this.overwrite !== null) this.checkOverwrite(decodeOne(found), this.overwrite.lsn);
    if (isSwitch) {
      this.switching = found;
      this.mayHideRecord = !this.recycledFiles && this.at + LINK_END <= endLsn;
    }
    return found;
  }

  private finishSwitch(record: RecordSequence): RecordSequence | null {
    const { startLsn, endLsn } = record;
    if (this.mayHideRecord) {
      const isOnNextPage = this.at + LINK_END > this.pageEnd;
      const linkEnd = LINK_END + (isOnNextPage ? pageHeaderSize(this.pageEnd, this.segmentSize) : 0);
      if (this.chunks.length < linkEnd) return null;
      if (u64(this.chunks.peek(linkEnd), linkEnd - 8) === startLsn)
        throw bad('WAL_BAD_SWITCH', startLsn, 'ends its segment, but another record follows it there');
      this.mayHideRecord = false;
    }
    while (this.at < endLsn && this.chunks.length > 0)
      this.at = (this.at + this.chunks.takeContiguous(endLsn - this.at).length) as Lsn;
    if (this.at < endLsn) return null;
    this.switching = null;
    this.pageEnd = endLsn;
    return record;
  }

  /** Reads the header of the page that begins at `at`. False when its bytes are not all there. */
  private enterPage(): boolean {
    const pageLsn = this.at;
    const size = pageHeaderSize(pageLsn, this.segmentSize);
    if (this.chunks.length < size) return false;
    const header = parsePageHeader(this.chunks.peek(size), pageLsn, {
      segmentSize: this.segmentSize,
      systemId: this.systemId,
      timeline: this.lastTimeline,
      postgresMajor: this.major,
    });
    if (header.overwrites) {
      // The writer crashed inside a record and continued here: the partial record is discarded.
      this.overwrite = { lsn: this.partial === null ? INVALID_LSN : this.partial.startLsn };
      this.partial = null;
    } else if (this.partial !== null) {
      const missing = this.partial.total - this.partial.have;
      if (header.remLen !== missing) {
        throw bad(
          'WAL_BAD_CONTRECORD',
          this.partial.startLsn,
          `needs ${missing} bytes more at ${formatLsn(pageLsn)}, that page continues a record by ${header.remLen}`,
        );
      }
    }
    if (this.partial === null && header.remLen > 0) {
      throw new DbError(
        'WAL_BAD_CONTRECORD',
        `WAL page at ${formatLsn(pageLsn)} continues a record, but none is open there`,
        { details: { lsn: pageLsn } },
      );
    }
    this.lastTimeline = header.timeline;
    this.major = header.postgresMajor;
    this.chunks.skip(size);
    this.at = (pageLsn + size) as Lsn;
    this.pageEnd = (pageLsn + XLOG_BLCKSZ) as Lsn;
    return true;
  }

  private checkHeader({ bytes, words }: Memory, at: number, startLsn: Lsn): void {
    checkRecordHeader(bytes, startLsn, at);
    const prev = u64At(words, at + 8);
    if (this.lastStart !== INVALID_LSN ? prev !== this.lastStart : prev >= startLsn) {
      const expected =
        this.lastStart !== INVALID_LSN ? formatLsn(this.lastStart) : `below ${formatLsn(startLsn)}`;
      throw bad('WAL_BAD_PREV', startLsn, `has prev-link ${formatLsn(prev)}, expected ${expected}`);
    }
  }

  private checkOverwrite(record: WalRecord, dropped: Lsn): void {
    this.overwrite = null;
    const isOverwrite = record.rmid === 0 && (record.info & 0xf0) === XLOG_OVERWRITE_CONTRECORD;
    if (!isOverwrite || record.mainData.length < 8) {
      throw bad('WAL_BAD_CONTRECORD', record.startLsn, 'should say which unfinished record it overwrites');
    }
    const overwritten = u64(record.mainData, 0);
    if (dropped !== INVALID_LSN && overwritten !== dropped) {
      throw bad(
        'WAL_BAD_CONTRECORD',
        record.startLsn,
        `overwrites the record at ${formatLsn(overwritten)}, but the unfinished one is at ${formatLsn(dropped)}`,
      );
    }
  }
}

/** Decodes a sequence of one record without padding. Its buffers are views. */
function decodeOne({ memory, at, length, startLsn, endLsn, postgresMajor }: RecordSequence): WalRecord {
  return decodeRecord(memory.bytes.subarray(at, at + length), startLsn, endLsn, {
    crc: false,
    postgresMajor,
  });
}

function hasRightCrc(words: DataView, at: number, length: number): boolean {
  return (recordCrcAt(words, at, length) | 0) === words.getInt32(at + 20, true);
}

/** Like u64(). */
function u64At(words: DataView, at: number): number {
  return words.getUint32(at + 4, true) * 0x1_0000_0000 + words.getUint32(at, true);
}

/** Whether a record may begin or end at `at`: a multiple of 8, and not inside a page header. */
export function isRecordBoundary(at: Lsn, segmentSize: number): boolean {
  const pageOffset = at % XLOG_BLCKSZ;
  return at % 8 === 0 && (pageOffset === 0 || pageOffset >= pageHeaderSize(at - pageOffset, segmentSize));
}
