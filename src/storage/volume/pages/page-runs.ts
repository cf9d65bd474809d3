/**
 * Builds runs of relation pages into buffers that are used again: new memory for each answer would cost more
 * than its pages do. Long runs wait in one queue, which gets a limited time in each turn of the event loop. So
 * however far the computes read ahead, a read of a single page and a heartbeat wait for one turn at most.
 */
import { BLCKSZ } from '../../../engine/page/constants.js';
import type { PooledPages } from '../../../engine/pages/pooled-pages.js';
import type { PageStore } from '../../../engine/pages/store.js';
import type { PageRun } from '../../../net/storage-client.js';
import { JOB_PAGES, type Prefetcher } from './prefetch/prefetcher.js';
import type { ReadCost } from './read-cost.js';

/** Time spent on queued runs before other work gets its turn. */
export const TURN_MS = 2;
/** A turn continues for up to this much longer, rather than read the same rows again in the next one. */
const OVERTIME_MS = 3;
/** A run up to this length is built at once: a backend is probably waiting for it. */
export const SHORT_PAGES = 8;
/** A longer run needs a buffer of its own, and goes to the end of the queue after each turn. */
const SHARED_PAGES = 256;

/** Gets the pages of a run, and must copy any bytes that it needs after it returns. */
export type UsePages = (bytes: Buffer) => void;

interface Queued {
  readonly run: PageRun;
  readonly makesImages: boolean;
  readonly use: UsePages;
  readonly cost: ReadCost | undefined;
  /** The most pages of one read. After a prefetch, the same range reads are made as in its jobs. */
  readonly stepPages: number;
  /** Null until the first pages are built. */
  bytes: Buffer | null;
  done: number;
  resolve(): void;
  reject(err: unknown): void;
}

/** Shared by all volumes, since a short run is built and sent without a pause. By the number of pages. */
const SHORT = Buffer.allocUnsafeSlow(SHORT_PAGES * BLCKSZ);
const SHORT_RUNS = Array.from({ length: SHORT_PAGES + 1 }, (_, count) => SHORT.subarray(0, count * BLCKSZ));

export class PageRuns {
  private readonly queue: Queued[] = [];
  /** The buffer of the first run in the queue. */
  private shared: Buffer | null = null;
  private turnEndsMs = 0;
  private readonly isTimeUp = (wastesRows: boolean): boolean =>
    performance.now() >= this.turnEndsMs + (wastesRows ? OVERTIME_MS : 0);

  constructor(
    private readonly pages: PageStore,
    private readonly pooled: PooledPages | null = null,
    private readonly prefetcher: Prefetcher | null = null,
  ) {}

  /**
   * The run's LSN must be applied. Returns a promise only if the run has to wait. Throws, or rejects with, what
   * the page store throws.
   */
  build(run: PageRun, makesImages: boolean, use: UsePages, cost?: ReadCost): Promise<void> | void {
    const fetched = this.prefetcher?.fetch(run, run.count > SHORT_PAGES, makesImages);
    if (!fetched) return this.begin(run, run.count, makesImages, use, cost);
    return (cost?.fetching(fetched) ?? fetched).then(() =>
      this.begin(run, JOB_PAGES, makesImages, use, cost),
    );
  }

  private begin(
    run: PageRun,
    stepPages: number,
    makesImages: boolean,
    use: UsePages,
    cost?: ReadCost,
  ): Promise<void> | void {
    if (run.count > SHORT_PAGES)
      return new Promise((resolve, reject) => {
        if (this.queue.length === 0) setImmediate(() => this.takeTurn());
        this.queue.push({ run, makesImages, use, cost, stepPages, bytes: null, done: 0, resolve, reject });
      });
    const bytes = SHORT_RUNS[run.count]!;
    this.read(run, 0, makesImages, bytes, null, cost);
    use(bytes);
  }

  private takeTurn(): void {
    const { queue } = this;
    this.turnEndsMs = performance.now() + TURN_MS;
    do {
      const first = queue[0]!;
      try {
        if (!this.advance(first)) {
          if (first.run.count > SHARED_PAGES) queue.push(queue.shift()!);
          break;
        }
        first.resolve();
      } catch (err) {
        first.reject(err);
      }
      queue.shift();
    } while (queue.length > 0 && !this.isTimeUp(false));
    if (queue.length > 0) setImmediate(() => this.takeTurn());
  }

  /** Builds pages until the turn ends. Returns true if the run is complete, and has been handed over. */
  private advance(queued: Queued): boolean {
    const { run, makesImages, done, cost, stepPages } = queued;
    const bytes = (queued.bytes ??= this.bufferFor(run.count));
    const count = Math.min(run.count, done - (done % stepPages) + stepPages) - done;
    const out = bytes.subarray(done * BLCKSZ, (done + count) * BLCKSZ);
    queued.done += this.read(run, done, makesImages, out, this.isTimeUp, cost);
    if (queued.done < run.count) return false;
    queued.use(bytes);
    return true;
  }

  private bufferFor(count: number): Buffer {
    const length = count * BLCKSZ;
    if (count > SHARED_PAGES) return Buffer.allocUnsafeSlow(length);
    if (this.shared === null || this.shared.length < length) this.shared = Buffer.allocUnsafeSlow(length);
    return this.shared.subarray(0, length);
  }

  /** Fills `out` with the run's pages from index `from` on, or until the time is up. Returns their number. */
  private read(
    run: PageRun,
    from: number,
    makesImages: boolean,
    out: Buffer,
    isTimeUp: ((wastesRows: boolean) => boolean) | null,
    cost?: ReadCost,
  ): number {
    const { pages, pooled, prefetcher } = this;
    if (cost) return cost.building(pages, () => this.read(run, from, makesImages, out, isTimeUp));
    const read = (source: PageStore | PooledPages): number =>
      source.readPages(run, run.fork, run.blkno + from, out.length / BLCKSZ, run.lsn, out, isTimeUp);
    // A tool is to see what this node's store has.
    const build = (): number => (makesImages ? read(pooled ?? pages) : pages.unnoticed(() => read(pages)));
    return prefetcher ? prefetcher.watch(build) : build();
  }
}
