/**
 * Reads the version chains of one page, or of consecutive pages of a fork. Starting a range read costs more
 * than building a page, so one read fetches the rows of many pages, with unneeded versions in between.
 */
import type { Lsn } from '../../lsn.js';
import { UNLIMITED } from '../rocksdb/binding.js';
import type { RowMemory } from '../rocksdb/row-memory.js';
import { FIRST_DELTA_KIND, versionKind, versionLsn, versionPageno, type VersionedKey } from '../rows/keys.js';
import type { Rocks, Rows } from '../rows/rocks.js';

/** Enough for one image or a few dozen deltas. */
const READ_BYTES_MIN = 6144;
const READ_BYTES_MAX = 256 * 1024;
/** The rest of a chain that was too long for one read is read in parts of at least this size. */
const REST_BYTES = 64 * 1024;
/** Reading this much costs about as much as starting another read. */
const SEEK_BYTES = 32 * 1024;
/** A read of this many pages does not fill the block cache: a scan would evict what other readers need. */
const SCAN_PAGES = 8;
/** Appended to a key: the first key after it. */
const AFTER = Buffer.from([0]);

const isBase = (key: Buffer): boolean => versionKind(key) < FIRST_DELTA_KIND;

/** Whether rows, newest first, lead back to a base version. */
export const endsInBase = (rows: Rows): boolean => rows.length > 0 && isBase(rows[rows.length - 2]!);

export type RowSource = Pick<Rocks, 'rangePart'>;

export class ChainReader {
  /** The reader of the same pages in the parent's store, or in the source of a deferred copy. */
  parent: ChainReader | null = null;
  private rows: Rows = [];
  private next = 0;
  /** Whether `rows` reach to `end`. */
  private isFinished = false;
  private readBytes: number;
  /** Chains that were taken from the last read. */
  private taken = 0;

  /** `end`: the first key after the `pages` pages that are going to be read. Other readers may share `memory`. */
  constructor(
    private readonly db: RowSource,
    private readonly memory: RowMemory,
    readonly end: Buffer,
    readonly pages: number,
  ) {
    this.readBytes = pages === 1 ? UNLIMITED : Math.min(pages * SEEK_BYTES, READ_BYTES_MAX);
  }

  /**
   * Keys and values, newest first, from `at` back to a base version or, if there is none, to `oldest`. The
   * first may be a delta run that continues after `at`. Pages must be asked for in their order. The rows are valid
   * until the next call of any reader with the same memory.
   */
  take(key: VersionedKey, at: Lsn, oldest: Lsn): Rows {
    const pageno = versionPageno(key.bytes);
    let end = -1;
    if (this.memory.isOf(this)) {
      this.skipTo(pageno, at);
      end = this.chainEnd(pageno, oldest);
    }
    if (end < 0) {
      this.memory.claim(this);
      // The rows that were read for an earlier page are not continued: garbage collection may have run since.
      this.rows = this.read(key.newest(at), this.nextReadBytes());
      this.next = this.taken = 0;
      for (let bytes = REST_BYTES; (end = this.chainEnd(pageno, oldest)) < 0; bytes *= 2)
        this.rows = this.rows.concat(this.read(Buffer.concat([this.rows.at(-2)!, AFTER]), bytes));
    }
    const chain = this.rows.slice(this.next, end);
    this.next = end;
    this.taken++;
    return chain;
  }

  /** Whether the rows of this later page have been read already, here or in the parent. */
  holds(pageno: number): boolean {
    if (this.parent) return this.parent.holds(pageno);
    const { rows } = this;
    if (!this.memory.isOf(this)) return false;
    return this.next < rows.length && (this.isFinished || versionPageno(rows[rows.length - 2]!) > pageno);
  }

  private skipTo(pageno: number, at: Lsn): void {
    const { rows } = this;
    for (; this.next < rows.length; this.next += 2) {
      const key = rows[this.next]!;
      const found = versionPageno(key);
      if (found > pageno || (found === pageno && versionLsn(key) <= at)) return;
    }
  }

  /** The position in `rows` after the chain that begins at `next`; -1 if it may continue beyond them. */
  private chainEnd(pageno: number, oldest: Lsn): number {
    const { rows } = this;
    for (let i = this.next; i < rows.length; i += 2) {
      const key = rows[i]!;
      if (versionPageno(key) !== pageno || versionLsn(key) < oldest) return i;
      if (isBase(key)) return i + 2;
    }
    return this.isFinished ? rows.length : -1;
  }

  /** Reads get shorter where pages have so much history that seeking past it is cheaper. */
  private nextReadBytes(): number {
    if (this.taken === 0) return this.readBytes;
    const wanted = this.taken * SEEK_BYTES >= this.readBytes ? this.readBytes * 2 : this.readBytes >> 2;
    return (this.readBytes = Math.max(READ_BYTES_MIN, Math.min(wanted, READ_BYTES_MAX)));
  }

  private read(from: Buffer, bytes: number): Rows {
    const { end, pages, memory } = this;
    // The rows after a single page's base version are only its history.
    const isLast = pages === 1 ? isBase : undefined;
    const { rows, finished } = this.db.rangePart(from, end, bytes, pages < SCAN_PAGES, memory, isLast);
    this.isFinished = finished || rows.length === 0;
    return rows;
  }
}
