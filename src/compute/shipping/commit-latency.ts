/**
 * The histogram of commit latency, measured from the timestamp in a commit record until a write quorum holds
 * the record. It therefore includes every queue in between, even those inside PostgreSQL while back-pressure
 * pauses the stream.
 */
import type { Lsn } from '../../engine/lsn.js';
import { LatencyHistogram } from '../../base/time/latency-histogram.js';

/** Upper bounds of the buckets. */
export const COMMIT_BUCKETS_SECONDS = [
  0.0005,
  0.001,
  0.002,
  0.005,
  0.01,
  0.025,
  0.05,
  0.1,
  0.25,
  0.5,
  1,
  2.5,
  5,
  10,
  30,
  Infinity,
] as const;

export class CommitLatency extends LatencyHistogram {
  /** Commit records that wait for the quorum, from `first` on. */
  private waiting: { end: Lsn; atMs: number }[] = [];
  private first = 0;

  constructor(private readonly clockMs: () => number = fineClock()) {
    super(COMMIT_BUCKETS_SECONDS);
  }

  /** Records a commit record that ends at `end` and has the timestamp `atMs` (Unix time). */
  received(end: Lsn, atMs: number): void {
    this.waiting.push({ end, atMs });
  }

  /** Counts the commits that a write quorum holds now. */
  durable(commitLsn: Lsn): void {
    let nowMs: number | undefined;
    for (
      let next = this.waiting[this.first];
      next && next.end <= commitLsn;
      next = this.waiting[++this.first]
    ) {
      nowMs ??= this.clockMs();
      this.observe(Math.max(0, nowMs - next.atMs) / 1000);
    }
    // Compact only when half is consumed, so that a long queue is not copied in every round.
    if (this.first * 2 <= this.waiting.length) return;
    this.waiting = this.waiting.slice(this.first);
    this.first = 0;
  }
}

/**
 * Returns a wall clock with sub-millisecond resolution. Date.now() lacks that, and performance.now() misses
 * clock adjustments.
 */
function fineClock(): () => number {
  let originMs = performance.timeOrigin;
  return () => {
    const offMs = Date.now() + 0.5 - (originMs + performance.now());
    if (Math.abs(offMs) > 1) originMs += offMs;
    return originMs + performance.now();
  };
}
