/**
 * Limits the fetches that are under way for scans, or for hints. Reads of single pages and the answers to heartbeats
 * wait behind them, at the nodes and on the network. So their number is fixed, and their size follows their speed.
 */

/** Two for each of three nodes: one is being built while the other travels. */
const AT_ONCE = 6;
const BLOCKS_MIN = 16;
const BLOCKS_FIRST = 32;
/** Beyond this, the cost of the request itself no longer matters. */
const BLOCKS_MAX = 128;
/** Fetches shrink when they take longer than this, and grow while they take less than half of it. */
const SLOW_MS = 150;

export interface ScanFetch {
  readonly count: number;
  /** Starts the fetch, and resolves to whether it succeeded. Never rejects. */
  begin(): Promise<boolean>;
}

export class ScanFetches {
  private size = BLOCKS_FIRST;
  private running = 0;
  /** Fetches that a reader waits for. They go first. */
  private readonly urgent = new Set<ScanFetch>();
  private readonly waiting = new Set<ScanFetch>();

  constructor(
    private readonly now: () => number,
    private readonly atOnce = AT_ONCE,
  ) {}

  /** The most blocks that a new fetch should have. */
  get blocksMax(): number {
    return this.size;
  }

  add(fetch: ScanFetch): void {
    this.waiting.add(fetch);
    this.beginNext();
  }

  /** A reader waits for this fetch. */
  hurry(fetch: ScanFetch): void {
    if (this.waiting.delete(fetch)) this.urgent.add(fetch);
  }

  /** Returns true if the fetch will never begin, and false if it has, or a reader waits for it. */
  cancel(fetch: ScanFetch): boolean {
    return this.waiting.delete(fetch);
  }

  private beginNext(): void {
    if (this.running === this.atOnce) return;
    const queue = this.urgent.size > 0 ? this.urgent : this.waiting;
    const fetch = queue.values().next().value;
    if (!fetch) return;
    queue.delete(fetch);
    this.running++;
    const begunMs = this.now();
    void fetch.begin().then((isFetched) => {
      this.running--;
      if (isFetched) this.resize(fetch.count, this.now() - begunMs);
      this.beginNext();
    });
  }

  private resize(count: number, tookMs: number): void {
    if (tookMs > SLOW_MS) this.size = Math.max(BLOCKS_MIN, Math.min(this.size, count >> 1));
    else if (tookMs < SLOW_MS / 2) this.size = Math.min(BLOCKS_MAX, Math.max(this.size, 2 * count));
  }
}
