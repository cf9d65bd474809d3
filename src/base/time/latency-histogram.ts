/** A histogram of durations for the metrics, which costs little enough to be kept all the time. */

/** Upper bounds of the buckets for reads and syncs. */
// prettier-ignore
export const IO_BUCKETS_SECONDS = [0.000_05, 0.0001, 0.000_25, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.025, 0.1, 0.5, 2.5, 10, Infinity];

export class LatencyHistogram {
  /**
   * `bounds`: the upper bound of each bucket, in seconds; the last is Infinity. `cells` has the count of each bucket,
   * and then the sum. Threads that take turns may share it.
   */
  constructor(
    private readonly bounds: readonly number[],
    private readonly cells: Float64Array = new Float64Array(bounds.length + 1),
  ) {}

  /** The durations in each bucket, without those of the buckets before it. */
  get counts(): number[] {
    return [...this.cells.subarray(0, this.bounds.length)];
  }

  get sumSeconds(): number {
    return this.cells[this.bounds.length]!;
  }

  observe(seconds: number): void {
    let bucket = 0;
    while (seconds > this.bounds[bucket]!) bucket++;
    this.cells[bucket]!++;
    this.cells[this.bounds.length]! += seconds;
  }
}
