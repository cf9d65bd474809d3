/**
 * The window of bulk loads: how much of their WAL may be in flight to the write quorum. Every commit waits
 * behind that WAL, so the window is sized as a duration at the quorum's current rate, just long enough to
 * keep the nodes busy.
 */

const KIB = 1024;
/** The target duration: this many round trips of a lone append, within the two bounds below. */
const ROUND_TRIPS = 2.5;
const DELAY_MS_MIN = 8;
/** In its place while no application commits. The nodes then get the WAL in fewer, larger appends. */
const DELAY_MS_ALONE = 100;
/** The most that a commit waits beyond its own round trip. */
const QUEUE_MS_MAX = 250;
/**
 * This window is always allowed if it passes within QUEUE_MS_MAX. Below it, delays come from busy processors
 * rather than from the WAL, and a smaller window would only slow the load. It holds one of the 32-page
 * records that index builds write.
 */
const BYTES_HARMLESS = 320 * KIB;
/** The window grows to at most this multiple of the WAL that was seen in flight. */
const GROWTH = 2.5;
const BYTES_MIN = 32 * KIB;
const BYTES_MAX = 8192 * KIB;
/** The window while the rate is unknown: initially, and when no load has tested it for FORGET_MS. */
const BYTES_UNTRIED = 256 * KIB;
const FORGET_MS = 5000;
/** The queue is drained briefly once per period, to measure the round trip without queueing. */
const PERIOD_MS_MIN = 1000;
const PERIOD_DELAYS = 16;
/** The maximum number of positions that are timed within one window. */
const PROBES_OF_WINDOW = 16;

/** A WAL position that is timed from its arrival until the quorum has it. */
interface Probe {
  readonly end: number;
  /** Bytes of WAL that were in flight with it. */
  readonly bytes: number;
  readonly cameAtMs: number;
}

/** Sizes the window by the time that WAL takes to reach the quorum. */
export class QuorumWindow {
  /** No application's commit can wait behind a load. */
  isAlone = false;
  private size = BYTES_UNTRIED;
  /** The window that the quorum's rate allows; `size` is less after a drain. */
  private allowed = BYTES_UNTRIED;
  private readonly probes: Probe[] = [];
  /** The WAL's durable part and its end, as of the last update. */
  private durable = Infinity;
  private end = 0;
  private updatedAtMs = -Infinity;
  private triedAtMs = -Infinity;
  /** The quickest probes of this period and of the one before. */
  private quickestMs = Infinity;
  private quickestBeforeMs = Infinity;
  private periodEndMs = -Infinity;
  /** During a drain: the end of the queue at its beginning. */
  private drainedEnd: number | null = null;

  get bytes(): number {
    return this.drainedEnd === null ? this.size : BYTES_MIN;
  }

  /** Updates the window from the quorum's durable LSN and the bytes that it lacks, and returns it. */
  update(durable: number, lacking: number, nowMs: number): number {
    const { probes } = this;
    const end = durable + lacking;
    if (end > this.end && end - (probes.at(-1)?.end ?? -Infinity) >= this.bytes / PROBES_OF_WINDOW)
      probes.push({ end, bytes: end - Math.min(durable, this.durable), cameAtMs: nowMs });
    this.durable = durable;
    this.end = end;
    while (probes.length > 0 && probes[0]!.end <= durable) this.passed(probes.shift()!, nowMs);
    this.updatedAtMs = nowMs;
    if (nowMs - this.triedAtMs > FORGET_MS) this.undoDrain();
    return this.bytes;
  }

  /**
   * Undoes a drain. Sessions interpret a narrow window as a slow quorum, and would set a timer at every wait.
   */
  private undoDrain(): void {
    this.drainedEnd = null;
    this.size = Math.min(this.allowed, BYTES_UNTRIED);
  }

  private passed({ end, bytes, cameAtMs }: Probe, nowMs: number): void {
    const tookMs = nowMs - cameAtMs;
    // WAL that arrived and became durable between two updates met no queue, and took less than their
    // interval.
    this.quickestMs = Math.min(this.quickestMs, tookMs > 0 ? tookMs : nowMs - this.updatedAtMs);
    if (this.drainedEnd !== null) {
      if (end - bytes >= this.drainedEnd) this.endDrain();
      return;
    }
    if (bytes < this.size / 4) return; // too little to say anything about the window
    if (tookMs > 0) this.resize(bytes, tookMs, nowMs);
    else this.grow(GROWTH * bytes);
    this.triedAtMs = nowMs;
  }

  private resize(bytes: number, tookMs: number, nowMs: number): void {
    const roundTripMs = Math.min(this.quickestMs, this.quickestBeforeMs);
    const longestMs = roundTripMs + QUEUE_MS_MAX;
    const leastMs = this.isAlone ? DELAY_MS_ALONE : DELAY_MS_MIN;
    const wantedMs = Math.max(leastMs, Math.min(ROUND_TRIPS * roundTripMs, longestMs));
    const isFilled = bytes > this.size / 2;
    const perMs = bytes / tookMs;
    const wanted = Math.max(perMs * wantedMs, Math.min(BYTES_HARMLESS, perMs * longestMs), BYTES_MIN);
    if (tookMs > wantedMs) this.allowed = wanted;
    // A burst passes faster than a stream would, so its rate is discounted.
    if (tookMs <= wantedMs || wanted > this.size) this.grow(Math.min(wanted, GROWTH * bytes));
    else this.size = wanted;
    if (nowMs >= this.periodEndMs) this.beginPeriod(wantedMs, isFilled, nowMs);
  }

  private grow(size: number): void {
    this.size = Math.min(BYTES_MAX, Math.max(this.size, size));
    this.allowed = Math.max(this.allowed, this.size);
  }

  private beginPeriod(wantedMs: number, isFilled: boolean, nowMs: number): void {
    // A load that has just begun, or is slower than the quorum, found no queue. The latter could not regain the window.
    if (isFilled && nowMs - this.triedAtMs < PERIOD_MS_MIN) this.drainedEnd = this.end;
    this.periodEndMs = nowMs + Math.max(PERIOD_MS_MIN, PERIOD_DELAYS * wantedMs);
    this.quickestBeforeMs = this.quickestMs;
    this.quickestMs = Infinity;
  }

  private endDrain(): void {
    this.drainedEnd = null;
    // The load fills the window at once, and a burst waits longer than a stream.
    this.size = Math.max(this.allowed < BYTES_UNTRIED ? BYTES_MIN : BYTES_UNTRIED, this.size / 2);
  }
}
