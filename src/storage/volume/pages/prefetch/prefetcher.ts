/**
 * Keeps a slow disk from blocking the event loop. RocksDB's add-on cannot say whether a range is in memory, and handing
 * a read to another thread costs more than one from memory does. So a volume's pages are read on the main thread until
 * it has been kept waiting. From then on a read thread reads their rows first, until those threads no longer wait.
 */
import { isDbError } from '../../../../base/errors.js';
import type { Lsn } from '../../../../engine/lsn.js';
import { isPoolable } from '../../../../engine/pages/pooled-pages.js';
import type { PageStore } from '../../../../engine/pages/store.js';
import { PageVersionKey } from '../../../../engine/pages/rows/keys.js';
import { oldestVisible } from '../../../../engine/pages/versions/forks.js';
import type { PageRun } from '../../../../net/storage-client.js';
import type { DiskReadAhead } from './disk-read-ahead.js';
import { threadTimes, waitedSince } from './disk-wait.js';
import type { Job } from './job.js';
import type { ReadThreads } from './read-threads.js';

/** The pages of one job. A longer run has several in flight. */
export const JOB_PAGES = 16;
/** The mean wait for a page at which the disk counts as slow, and that at which it no longer does. */
const SLOW_MS = 0.5;
const FAST_MS = 0.25;
/** The mean is over about this many pages. */
const MEAN_PAGES = 16;
/** A page counts with at most this wait, so that a single hiccup starts no thread. */
const WAIT_MS_MAX = 4;
/** Measuring a wait costs some microseconds. Below this mean it is done only for a read after one that took long. */
const CALM_MS = 0.05;

export class Prefetcher {
  private isSlow = false;
  private meanWaitMs = 0;
  private tookLong = false;
  private readonly key = new PageVersionKey();

  constructor(
    private readonly pages: PageStore,
    private readonly threads: Pick<ReadThreads, 'run'>,
    private readonly readAhead: DiskReadAhead | null = null,
  ) {}

  /**
   * Resolves when the rows of the run's pages are likely to be in memory, to the sum of the threads' waits for the disk.
   * Null: build them at once. It never fails for the store's sake, since the read that follows does.
   * `isBulk`: see ReadThreads.run().
   */
  fetch(run: PageRun, isBulk: boolean, usesPool = false): Promise<number> | null {
    this.readAhead?.requested(run);
    if (!this.isSlow) return null;
    let jobs: Job[];
    try {
      jobs = this.jobsOf(run).filter((job) => !usesPool || !this.isPooled(job, run.lsn));
    } catch (err) {
      if (isDbError(err)) return null;
      throw err;
    }
    if (jobs.length === 0) return null;
    if (jobs.length === 1) return this.run(jobs[0]!, isBulk);
    const waits = Promise.all(jobs.map((job) => this.run(job, isBulk)));
    return waits.then((all) => all.reduce((sum, ms) => sum + ms));
  }

  /** Runs `build`, which reads the run's pages for background work, after fetch() and with its result. */
  async inBackground<T>(run: PageRun, build: (fetchedMs: number) => T): Promise<T> {
    const fetched = this.fetch(run, true);
    const fetchedMs = fetched ? await fetched : 0;
    let built!: T;
    this.watch(() => {
      built = build(fetchedMs);
      return run.count;
    });
    return built;
  }

  /** Runs a read on the main thread, and notes whether it had to wait. `read` returns the number of its pages. */
  watch(read: () => number): number {
    if (this.isSlow) return read();
    const before = this.tookLong || this.meanWaitMs > CALM_MS ? threadTimes() : null;
    const begunMs = performance.now();
    const count = read();
    this.tookLong = performance.now() - begunMs > SLOW_MS * count;
    if (before) this.note(this.tookLong ? waitedSince(before) : 0, count);
    return count;
  }

  private async run(job: Job, isBulk: boolean): Promise<number> {
    const waitedMs = await this.threads.run(job, isBulk);
    if (waitedMs !== null) this.note(waitedMs, job.count);
    return waitedMs ?? 0;
  }

  private note(waitedMs: number, pages: number): void {
    if (pages === 0) return;
    const weight = Math.min(1, pages / MEAN_PAGES);
    this.meanWaitMs += (Math.min(waitedMs / pages, WAIT_MS_MAX) - this.meanWaitMs) * weight;
    this.isSlow = this.meanWaitMs > (this.isSlow ? FAST_MS : SLOW_MS);
  }

  /** Whether the pool has all pages of a job. */
  private isPooled(job: Job, at: Lsn): boolean {
    const { names } = this.pages.parts;
    const file = names && isPoolable(job, job.fork) ? names.options.pool.file() : null;
    if (!names || !file) return false;
    const run = { rel: job, first: job.first, names: names.of(job, job.first, job.count, at) };
    try {
      return file.probe(run).every(Boolean);
    } catch (err) {
      names.options.pool.failed(err);
      return false;
    }
  }

  private jobsOf(run: PageRun): Job[] {
    const { spcOid, dbOid, relNumber, fork, blkno, lsn } = run;
    const { forks, cache, db, origin } = this.pages.partsAsOf(lsn, null);
    const version = forks.asOf(run, fork, lsn);
    if (!version) return [];
    const end = Math.min(blkno + run.count, version.nblocks);
    const jobs: Job[] = [];
    for (let first = blkno; first < end; first += JOB_PAGES) {
      const count = Math.min(JOB_PAGES, end - first);
      const oldest = oldestVisible(version, first);
      // What has changed since a page was cached was written lately, and so is in memory too.
      if (count === 1 && cache.has(this.key.setPage(run, fork, first).name(), lsn)) continue;
      const stores = [{ ...db.shared, at: lsn }, ...origin.sharedStores(oldest)];
      jobs.push({ spcOid, dbOid, relNumber, fork, first, count, oldest, stores });
    }
    return jobs;
  }
}
