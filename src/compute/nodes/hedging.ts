/** When a slow read is also sent to a second storage node. */

/** No second request before this: below it, a timer's own inaccuracy would send many. */
const HEDGE_MS_MIN = 5;
/** Wait before a second request, until there are enough samples for a percentile. */
const HEDGE_MS_UNKNOWN = 50;
/**
 * Second requests are limited to a share of all reads: under load, more of them would slow everything
 * further. HEDGES_SAVED may come at once, when a node stalls.
 */
const HEDGE_SHARE = 0.05;
const HEDGES_SAVED = 32;
/** A read that has waited this long gets a second request in any case. */
const HEDGE_MS_MAX = 250;
/** Repeating a long read costs more, so it must take this many times the 95th percentile. */
const LONG_READ_PATIENCE = 2;

/** Long reads are compared with each other, not with short ones. */
export type ReadSize = 'short' | 'long';

/** A read is hedged when it takes longer than 95% of recent ones. */
export class Hedging {
  private readonly recent = { short: new RecentLatencies(), long: new RecentLatencies() };
  private left = HEDGES_SAVED;

  /** Counts a read that begins. */
  begun(): void {
    this.left = Math.min(HEDGES_SAVED, this.left + HEDGE_SHARE);
  }

  answered(size: ReadSize, tookMs: number): void {
    this.recent[size].add(tookMs);
  }

  /** How long a request may take before a second one is sent. */
  delayMs(size: ReadSize): number {
    const p95 = this.recent[size].p95();
    if (size === 'short') return Math.max(HEDGE_MS_MIN, p95 ?? HEDGE_MS_UNKNOWN);
    return p95 === null ? HEDGE_MS_MAX : Math.max(HEDGE_MS_MIN, LONG_READ_PATIENCE * p95);
  }

  allows(waitedMs: number): boolean {
    return this.left >= 1 || waitedMs >= HEDGE_MS_MAX;
  }

  /** Counts a second request. */
  sent(): void {
    this.left = Math.max(0, this.left - 1);
  }
}

const KEPT = 256;
/** Samples needed for an answer: fewer say nothing about the slow end. */
const NEEDED = 32;
/** New samples between two sorts: sorting a few hundred numbers is cheap, but too much for each read. */
const STRIDE = 32;

/** The last few hundred latencies in milliseconds, and their 95th percentile. */
export class RecentLatencies {
  private readonly ring = new Float64Array(KEPT);
  private count = 0;
  private known: number | null = null;

  add(ms: number): void {
    this.ring[this.count++ % KEPT] = ms;
    if (this.count < NEEDED || this.count % STRIDE !== 0) return;
    const sorted = this.ring.slice(0, Math.min(this.count, KEPT)).sort();
    this.known = sorted[Math.floor(sorted.length * 0.95)]!;
  }

  /** Null while too few are known. A few dozen samples old at most. */
  p95(): number | null {
    return this.known;
  }
}
