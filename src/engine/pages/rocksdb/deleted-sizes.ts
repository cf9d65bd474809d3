/** Estimates the bytes behind deleted rows, which RocksDB learns only in a compaction. */
import { BLCKSZ } from '../../page/constants.js';

/** A prime, because the chains of pages have regular lengths. */
const SAMPLED_ONE_IN = 61;
const SAMPLES_MAX = 4096;

export class DeletedSizes {
  private rows = 0;
  /** The sizes of the latest sampled rows, the oldest first. */
  private readonly samples: number[] = [];

  /** Counts a deletion. If it belongs to the sample, `sizeOf` is asked for the row's bytes. */
  add(sizeOf: () => number): void {
    if (this.rows % SAMPLED_ONE_IN === 0 && this.samples.push(sizeOf()) > SAMPLES_MAX) this.samples.shift();
    this.rows++;
  }

  /** The bytes of the latest deleted rows, before compression. Those deleted before the store was opened count as pages. */
  bytesOfLatest(rows: number): number {
    const seen = Math.min(rows, this.rows);
    const samples = seen > 0 ? this.samples.slice(-Math.ceil(seen / SAMPLED_ONE_IN)) : [0];
    const mean = samples.reduce((sum, bytes) => sum + bytes) / samples.length;
    return seen * mean + (rows - seen) * BLCKSZ;
  }
}
