/**
 * A store's reads for computes: pages of main forks come from the pool if they are there. Those that are inherited,
 * or read for the second time, go into it.
 */
import { isDbError } from '../errors.js';
import { formatLsn, type Lsn } from '../lsn.js';
import { BLCKSZ } from '../page/constants.js';
import { hasDeadEntries, unmarkDeadEntries } from '../page/dead-entries.js';
import { pdUpper } from '../page/header.js';
import { LatelyAsked } from '../policies/lately-asked.js';
import { GLOBAL_TABLESPACE } from '../wal/relation-path.js';
import { ForkNumber, type RelFileLocator } from '../wal/types.js';
import type { PageStore } from './store.js';
import { packNames, REGION_BLOCKS, type Pool, type StoredName } from './pool/names.js';
import { POOL_RUN, type NamedRun, type PageToPool, type PoolFile, type Presence } from './pool/pool-file.js';
import type { PageNames } from './versions/page-names.js';

/** A longer read is taken for part of a scan. */
const SCAN_PAGES = 8;
/** A turn of the event loop builds about so many pages. The others would be named and looked up again in the next. */
const TURN_PAGES = 32;
const REFRESHED_PER_STEP = 8;
/** A reader waits meanwhile. */
const REFRESH_MS = 100;
/** A new branch's pages are built for at most so long, for so many relations that were read within this time. */
const PREPARE_MS = 2000;
const SHARED_MAX = 256;
const SHARED_MS = 3_600_000;
const FIRST_USER_RELATION = 16384;
/** Holds no page across steps. */
const scratch = Buffer.allocUnsafeSlow(TURN_PAGES * BLCKSZ);

interface Read {
  readonly rel: RelFileLocator;
  readonly first: number;
  readonly count: number;
  readonly at: Lsn;
  /** Whether the volume's own pages go into the pool, as inherited ones do. */
  readonly takesOwn: boolean;
}

interface Survey {
  readonly file: PoolFile;
  readonly names: readonly StoredName[];
  readonly presence: readonly Presence[];
}

interface SharedRelation {
  readonly rel: RelFileLocator;
  readonly atMs: number;
}

const sharedByParent = new WeakMap<object, Map<string, SharedRelation>>();

/** Consecutive blocks of a main fork. */
export interface BlockRun extends RelFileLocator {
  readonly first: number;
  readonly count: number;
}

/** What a node tells a compute about a region of a main fork. */
export interface RegionNames {
  /** The pool in which the names are valid. */
  readonly poolId: Buffer;
  readonly sets: number;
  readonly names: Buffer;
  /** Whether the pool has the block that the compute asked for. */
  readonly isPooled: boolean;
  /** The region's blocks that exist, that the pool has, and that are an ancestor's. */
  readonly blocks: number;
  readonly pooled: number;
  readonly inherited: number;
}

/** Computes prefetch their catalogs, and change pg_subscription as they read it, so those stay out. */
export function isPoolable(rel: RelFileLocator, fork: number): boolean {
  return fork === ForkNumber.main && rel.relNumber >= FIRST_USER_RELATION && rel.spcOid !== GLOBAL_TABLESPACE;
}

export class PooledPages {
  private readonly pool: Pool;
  private asked: LatelyAsked | null = null;

  constructor(
    private readonly store: PageStore,
    private readonly names: PageNames,
  ) {
    this.pool = names.options.pool;
  }

  /** Like PageStore.readPages(). */
  readPages(
    rel: RelFileLocator,
    fork: number,
    first: number,
    wanted: number,
    at: Lsn,
    out: Buffer,
    isTimeUp: ((wastesRows: boolean) => boolean) | null,
  ): number {
    const { store, pool } = this;
    store.partsAsOf(at, null);
    const file = isPoolable(rel, fork) ? pool.file() : null;
    if (file === null) return store.readPages(rel, fork, first, wanted, at, out, isTimeUp);
    this.names.lastRead = { rel, block: first, atMs: performance.now() };
    const key = `${rel.dbOid}/${rel.relNumber}`;
    const asked = pool.takesAll ? null : (this.asked ??= new LatelyAsked(file.pages));
    const takesOwn = asked?.observe(key, first, 1) ?? true;
    // Most pages are read once, and stay on the compute's disk. The pool adds nothing to their cost.
    const done =
      takesOwn || store.sharedFrom !== null
        ? this.readRuns(file, { rel, first, count: wanted, at, takesOwn }, out, isTimeUp)
        : store.readPages(rel, fork, first, wanted, at, out, isTimeUp);
    asked?.observe(key, first + 1, done - 1);
    return done;
  }

  private readRuns(
    file: PoolFile,
    read: Read,
    out: Buffer,
    isTimeUp: ((wastesRows: boolean) => boolean) | null,
  ): number {
    let done = 0;
    for (let end = 0; done === end && done < read.count && !(done > 0 && isTimeUp?.(false));) {
      end = Math.min(read.count, done + (isTimeUp ? TURN_PAGES : POOL_RUN));
      const run = { ...read, first: read.first + done, count: end - done };
      done += this.readRun(file, run, out.subarray(done * BLCKSZ), isTimeUp);
    }
    return done;
  }

  private readRun(
    file: PoolFile,
    { rel, first, count, at, takesOwn }: Read,
    out: Buffer,
    isTimeUp: ((wastesRows: boolean) => boolean) | null,
  ): number {
    const { store, pool } = this;
    const { counters, forks } = store.parts;
    const fork = ForkNumber.main;
    const run = { rel, first, names: this.names.of(rel, first, count, at) };
    const hits = this.attempt(() => file.read(run, out));
    if (hits === null) return store.readPages(rel, fork, first, count, at, out, isTimeUp);
    const claimed = pool.checked && Buffer.from(out.subarray(0, count * BLCKSZ));
    const versions: Lsn[] = [];
    const has = claimed ? [] : hits;
    const done = store.readPages(rel, fork, first, count, at, out, isTimeUp, { has, versions });
    const built: PageToPool[] = [];
    for (let index = 0; index < done; index++) {
      const page = out.subarray(index * BLCKSZ, (index + 1) * BLCKSZ);
      const name = run.names[index]!;
      if (hits[index]) counters.pageCacheHits++;
      else if (takesOwn || name.depth > 0) built.push(toPool(index, page, versions[index]!, name));
      if (
        hits[index] &&
        claimed &&
        claimed.compare(page, 0, BLCKSZ, index * BLCKSZ, (index + 1) * BLCKSZ) !== 0
      )
        pool.checked.differs(
          `the pool has a wrong block ${first + index} of ${rel.dbOid}/${rel.relNumber} at ${formatLsn(at)}`,
        );
    }
    // A scan of a large relation would push out everything else, and its own beginning too.
    const evicts = count <= SCAN_PAGES || forks.current(rel, fork).nblocks <= file.pages / 2;
    if (built.length > 0 && pool.hasRoom) this.attempt(() => pool.added(file.write(run, built, evicts)));
    return done;
  }

  /**
   * Names the region of a block; null if there is no pool. It first builds the inherited pages that the pool has
   * as of other LSNs. Other branches have read those, and each would cost this one a request. Throws
   * PAGE_NOT_APPLIED.
   */
  *regionInSteps(rel: RelFileLocator, blkno: number, at: Lsn): Generator<void, RegionNames | null> {
    const first = blkno - (blkno % REGION_BLOCKS);
    let region = this.survey(rel, first, at);
    if (region === null) return null;
    if (region.names.some(({ depth }) => depth > 0)) this.noteShared(rel);
    if (yield* this.refreshInSteps(rel, first, region, at, performance.now() + REFRESH_MS)) {
      region = this.survey(rel, first, at);
      if (region === null) return null;
    }
    const { nblocks } = this.store.parts.forks.current(rel, ForkNumber.main);
    return {
      poolId: region.file.id,
      sets: region.file.setCount,
      names: packNames(region.names),
      isPooled: region.presence[blkno - first] === 'present',
      blocks: Math.max(0, Math.min(nblocks - first, REGION_BLOCKS)),
      pooled: region.presence.filter((is) => is === 'present').length,
      inherited: region.names.filter(({ depth }) => depth > 0).length,
    };
  }

  /**
   * For a new branch: does the same for the relations that its siblings have read, while its compute starts. The
   * pages that are there already are made to stay hits if the parent changes them. Throws what the store throws.
   */
  *prepareInSteps(): Generator<void, void> {
    const { store } = this;
    const at = store.appliedLsn;
    if (at !== store.sharedFrom?.lsn) return;
    const begunMs = performance.now();
    const endMs = begunMs + PREPARE_MS;
    for (const { rel, atMs } of [...this.shared.values()].reverse()) {
      if (atMs < begunMs - SHARED_MS) return;
      const blocks = store.relationSize(rel, ForkNumber.main, at) ?? 0;
      for (let first = 0; first < blocks; first += REGION_BLOCKS) {
        yield;
        const region = performance.now() < endMs ? this.survey(rel, first, at, true) : null;
        if (region === null) return;
        yield* this.refreshInSteps(rel, first, region, at, endMs);
      }
    }
  }

  /**
   * For a new branch: builds the first stretch of these blocks that it has inherited and the pool lacks, or ends soon
   * after `isTimeUp` returns true. Returns the number of blocks up to there. Throws what the store throws.
   */
  fill(run: BlockRun, at: Lsn, isTimeUp: () => boolean): number {
    const file = this.pool.file();
    if (file === null || !isPoolable(run, ForkNumber.main)) return run.count;
    const read = { rel: run, first: run.first, count: Math.min(run.count, TURN_PAGES), at, takesOwn: false };
    const { rel, first, count } = read;
    const { holdings } = this.store;
    this.store.partsAsOf(at, null);
    // A block that does not exist is not inherited.
    const names = this.names.of(rel, first, count, at);
    const presence = this.attempt(() => file.probe({ rel, first, names }, true));
    const lacks = (i: number): boolean =>
      names[i]!.depth > 0 &&
      presence![i] !== 'present' &&
      holdings.holds(rel.relNumber, ForkNumber.main, first + i);
    if (presence === null) return count;
    let begin = 0;
    while (begin < count && !lacks(begin)) begin++;
    let end = begin;
    while (end < count && lacks(end)) end++;
    if (begin === end) return count;
    // Rows that were read ahead would be read again.
    const stops = (wastesRows: boolean): boolean => !wastesRows && isTimeUp();
    return begin + this.readRun(file, { ...read, first: first + begin, count: end - begin }, scratch, stops);
  }

  /** See PoolFile.probe(). */
  private survey(rel: RelFileLocator, first: number, at: Lsn, prolongs = false): Survey | null {
    this.store.partsAsOf(at, null);
    const file = this.pool.file();
    if (file === null) return null;
    const names = this.names.of(rel, first, REGION_BLOCKS, at);
    const presence: Presence[] = [];
    for (let i = 0; i < REGION_BLOCKS; i += POOL_RUN) {
      const run: NamedRun = { rel, first: first + i, names: names.slice(i, i + POOL_RUN) };
      const found = this.attempt(() => file.probe(run, prolongs));
      if (found === null) return null;
      presence.push(...found);
    }
    return { file, names, presence };
  }

  /** Builds the region's stale inherited pages until `endMs`. Returns whether it had any. */
  private *refreshInSteps(
    rel: RelFileLocator,
    first: number,
    { names, presence }: Survey,
    at: Lsn,
    endMs: number,
  ): Generator<void, boolean> {
    const { store } = this;
    const stale = presence.flatMap((is, i) => (is === 'stale' && names[i]!.depth > 0 ? [first + i] : []));
    for (const [i, blkno] of stale.entries()) {
      if (i % REFRESHED_PER_STEP === 0) yield;
      const file = this.pool.file();
      if (file === null || performance.now() > endMs || !this.pool.hasRoom) break;
      try {
        if (store.holdings.holds(rel.relNumber, ForkNumber.main, blkno))
          this.readRun(file, { rel, first: blkno, count: 1, at, takesOwn: false }, scratch, null);
      } catch (err) {
        if (isDbError(err)) break; // a compute that needs the page gets this error itself
        throw err;
      }
    }
    return stale.length > 0;
  }

  /** The relations that this branch and its siblings have lately read through the pool, the latest last. */
  private get shared(): Map<string, SharedRelation> {
    const { origin } = this.store.parts;
    if (!origin.isKept) return new Map();
    const { lender } = origin.kept();
    if (!sharedByParent.has(lender)) sharedByParent.set(lender, new Map());
    return sharedByParent.get(lender)!;
  }

  private noteShared({ spcOid, dbOid, relNumber }: RelFileLocator): void {
    const { shared } = this;
    const key = `${spcOid}/${dbOid}/${relNumber}`;
    shared.delete(key);
    shared.set(key, { rel: { spcOid, dbOid, relNumber }, atMs: performance.now() });
    if (shared.size > SHARED_MAX) shared.delete(shared.keys().next().value!);
  }

  private attempt<T>(use: () => T): T | null {
    try {
      return use();
    } catch (err) {
      this.pool.failed(err);
      return null;
    }
  }
}

/** The page agent clears the marks of dead entries, and readers of the pool bypass it. */
function toPool(index: number, page: Buffer, version: Lsn, { since, at }: StoredName): PageToPool {
  const isUnmarked = hasDeadEntries(page);
  // The version of a page of zeros does not say since when it has been so.
  const from = pdUpper(page) === 0 || version === 0 || version > at ? since : version;
  return { index, page: isUnmarked ? unmarkDeadEntries(Buffer.from(page)) : page, from, isUnmarked };
}
