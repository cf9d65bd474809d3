/**
 * Lets background work give way to the reads that clients wait for. All volumes of a node share one thread, so the
 * reads of one count for all.
 */

/** Clients are reading while this many of their requests have come within this time. */
const READS = 8;
const READS_MS = 200;
/** Work that gives way rests this many times longer. */
const REST_FACTOR = 4;
/** Reads may never end. So work gives way for this long at once, and for this share of the time in the long run. */
const CREDIT_MS_MAX = 60_000;
const CREDIT_SHARE = 1 / 4;

export class ClientReads {
  /** When the latest requests came, as a ring. */
  private readonly timesMs = new Float64Array(READS).fill(-Infinity);
  private oldest = 0;

  constructor(readonly now: () => number = () => performance.now()) {}

  /** Counts a compute's request for pages. */
  note(): void {
    this.timesMs[this.oldest] = this.now();
    this.oldest = (this.oldest + 1) % READS;
  }

  get areFrequent(): boolean {
    return this.now() - this.timesMs[this.oldest]! < READS_MS;
  }
}

/** Those of this process. */
export const clientReads = new ClientReads();

/** The rests of one kind of background work. */
export class Rests {
  private creditMs = CREDIT_MS_MAX;
  private creditedAtMs: number;

  constructor(private readonly reads = clientReads) {
    this.creditedAtMs = reads.now();
  }

  /** The length of a rest that would take `usualMs` without clients. */
  lengthMs(usualMs: number): number {
    return usualMs + this.extraMs(usualMs * (REST_FACTOR - 1));
  }

  /** How much of `wantedMs` the work is to rest for the clients' sake. */
  extraMs(wantedMs: number): number {
    if (!this.reads.areFrequent) return 0;
    const nowMs = this.reads.now();
    this.creditMs = Math.min(CREDIT_MS_MAX, this.creditMs + (nowMs - this.creditedAtMs) * CREDIT_SHARE);
    this.creditedAtMs = nowMs;
    const extraMs = Math.min(wantedMs, this.creditMs);
    this.creditMs -= extraMs;
    return extraMs;
  }
}
