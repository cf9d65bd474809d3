/** The places at which a stream of WAL may be cut for a standby. */
import { maxAlign, type Lsn } from '../../engine/lsn.js';
import { XLOG_BLCKSZ as PAGE } from '../../engine/page/constants.js';
import { RECORD_HEADER, u32 } from '../../engine/wal/format.js';
import { pageHeaderSize } from '../../engine/wal/page-header.js';

/** Offset of xlp_rem_len in a page's header. */
const REM_LEN_AT = 16;
const LENGTH_BYTES = 4;

/**
 * Holds back the end of a stream that stops inside both a record and a page. A standby that has a record's
 * header assumes that the record's other bytes on that page have arrived, so it would find a wrong checksum
 * and stream the segment again. This is needed because the WAL of a storage node that is behind the commit
 * LSN can end at any byte.
 */
export class WholeRecords {
  private held: Buffer = Buffer.alloc(0);
  /** End of the last page whose records cannot be followed: its bytes pass as they come. */
  private unknownUntil: number;

  /**
   * `begin` is where the stream begins; later, the first byte that is held: a page's start or a record's end.
   */
  constructor(
    private begin: number,
    private readonly segmentSize: number,
  ) {
    this.unknownUntil = Math.ceil(begin / PAGE) * PAGE;
  }

  /** Takes the stream's next bytes, and returns those that may be sent now, which may be none. */
  take(more: Buffer): { begin: Lsn; bytes: Buffer } {
    const { begin } = this;
    const bytes = this.held.length === 0 ? more : Buffer.concat([this.held, more]);
    this.begin = this.lastCut(bytes);
    this.held = bytes.subarray(this.begin - begin);
    return { begin: begin as Lsn, bytes: bytes.subarray(0, this.begin - begin) };
  }

  private lastCut(bytes: Buffer): number {
    const { begin } = this;
    const end = begin + bytes.length;
    if (end <= this.unknownUntil) return end;
    const page = end - (end % PAGE);
    let cut = Math.max(page, begin);
    let next = cut;
    if (cut === page) {
      next += pageHeaderSize(page, this.segmentSize);
      if (next > end) return cut;
      const continued = u32(bytes, page - begin + REM_LEN_AT);
      next += maxAlign(continued);
      if (continued > 0 && next <= end) cut = next;
    }
    while (next + LENGTH_BYTES <= end) {
      const length = u32(bytes, next - begin);
      if (length < RECORD_HEADER) {
        // Zeros: the rest of a switched segment, or the part of an imported one before its first record.
        this.unknownUntil = page + PAGE;
        return end;
      }
      next += maxAlign(length);
      if (next <= end) cut = next;
    }
    return cut;
  }
}
