/**
 * Serves a volume's pages, relation sizes and manifests as of an LSN: to computes and tools, and to peers
 * that are rebuilt.
 */
import { setImmediate as turn, setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../../base/errors.js';
import { IO_BUCKETS_SECONDS, LatencyHistogram } from '../../../base/time/latency-histogram.js';
import type { Lsn } from '../../../engine/lsn.js';
import { BLCKSZ } from '../../../engine/page/constants.js';
import type { SlruName } from '../../../engine/page/slru.js';
import { PooledPages, type RegionNames } from '../../../engine/pages/pooled-pages.js';
import { fetching } from '../../../engine/pages/rows/unfetched.js';
import type { PageStore } from '../../../engine/pages/store.js';
import type { DatabaseEntry, PackedManifest, VersionInfo } from '../../../engine/pages/types.js';
import {
  basePages,
  baseRowsInSteps,
  baseSlruPages,
  type BaseImage,
  type BaseRow,
} from '../../../engine/pages/upkeep/base.js';
import {
  countVersions,
  type VersionCounts,
  type VersionSource,
} from '../../../engine/pages/versions/count.js';
import { PAGES_MAX } from '../../../net/messages.js';
import { clientReads, Rests } from '../giving-way.js';
import { takeSteps } from '../take-steps.js';
import type { IngestLoop } from './ingest-loop.js';
import { PageRuns, SHORT_PAGES, TURN_MS, type UsePages } from './page-runs.js';
import type { Prefetcher } from './prefetch/prefetcher.js';
import type { ReadCost } from './read-cost.js';
import type { PageRun } from '../../../net/storage-client.js';

/** Pages built before other work gets its turn. */
const PAGES_PER_TURN = 32;
/** A timer takes at least a millisecond, so short steps share a rest. */
const REST_MS_MIN = 2;

type ForkAt = Omit<PageRun, 'blkno' | 'count'>;

/**
 * Pages and metadata at an LSN. Every call waits, for a bounded time, until the node has applied that far.
 * Throws NODE_BEHIND, INGEST_STOPPED, and what the page store throws.
 */
export class PageService {
  pagesServed = 0;
  readonly latency = new LatencyHistogram(IO_BUCKETS_SECONDS);
  private readonly runs: PageRuns;
  private readonly pooled: PooledPages | null;

  constructor(
    private readonly pages: PageStore,
    private readonly ingest: IngestLoop,
    private readonly waitMs: number,
    prefetcher: Prefetcher | null = null,
  ) {
    const { names } = pages.parts;
    this.pooled = names && new PooledPages(pages, names);
    this.runs = new PageRuns(pages, this.pooled, prefetcher);
  }

  /**
   * `makesImages`: the pages may be read again, so long chains should get images. Returns a promise only if
   * `use` has not been called yet.
   */
  getPages(run: PageRun, makesImages: boolean, use: UsePages, cost?: ReadCost): Promise<void> | void {
    checkRange(run.blkno, run.count);
    if (makesImages) clientReads.note();
    const begunMs = performance.now();
    const timed: UsePages = (bytes) => {
      this.latency.observe((performance.now() - begunMs) / 1000);
      use(bytes);
    };
    const build = (): Promise<void> | void => {
      this.pagesServed += run.count;
      if (run.count > SHORT_PAGES) this.ingest.scanned();
      if (!this.pages.needsBackups) return this.runs.build(run, makesImages, timed, cost);
      return fetching(() => this.runs.build(run, makesImages, timed, cost), run.blkno + run.count);
    };
    return run.lsn <= this.pages.appliedLsn
      ? build()
      : this.ingest.waitApplied(run.lsn, this.waitMs).then(() => {
          cost?.applied();
          return build();
        });
  }

  waitApplied(lsn: Lsn): Promise<unknown> {
    return this.ingest.waitApplied(lsn, this.waitMs);
  }

  /** Null: there is no pool. It does not wait for the LSN, since the compute can do without the names. */
  namePages(page: ForkAt & { blkno: number }): RegionNames | null {
    return this.pooled && this.pooled.region(page, page.blkno, page.lsn);
  }

  async getSlruPages(
    run: { slru: SlruName; pageno: number; count: number; lsn: Lsn },
    cost?: ReadCost,
  ): Promise<Buffer> {
    checkRange(run.pageno, run.count);
    await this.ingest.waitApplied(run.lsn, this.waitMs);
    cost?.applied();
    const build = (done: number, count: number): Buffer => {
      const out = Buffer.alloc(count * BLCKSZ); // a page that does not exist reads as zeros
      for (let i = 0; i < count; i++)
        this.pages.getSlruPage(run.slru, run.pageno + done + i, run.lsn)?.copy(out, i * BLCKSZ);
      return out;
    };
    return this.inTurns(
      run.count,
      cost ? (done, count) => cost.building(this.pages, () => build(done, count)) : build,
    );
  }

  async relationSize(fork: ForkAt): Promise<number | null> {
    await this.ingest.waitApplied(fork.lsn, this.waitMs);
    return this.pages.relationSize(fork, fork.fork, fork.lsn);
  }

  async manifest(lsn: Lsn, hasRelations = true): Promise<PackedManifest> {
    await this.ingest.waitApplied(lsn, this.waitMs);
    return takeSteps(this.pages.manifestInSteps(lsn, hasRelations));
  }

  /** Packed forks of one database in one tablespace. */
  async relations({ spcOid, dbOid, lsn }: DatabaseEntry & { lsn: Lsn }): Promise<Buffer> {
    await this.ingest.waitApplied(lsn, this.waitMs);
    return takeSteps(this.pages.relationsInSteps(lsn, spcOid, dbOid));
  }

  async versions(page: ForkAt & { blkno: number }): Promise<VersionInfo[]> {
    await this.ingest.waitApplied(page.lsn, this.waitMs);
    return fetching(() => this.pages.versions(page, page.lsn));
  }

  /** See engine/pages/versions/count.ts. */
  async countVersions(run: ForkAt & { first: number; count: number }): Promise<VersionCounts> {
    checkRange(run.first, run.count);
    await this.ingest.waitApplied(run.lsn, this.waitMs);
    const { pages } = this;
    let since = performance.now();
    const source: VersionSource = {
      get horizon() {
        return pages.horizon;
      },
      relationSize: (fork, at) => Promise.resolve(pages.relationSize(fork, fork.fork, at)),
      versions: async (page, at) => {
        if (performance.now() - since > TURN_MS) {
          await turn();
          since = performance.now();
        }
        // The horizon may have moved on meanwhile, and a group that was copied here has no older history.
        const heldSince = pages.holdings.heldSince(page.relNumber, page.fork, page.blkno, 1);
        return at < Math.max(pages.horizon, heldSince) ? [] : fetching(() => pages.versions(page, at));
      },
    };
    return countVersions(source, run, { first: run.first, count: run.count, at: run.lsn });
  }

  /**
   * `build` produces `count` pages, starting at index `done`. A short run is built at once, in one buffer.
   */
  private async inTurns(total: number, build: (done: number, count: number) => Buffer): Promise<Buffer> {
    this.pagesServed += total;
    if (total <= PAGES_PER_TURN) return build(0, total);
    const parts: Buffer[] = [];
    for (let done = 0; done < total; done += PAGES_PER_TURN) {
      if (done > 0) await turn();
      parts.push(build(done, Math.min(PAGES_PER_TURN, total - done)));
    }
    return Buffer.concat(parts);
  }
}

/** Numbers of pages are 32 bits long. */
const PAGE_NUMBERS = 2 ** 32;

function checkCount(count: number): void {
  if (count < 1 || count > PAGES_MAX)
    throw new DbError(
      'USAGE_PAGE_COUNT',
      `${count} pages requested at once; the allowed range is 1 to ${PAGES_MAX}`,
    );
}

function checkRange(first: number, count: number): void {
  checkCount(count);
  if (first + count > PAGE_NUMBERS)
    throw new DbError('USAGE_PAGE_COUNT', `there are no ${count} pages from page ${first} on`);
}

type Run = Pick<PageRun, 'blkno' | 'count' | 'lsn'>;

/**
 * Serves the state that a peer is rebuilt from. Every call waits, for a bounded time, until the node has
 * applied that far. Throws NODE_BEHIND, INGEST_STOPPED, PAGE_GONE_BY_GC.
 */
export class BaseService {
  private readonly rests = new Rests();
  /** The time for which this service is yet to give way. */
  private owedMs = 0;

  constructor(
    private readonly pages: PageStore,
    private readonly ingest: IngestLoop,
    private readonly waitMs: number,
    private readonly prefetcher: Prefetcher | null = null,
  ) {}

  async rows(at: Lsn): Promise<BaseRow[]> {
    await this.ingest.waitApplied(at, this.waitMs);
    return takeSteps(baseRowsInSteps(this.pages, at));
  }

  /** `known`: versions of the run's pages that need not be sent. For that and `into`, see basePages(). */
  relation(run: PageRun, known: readonly Lsn[] = [], into?: Buffer): Promise<BaseImage[]> {
    const { pages, prefetcher } = this;
    return this.inTurns(run, (blkno, count) => {
      const [versions, memory] = [
        known.slice(blkno - run.blkno),
        into?.subarray((blkno - run.blkno) * BLCKSZ),
      ];
      const build = (): BaseImage[] =>
        this.timed(() => basePages(pages, run, run.fork, blkno, count, run.lsn, versions, memory));
      return fetching(
        () => (prefetcher ? prefetcher.inBackground({ ...run, blkno, count }, build) : build()),
        run.blkno + run.count,
      );
    });
  }

  slru(run: Run & { slru: SlruName }, known: readonly Lsn[] = []): Promise<BaseImage[]> {
    return this.inTurns(run, (first, count) =>
      this.timed(() =>
        baseSlruPages(this.pages, run.slru, first, count, run.lsn, known.slice(first - run.blkno)),
      ),
    );
  }

  /** While clients read, copies rest for as long as they work. That is less than other work: they restore redundancy. */
  private timed(build: () => BaseImage[]): BaseImage[] {
    const begunMs = performance.now();
    const images = build();
    this.owedMs += this.rests.extraMs(performance.now() - begunMs);
    return images;
  }

  private rest(): Promise<void> {
    const { owedMs } = this;
    this.owedMs = 0;
    return sleep(owedMs);
  }

  private async inTurns(
    run: Run,
    build: (first: number, count: number) => BaseImage[] | Promise<BaseImage[]>,
  ): Promise<BaseImage[]> {
    checkCount(run.count);
    await this.ingest.waitApplied(run.lsn, this.waitMs);
    const images: BaseImage[] = [];
    for (let done = 0; done < run.count; done += PAGES_PER_TURN) {
      if (this.owedMs >= REST_MS_MIN) await this.rest();
      else if (done > 0) await turn();
      images.push(...(await build(run.blkno + done, Math.min(PAGES_PER_TURN, run.count - done))));
    }
    return images;
  }
}
