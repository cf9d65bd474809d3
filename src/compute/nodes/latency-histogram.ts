/** A histogram of durations for the metrics, which costs little enough to be kept all the time. */

export class LatencyHistogram {
  /** The durations in each bucket, without those of the buckets before it. */
  readonly counts: number[];
  sumSeconds = 0;

  /** `bounds`: the upper bound of each bucket, in seconds; the last is Infinity. */
  constructor(private readonly bounds: readonly number[]) {
    this.counts = bounds.map(() => 0);
  }

  observe(seconds: number): void {
    let bucket = 0;
    while (seconds > this.bounds[bucket]!) bucket++;
    this.counts[bucket]!++;
    this.sumSeconds += seconds;
  }
}
