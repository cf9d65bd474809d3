/**
 * Range deletion for RocksDB's add-on, which can only delete row by row.
 *
 * A short range is deleted at once. A long one is recorded in a second column family and hidden from reads,
 * and its rows are deleted in slices, between other work. Both families are flushed together, so the record is
 * in order with batches.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import {
  AFTER_LAST_KEY,
  FIRST_KEY,
  UNLIMITED,
  type IsLastRow,
  type ReadMode,
  type ReadResult,
} from './binding.js';
import type { Family } from './family.js';
import type { RowMemory } from './row-memory.js';
import { StepSize } from './step-size.js';

/** Reading a key reads its page image too, so a slice takes a few milliseconds. */
const SLICE_ROWS = 128;
/** The slices of a hidden range follow each other without a rest, so they shrink to this on a slow disk. */
const SLICE_ROWS_MIN = 4;
/**
 * A range with this many rows is compacted afterwards: that frees its space, and spares reads its tombstones.
 */
const COMPACT_ROWS = 8192;

interface Range {
  readonly gte: Buffer;
  readonly lt: Buffer;
  /** The rows before this key have been deleted; null once the whole range is. */
  next: Buffer | null;
  deleted: number;
}

const newRange = (gte: Buffer, lt: Buffer): Range => ({ gte, lt, next: gte, deleted: 0 });

export class HiddenRanges {
  /** In key order, without overlaps. */
  private readonly ranges: Range[] = [];
  private isWorking = false;
  private isStopped = false;

  /** Resumes deleting the ranges stored in `records`. */
  constructor(
    private readonly rows: Family,
    private readonly records: Family,
    private readonly onCompacted: () => Promise<void>,
    private readonly onError: (err: unknown) => void,
  ) {
    const stored = records.read(Buffer.alloc(0), AFTER_LAST_KEY, UNLIMITED, UNLIMITED, 'check').rows;
    // Any number of their rows may have been deleted before the store was closed, so all of them are compacted.
    for (let i = 0; i < stored.length; i += 2)
      this.ranges.push({ ...newRange(stored[i]!, stored[i + 1]!), deleted: COMPACT_ROWS });
    this.work();
  }

  get isEmpty(): boolean {
    return this.ranges.length === 0;
  }

  hides(key: Buffer): boolean {
    return this.holding(key) !== null;
  }

  /** Reads the rows that are not hidden. */
  read(
    gte: Buffer,
    lt: Buffer,
    limit: number,
    bytes: number,
    mode: ReadMode,
    memory?: RowMemory,
    isLast?: IsLastRow,
  ): ReadResult {
    const rows: Buffer[] = [];
    for (let i = this.firstEndingAfter(gte), from = gte; ; from = this.ranges[i++]!.lt) {
      const range = this.ranges[i];
      const isLastPart = !range || range.gte.compare(lt) >= 0;
      const part = this.rows.read(from, isLastPart ? lt : range.gte, limit, bytes, mode, memory, isLast);
      for (const row of part.rows) {
        rows.push(row);
        bytes -= row.length;
      }
      if (isLastPart || !part.finished) return { rows, finished: part.finished };
      limit -= mode === 'keys' ? part.rows.length : part.rows.length / 2;
    }
  }

  delete(gte: Buffer, lt: Buffer): void {
    const { rows: keys, finished } = this.read(gte, lt, SLICE_ROWS, UNLIMITED, 'keys');
    if (finished) return this.deleteKeys(keys);
    const first = this.firstEndingAfter(gte);
    let end = first;
    while (end < this.ranges.length && this.ranges[end]!.gte.compare(lt) < 0) end++;
    const overlapped = this.ranges.slice(first, end);
    const bounds = [gte, lt, ...overlapped.flatMap((range) => [range.gte, range.lt])].sort((a, b) =>
      a.compare(b),
    );
    const merged = newRange(Buffer.from(bounds[0]!), Buffer.from(bounds.at(-1)!));
    this.records.write((transaction) => {
      for (const range of overlapped) transaction.removeSync(range.gte);
      transaction.putSync(merged.gte, merged.lt);
    });
    this.ranges.splice(first, overlapped.length, merged);
    this.work();
  }

  /** Deletes a range slice by slice, without hiding it. Returns the number of its rows. */
  *deleteInSteps(gte: Buffer, lt: Buffer): Generator<void, number> {
    const range = newRange(gte, lt);
    for (; range.next; yield) this.deleteSlice(range, range.next);
    return range.deleted;
  }

  /**
   * Must precede a put of `key`, which would be hidden otherwise. It blocks until the rest of the range is
   * deleted, but that happens only if a large relation's file number is reused just after its history was
   * removed.
   */
  uncover(key: Buffer): void {
    const range = this.holding(key);
    if (!range) return;
    while (range.next) this.deleteSlice(range, range.next);
    this.forget(range);
  }

  stop(): void {
    this.isStopped = true;
  }

  /** After an error the work waits for the next long deletion, or for the store to be opened again. */
  private work(): void {
    if (this.isWorking || this.isEmpty) return;
    this.isWorking = true;
    this.deleteAll().catch((err: unknown) => {
      if (!this.isStopped) this.onError(err); // closing cancels a compaction
    });
  }

  private async deleteAll(): Promise<void> {
    const slice = new StepSize(SLICE_ROWS_MIN, SLICE_ROWS);
    try {
      for (await nextTurn(); !this.isStopped && !this.isEmpty; await nextTurn()) {
        const range = this.ranges[0]!;
        if (range.next) {
          const begunMs = performance.now();
          this.deleteSlice(range, range.next, slice.size);
          slice.took(performance.now() - begunMs);
        } else if (range.deleted < COMPACT_ROWS) this.forget(range);
        else {
          await this.rows.compact(range.gte, range.lt, false);
          if (!this.isStopped) await this.onCompacted();
          range.deleted = 0;
        }
      }
    } finally {
      this.isWorking = false;
    }
  }

  private deleteSlice(range: Range, from: Buffer, rows = SLICE_ROWS): void {
    const { rows: keys, finished } = this.rows.read(from, range.lt, rows, UNLIMITED, 'keys');
    this.deleteKeys(keys);
    range.deleted += keys.length;
    range.next = finished ? null : Buffer.concat([keys.at(-1)!, FIRST_KEY]);
  }

  private deleteKeys(keys: Buffer[]): void {
    const { rows } = this;
    if (keys.length > 0) rows.write((transaction) => keys.forEach((key) => rows.delete(transaction, key)));
  }

  private forget(range: Range): void {
    this.records.write((transaction) => transaction.removeSync(range.gte));
    this.ranges.splice(this.ranges.indexOf(range), 1);
  }

  private holding(key: Buffer): Range | null {
    const range = this.ranges[this.firstEndingAfter(key)];
    return range && range.gte.compare(key) <= 0 ? range : null;
  }

  private firstEndingAfter(key: Buffer): number {
    let [low, high] = [0, this.ranges.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.ranges[middle]!.lt.compare(key) > 0) high = middle;
      else low = middle + 1;
    }
    return low;
  }
}
