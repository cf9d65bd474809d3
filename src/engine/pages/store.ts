/**
 * The page store of one storage node: versions of pages, relation sizes and facts by LSN, on RocksDB. This
 * file opens, reads and imports; ingest is in ingest.ts. README.md in this directory introduces the design.
 *
 * All calls are synchronous and must be made on one thread. Reads see exactly the committed batches, at any
 * LSN up to the applied one, which goes back after a crash or a reopening: see partsAsOf().
 */
import path from 'node:path';
import type { ControlState } from '../control/state.js';
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, type Lsn } from '../lsn.js';
import { BLCKSZ } from '../page/constants.js';
import type { Share } from '../placement/placement.js';
import type { RedoContext } from '../redo/index.js';
import type { RelFileLocator } from '../wal/types.js';
import { PageBuilder } from './versions/builder.js';
import { PageCache } from './versions/cache.js';
import type { ChainReader } from './versions/chain-reader.js';
import { CopiedPages } from './versions/copied-pages.js';
import { DeferredCopies } from './rows/deferred-copies.js';
import { Origin, type SharedPoint } from './versions/origin.js';
import { RelationList } from './versions/relation-list.js';
import { DEFAULT_COALESCE } from '../policies/images.js';
import { imageRules, type ImageRules } from './writing/image-policy.js';
import { EMPTY_ID, FactClass, Facts, nameId, rangesHave } from './rows/facts.js';
import { ForkRows } from './versions/fork-rows.js';
import { Fork, ForkTable, oldestVisible, type ForkVersion } from './versions/forks.js';
import {
  checkFormat,
  EMPTY_MARKER,
  goneError,
  putHorizon,
  putMarker,
  readHorizon,
  readMarker,
  storedMajor,
  type Marker,
  type Position,
} from './rows/header.js';
import { Holdings } from './rows/holdings.js';
import { packForksInSteps, unpackForks } from './rows/packed-forks.js';
import { BaseImporter } from './writing/import.js';
import { FORMAT_KEY, markerKey, OLDEST, PageVersionKey, SlruVersionKey } from './rows/keys.js';
import { ChangeList } from './rows/changes.js';
import { finish } from './rows/scan.js';
import { readManifest } from './manifest.js';
import type { StoreParts } from './parts.js';
import { LastChanges } from './pool/last-changes.js';
import type { PoolOptions } from './pool/names.js';
import { PageNames } from './versions/page-names.js';
import { Points } from './rows/points.js';
import {
  assertSameAtHorizon,
  forkBeforeHorizon,
  forksBeforeHorizonInSteps,
  sizeBeforeHorizon,
  slruPageExistsBeforeHorizon,
} from './before-horizon.js';
import { REMOVED } from './rocksdb/binding.js';
import { Rocks, type RocksBatch } from './rows/rocks.js';
import { CommitTimes } from './rows/times.js';
import { Unfetched } from './rows/unfetched.js';
import {
  Counters,
  type BaseImport,
  type CoalescePolicy,
  type ControlSnapshot,
  type DataDirManifest,
  type PackedManifest,
  type PageKey,
  type PageStoreOptions,
  type PageStoreStats,
  type ReplayPolicy,
  type VersionInfo,
} from './types.js';
import type { SlruName } from '../page/slru.js';

const MIB = 1024 * 1024;
/** The pages of this much WAL are flushed, which bounds the replay after a crash, however few of them a store holds. */
const UNFLUSHED_BYTES_MIN = 32 * MIB;
/** A shorter replay is not worth a flush of its own. */
const REPLAY_BYTES_MIN = MIB / 4;
/** A crash may lose the flush that is in progress, and the writes for the next one. */
const FLUSHES_LOST_MAX = 2;
/** In the store's directory while it is closed, if the pool outlasts the process. */
const LAST_CHANGES_FILE = 'last-changes';
/** How often a listing begins again because the horizon has moved. */
const LISTINGS_MAX = 8;
const RELATIONS = 'the list of relations';

/** A read of consecutive pages with the help of the pool. */
export interface PooledRead {
  /** The pages that the caller has in its buffer already. */
  readonly has: readonly boolean[];
  /** Gets the newest version of each other page. */
  readonly versions: Lsn[];
}

export class PageStore {
  private readonly major: { at: Lsn; version?: number | undefined } = { at: INVALID_LSN };
  /** Counts resets and reopenings of the store. */
  replacements = 0;
  /**
   * Called when a read has built a page from versions in this store, with the number of deltas
   * applied. @internal
   */
  onBuilt: ((key: PageKey, deltas: number) => void) | null = null;
  /** The store is known to reach this far after a crash. The rest would be built from the WAL again. */
  flushed: Position;
  /** While it returns true, the store starts no flush by itself. */
  isDiskFull: () => boolean = () => false;
  private marker: Marker;
  private kept: Lsn;
  /** The last reopening: they run one after the other. */
  private reopening: Promise<unknown> = Promise.resolve();
  private flushing: Promise<void> | null = null;
  /** See flushAfterReplay(). */
  private replayEnd = Infinity;
  private former = INVALID_LSN;
  private readonly pageKey = new PageVersionKey();
  private readonly slruKey = new SlruVersionKey();

  private constructor(
    /** For the other files of this directory only. @internal */
    readonly parts: StoreParts,
    readonly policy: CoalescePolicy | ReplayPolicy,
    /** @internal */
    readonly imageRules: ImageRules,
  ) {
    this.flushed = this.marker = readMarker(parts.db);
    this.kept = this.storedHorizon();
    parts.relations.restart(this.marker.hasRelations, this.marker.appliedLsn);
    parts.points.applied(this.appliedLsn);
    parts.names?.changes.restart(this.appliedLsn);
    parts.names?.changes.resume(path.join(this.dir, LAST_CHANGES_FILE), this.appliedLsn);
    parts.db.onFull = () => this.flushSoon();
  }

  /**
   * Opens the store in `dir`, creating it if there is none. `parent` is the store whose pages it shares
   * (upkeep/share.ts); without it, reads that need a shared page throw PAGE_PARENT_GONE. Throws
   * NODE_STORE_OPEN, PAGE_FORMAT.
   */
  static async open(
    dir: string,
    options: PageStoreOptions = {},
    parent: PageStore | null = null,
    pool: PoolOptions | null = null,
  ): Promise<PageStore> {
    const sizes = {
      blockCacheBytes: options.blockCacheBytes ?? 64 * MIB,
      memtableBytes: options.memtableBytes ?? 128 * MIB,
      maxFiles: options.maxOpenFiles ?? Infinity,
    };
    const db = await Rocks.open(dir, sizes, options.onFault);
    try {
      checkFormat(db);
      await db.hasAllFiles();
      const counters = new Counters();
      const cache = new PageCache(options.pageCachePages ?? 4096);
      const changes = new ChangeList();
      const redo = options.redoContext ?? { walLogHints: false, checksums: false };
      const origin = new Origin(db, parent && parent.parts);
      const holdings = new Holdings(db, () => origin.holdings);
      const unfetched = new Unfetched(db, holdings);
      const rows = new ForkRows(db, origin);
      const forks = new ForkTable(rows, changes, options.relationCacheEntries ?? 50_000);
      const copies = new DeferredCopies(db);
      const elsewhere = { origin, holdings, unfetched, copied: new CopiedPages(copies, forks, holdings) };
      const applied = (): Lsn => store.appliedLsn;
      const parts: StoreParts = {
        db,
        forks,
        relations: new RelationList(db, forks),
        facts: new Facts(db, changes),
        changes,
        times: new CommitTimes(db),
        cache,
        builder: new PageBuilder(db, cache, redo, counters, elsewhere, 'builder'),
        uncached: new PageBuilder(db, new PageCache(0), redo, new Counters(), elsewhere, 'uncached'),
        points: new Points(db),
        copies,
        ...elsewhere,
        names: pool && new PageNames(pool, new LastChanges(), { db, forks, origin, holdings }, applied),
        counters,
        redo,
      };
      const store = new PageStore(
        parts,
        options.replay ?? options.coalesce ?? DEFAULT_COALESCE,
        imageRules(options, options.guard),
      );
      return store;
    } catch (err) {
      await db.close();
      throw err;
    }
  }

  get dir(): string {
    return this.parts.db.dir;
  }

  /** End of the last record that has been ingested; 0 in an empty store. */
  get appliedLsn(): Lsn {
    return this.marker.appliedLsn;
  }

  /**
   * How far the WAL may have been applied, and read, before the applied LSN went back. The pages up to there fit into
   * the memtables, as they did then.
   */
  get formerLsn(): Lsn {
    const unflushedMax = FLUSHES_LOST_MAX * Math.max(UNFLUSHED_BYTES_MIN, this.parts.db.memtableBytes);
    return Math.max(this.appliedLsn, Math.min(this.former, this.flushed.appliedLsn + unflushedMax)) as Lsn;
  }

  /** Start of the last record that has been ingested; 0 if unknown. */
  get lastRecordLsn(): Lsn {
    return this.marker.lastRecordLsn;
  }

  /**
   * History from here on is complete; 0 when none was ever removed. Reads before it may throw
   * PAGE_GONE_BY_GC.
   */
  get horizon(): Lsn {
    return this.kept;
  }

  /**
   * Changes after this LSN are listed (changes.ts); 0: all are. The others were ingested by a release that
   * keeps no list, and are found by a sweep of the store.
   */
  get unlistedLsn(): Lsn {
    return this.marker.unlistedLsn;
  }

  /** The approximate number of keys in the store. */
  get versionsEstimated(): number {
    return Number(this.parts.db.property('rocksdb.estimate-num-keys'));
  }

  /** The parent's point from which this store shares pages; null when all pages are here. */
  get sharedFrom(): SharedPoint | null {
    return this.parts.origin.from;
  }

  /** The groups of pages that it holds. */
  get holdings(): Holdings {
    return this.parts.holdings;
  }

  /** Whether some of its pages, or of those that it shares, may still be in a base backup. */
  get needsBackups(): boolean {
    return this.parts.unfetched.lsn !== null || this.parts.origin.needsBackups;
  }

  /** Grows when an ancestor's store is reopened: reads that failed there may be tried again. */
  get parentOpenings(): number {
    return this.parts.origin.openings;
  }

  /** As of the applied LSN; undefined while there are no pages. A store that cannot be read keeps its last answer. */
  get postgresMajor(): number | undefined {
    const { major, appliedLsn } = this;
    if (major.at === appliedLsn || !this.isWritable) return major.version;
    major.at = appliedLsn;
    try {
      major.version = storedMajor(this.parts.db) ?? major.version;
    } catch (err) {
      if (!isDbError(err)) throw err; // a fault of the store has been reported
    }
    return major.version;
  }

  get redoContext(): RedoContext {
    return this.parts.redo;
  }

  get stats(): PageStoreStats {
    return { ...this.parts.counters };
  }

  /**
   * 8192 bytes, the caller's own copy. Zeros for a block that was never logged or lies beyond the relation's
   * size. Throws PAGE_NOT_APPLIED when lsn > appliedLsn, PAGE_NO_RELATION when the fork does not exist at
   * lsn, PAGE_NOT_HERE when the store does not hold the page's group, REDO_* on damage.
   */
  getPage(key: PageKey, lsn: Lsn): Buffer {
    return this.getPages(key, key.fork, key.blkno, 1, lsn);
  }

  /** `count` consecutive pages in one buffer, in `given` if there is one; errors as getPage. */
  getPages(
    rel: RelFileLocator,
    fork: number,
    first: number,
    count: number,
    lsn: Lsn,
    given?: Buffer,
  ): Buffer {
    const out = given ?? Buffer.allocUnsafeSlow(BLCKSZ * count);
    this.readPages(rel, fork, first, count, lsn, out, null);
    return out;
  }

  /**
   * Like getPages(), but stops early, after one page at least, once `isTimeUp` returns true. Returns the number
   * of pages that it has written to `out`. `wastesRows`: stopping now discards rows that were read ahead. @internal
   */
  readPages(
    rel: RelFileLocator,
    fork: number,
    first: number,
    count: number,
    lsn: Lsn,
    out: Buffer,
    isTimeUp: ((wastesRows: boolean) => boolean) | null,
    pooled: PooledRead | null = null,
  ): number {
    this.assertApplied(lsn);
    // A group that was copied from another node is like a store whose horizon is the LSN of that copy.
    const since = this.holdings.heldSince(rel.relNumber, fork, first, count);
    const kept = since > this.kept ? since : this.kept;
    const past = lsn < since || this.isPast(lsn) ? forkBeforeHorizon(this.parts, rel, fork, lsn, kept) : null;
    const version = past ? past.version : this.forkAt(rel, fork, lsn);
    const key = { spcOid: rel.spcOid, dbOid: rel.dbOid, relNumber: rel.relNumber, fork, blkno: first };
    this.pageKey.setPage(key, fork, first);
    let rows: ChainReader | null = null;
    if (count > 1) {
      const end = Buffer.from(this.pageKey.setBlock(first + count - 1).endOf(OLDEST));
      rows = this.parts.builder.chainReader(end, count);
    }
    let done = 0;
    while (done < count) {
      key.blkno = first + done;
      if (pooled?.has[done]) {
        done++;
        continue;
      }
      const newest = this.copyPage(
        version,
        key,
        past ? kept : lsn,
        out,
        done * BLCKSZ,
        rows,
        pooled !== null,
      );
      if (past) assertSameAtHorizon(past, key, newest, lsn, kept);
      if (pooled) pooled.versions[done] = newest;
      if (++done < count && isTimeUp?.(rows!.holds(first + done))) break;
    }
    return done;
  }

  /**
   * Runs reads without making any image due, so that inspecting a page does not change its
   * versions. @internal
   */
  unnoticed<T>(read: () => T): T {
    const { onBuilt } = this;
    this.onBuilt = null;
    try {
      return read();
    } finally {
      this.onBuilt = onBuilt;
    }
  }

  /**
   * Returns a copy of the page as of the applied LSN, or null if the fork or the block does not exist then.
   * Unlike getPage() it may be called in the middle of a batch, and does not see that batch. Throws REDO_* on
   * damage, PAGE_NOT_HERE.
   */
  appliedPage(key: PageKey): Buffer | null {
    const lsn = this.appliedLsn;
    const fork = this.parts.forks.asOf(key, key.fork, lsn);
    if (fork === null || key.blkno >= fork.nblocks) return null;
    const out = Buffer.allocUnsafeSlow(BLCKSZ);
    this.pageKey.setPage(key, key.fork, key.blkno);
    this.copyPage(fork, key, lsn, out, 0, null);
    return out;
  }

  /** Blocks of a fork, null if it does not exist. Throws PAGE_NOT_APPLIED. */
  relationSize(rel: RelFileLocator, fork: number, lsn: Lsn): number | null {
    this.assertApplied(lsn);
    if (this.isPast(lsn)) return sizeBeforeHorizon(this.parts, rel, fork, lsn, this.kept);
    return this.parts.forks.asOf(rel, fork, lsn)?.nblocks ?? null;
  }

  /** 8192 bytes, or null if the page does not exist at lsn (never written, or truncated). */
  getSlruPage(slru: SlruName, pageno: number, lsn: Lsn): Buffer | null {
    this.assertApplied(lsn);
    const key = this.slruKey.setPage(slru, pageno);
    const isPast = this.isPast(lsn);
    if (isPast) {
      if (!slruPageExistsBeforeHorizon(this.parts, slru, pageno, key, lsn, this.kept)) return null;
    } else if (!rangesHave(this.parts.facts.slruPages(slru, lsn), pageno)) return null;
    this.parts.counters.pagesRead++;
    const at = isPast ? this.kept : lsn;
    const { page } = this.parts.builder.build(key, null, at, OLDEST);
    return Buffer.from(page as Buffer);
  }

  /**
   * The newest control state at or before lsn, null if there is none. One is kept at the end of each ingested
   * batch: for an LSN inside a batch, fold the records between snapshot and lsn from the WAL over it.
   */
  controlSnapshot(lsn: Lsn): ControlSnapshot | null {
    const fact = this.partsAsOf(lsn, 'the control state').facts.get(FactClass.control, EMPTY_ID, lsn);
    return fact && { lsn: fact.since, state: JSON.parse(fact.data.toString()) as ControlState };
  }

  /**
   * The newest content of one of the volume's files. It is available even while a rebuild copies the pages.
   */
  newestFile(name: string): Buffer | undefined {
    return this.parts.facts.get(FactClass.file, nameId(name), Number.MAX_SAFE_INTEGER as Lsn)?.data;
  }

  manifest(lsn: Lsn): DataDirManifest {
    const manifest = finish(this.manifestInSteps(lsn));
    return { ...manifest, relations: unpackForks(manifest.relations) };
  }

  /** Like manifest(), in steps of at most a few milliseconds, between which other work can run. */
  manifestInSteps(lsn: Lsn, hasRelations = true): Generator<void, PackedManifest> {
    return this.readInSteps(lsn, RELATIONS, (parts) =>
      readManifest(parts, lsn, hasRelations ? () => this.appliedLsn : null),
    );
  }

  /**
   * Packed forks of one database in one tablespace, also in steps. An LSN before the horizon is accepted if
   * nothing has changed there since. Throws PAGE_NOT_APPLIED, PAGE_GONE_BY_GC.
   */
  *relationsInSteps(lsn: Lsn, spcOid: number, dbOid: number): Generator<void, Buffer> {
    for (let attempt = 1; ; attempt++) {
      const { kept } = this;
      try {
        return yield* this.relationsAsKept(lsn, kept, spcOid, dbOid);
      } catch (err) {
        // The horizon has moved between two steps, which says nothing about this database.
        if (!isDbError(err, 'PAGE_GONE_BY_GC') || kept === this.kept || attempt === LISTINGS_MAX) throw err;
      }
    }
  }

  private *relationsAsKept(lsn: Lsn, kept: Lsn, spcOid: number, dbOid: number): Generator<void, Buffer> {
    if (!this.isPast(lsn))
      return yield* this.readInSteps(lsn, RELATIONS, ({ relations }) =>
        relations.listInSteps(lsn, () => this.appliedLsn, spcOid, dbOid),
      );
    const forks = yield* this.readInSteps(kept, RELATIONS, (parts) =>
      forksBeforeHorizonInSteps(parts, spcOid, dbOid, lsn, kept),
    );
    return yield* packForksInSteps(forks);
  }

  /**
   * The parts, for a read as of `lsn` that does not yield. Every reader gets them here or from readInSteps(): they
   * answer for any LSN with what they have, and the applied LSN goes back when the store is reopened, so an earlier
   * wait for `lsn` proves nothing. `what` names the subject if it needs complete history at `lsn`. Throws
   * PAGE_NOT_APPLIED, PAGE_GONE_BY_GC. @internal
   */
  partsAsOf(lsn: Lsn, what: string | null): StoreParts {
    this.assertApplied(lsn);
    if (what !== null) this.assertKept(what, lsn);
    return this.parts;
  }

  /**
   * Like partsAsOf(), for a read in steps. It checks before each step, and also throws NODE_STORE_BUSY if the store
   * has been reopened since the first. @internal
   */
  *readInSteps<T>(
    lsn: Lsn,
    what: string | null,
    read: (parts: StoreParts) => Generator<void, T>,
  ): Generator<void, T> {
    const assertSame = this.watchReopening();
    const steps = read(this.partsAsOf(lsn, what));
    try {
      for (;;) {
        const step = steps.next();
        if (step.done) return step.value;
        yield;
        this.partsAsOf(lsn, what);
        assertSame();
      }
    } finally {
      steps.return(undefined as T); // a read that is refused releases what it holds
    }
  }

  /** Returns a check that throws NODE_STORE_BUSY once this store or an ancestor's has been reopened or emptied. */
  watchReopening(): () => void {
    const { replacements, parentOpenings } = this;
    return () => {
      if (replacements !== this.replacements || parentOpenings !== this.parentOpenings)
        throw new DbError('NODE_STORE_BUSY', `the page store in ${this.dir} was reopened during a read`);
    };
  }

  /** Newest first, from lsn back to the version that the page at lsn is built from. */
  versions(key: PageKey, lsn: Lsn): VersionInfo[] {
    const { builder } = this.partsAsOf(lsn, 'a version chain');
    const fork = this.forkAt(key, key.fork, lsn);
    const pageKey = this.pageKey.setPage(key, key.fork, key.blkno);
    return builder.versions(pageKey, lsn, oldestVisible(fork, key.blkno));
  }

  /**
   * Starts filling this empty store with the state at `lsn`. Leftovers of an interrupted import are removed.
   * Throws PAGE_STORE_NOT_EMPTY.
   */
  beginImport(lsn: Lsn): BaseImport {
    if (this.appliedLsn !== 0) {
      throw new DbError(
        'PAGE_STORE_NOT_EMPTY',
        `the page store in ${this.dir} already holds data up to ${formatLsn(this.appliedLsn)}`,
        {
          reaction: 'usage',
        },
      );
    }
    this.parts.db.clear();
    this.replaced();
    return new BaseImporter(this.parts, (batch, position) => this.commitFirst(batch, position), lsn);
  }

  /** Like beginImport(), for a store that keeps only the common part and some groups of the pages that it is given. */
  beginImportOf(share: Share, lsn: Lsn): BaseImport {
    const importer = this.beginImport(lsn);
    const batch = this.parts.db.batch();
    this.holdings.putFirst(batch, share);
    batch.write(false);
    this.holdings.load();
    return importer;
  }

  /**
   * Empties the store at once and durably; readers must expect that. `failed` receives the error when the
   * space cannot be freed; beginImport() then tries again.
   */
  reset(failed: (err: Error) => void): void {
    const { db } = this.parts;
    const batch = db.batch();
    batch.delete(markerKey());
    batch.write(true);
    this.emptied();
    db.deleteAllFrom(Buffer.from([FORMAT_KEY[0]! + 1]), failed);
    this.replaced();
  }

  /** False after a failed write. The store can still be read, but refuses writes until resume() or openAgain(). */
  get isWritable(): boolean {
    return this.parts.db.isWritable;
  }

  /** Throws the error of the write that has failed, or NODE_STORE_BUSY. */
  assertWritable(): void {
    this.parts.db.assertWritable();
  }

  /** Continues from what is stored after a failed write, without closing RocksDB. False if it needs openAgain(). */
  resume(): boolean {
    return this.parts.db.resume(() => this.replaced());
  }

  /**
   * Reopens RocksDB, after an error from which it does not recover by itself. With `setAside` the directory
   * is first moved there, and the store is empty afterwards. Readers must expect that: until it resolves, all
   * calls throw NODE_STORE_BUSY. Throws like open(), and then leaves the store closed until the next call.
   */
  openAgain(setAside: string | null = null): Promise<void> {
    return this.reopen(setAside);
  }

  /** Like openAgain(), with an empty store in place of this one, which is removed. */
  discard(): Promise<void> {
    return this.reopen(this.dir + REMOVED);
  }

  /**
   * Like discard(), with the store that was set aside in `directory`. This one stays in use if that one cannot be
   * opened.
   */
  async takeBack(directory: string): Promise<void> {
    await (await PageStore.open(directory)).close();
    await this.reopen(this.dir + REMOVED, directory);
  }

  private reopen(setAside: string | null, replacement?: string): Promise<void> {
    const reopening = { replacement, onMoved: () => this.emptied(), onOpen: () => this.replaced() };
    const done = this.reopening.then(() => this.parts.db.openAgain(setAside, reopening));
    this.reopening = done.catch(() => undefined); // the caller gets the error
    return done;
  }

  /** Makes the store look empty at once, because replaced() may fail. */
  private emptied(): void {
    // The next content may have another history.
    this.parts.names?.options.pool.discard();
    this.replacements++;
    this.former = this.formerLsn;
    this.flushed = this.marker = EMPTY_MARKER;
    this.parts.points.applied(INVALID_LSN);
    this.kept = INVALID_LSN;
  }

  /** Discards all state in memory, after the store's content was replaced. */
  private replaced(): void {
    const { db, forks, relations, changes, times, cache, points, origin } = this.parts;
    this.replacements++;
    forks.forget();
    changes.clear();
    times.forget();
    cache.clear();
    this.parts.copies.forget();
    checkFormat(db);
    this.former = this.formerLsn;
    this.flushed = this.marker = readMarker(db);
    this.kept = this.storedHorizon();
    relations.restart(this.marker.hasRelations, this.marker.appliedLsn);
    points.load();
    points.applied(this.appliedLsn);
    this.parts.names?.changes.restart(this.appliedLsn);
    origin.load();
    this.holdings.load();
    this.parts.unfetched.load();
  }

  /** A store that is being filled already has a horizon, but must still look empty to readers. */
  private storedHorizon(): Lsn {
    return this.appliedLsn === INVALID_LSN ? INVALID_LSN : readHorizon(this.parts.db);
  }

  /**
   * Makes everything up to the applied LSN survive a crash, and returns that LSN: WAL before it is not
   * needed to rebuild this store. The thread waits meanwhile.
   */
  sync(): Lsn {
    this.writeMarker(true);
    this.flushed = this.marker;
    return this.appliedLsn;
  }

  /** Like sync(), in the background. Throws NODE_STORE_BUSY if the store is replaced meanwhile. */
  async flush(): Promise<void> {
    if (this.marker.hasRelations !== this.parts.relations.isWhole) this.writeMarker(false);
    await this.flushWritten();
  }

  /** Plans a flush for when the WAL up to `end` is applied, so that a second crash does not repeat that replay. */
  flushAfterReplay(end: Lsn): void {
    this.former = end;
    if (end - this.appliedLsn >= REPLAY_BYTES_MIN) this.replayEnd = end;
  }

  /** Starts a flush once the caller has finished its write, unless one is in progress. */
  private flushSoon(): void {
    if (this.isDiskFull()) return;
    this.flushing ??= Promise.resolve()
      .then(() => this.flushWritten())
      .catch(() => undefined) // `onFault` has got the error, or the store was closed
      .finally(() => (this.flushing = null));
  }

  private get isFlushDue(): boolean {
    const { appliedLsn, replayEnd } = this;
    const flushedLsn = this.flushed.appliedLsn;
    if (flushedLsn < replayEnd && replayEnd <= appliedLsn) return true;
    return appliedLsn - flushedLsn >= Math.max(UNFLUSHED_BYTES_MIN, this.parts.db.flushBytes);
  }

  private async flushWritten(): Promise<void> {
    const { replacements, marker } = this;
    await this.parts.db.flush();
    if (replacements !== this.replacements)
      throw new DbError('NODE_STORE_BUSY', `the page store in ${this.dir} was reopened`);
    if (marker.appliedLsn > this.flushed.appliedLsn) this.flushed = marker;
  }

  private writeMarker(isSynced: boolean): void {
    const { db, relations } = this.parts;
    const batch = db.batch();
    const marker = { ...this.marker, hasRelations: relations.isWhole };
    putMarker(batch, marker);
    batch.write(isSynced);
    this.marker = marker;
  }

  /** Writes a batch with its marker, and with its list of changes. For ingest only. @internal */
  commit(batch: RocksBatch, { appliedLsn, lastRecordLsn }: Position, isSynced = false): void {
    const { changes, relations } = this.parts;
    const { isWhole: hasRelations } = relations;
    const marker = { appliedLsn, lastRecordLsn, unlistedLsn: this.unlistedLsn, hasRelations };
    changes.put(batch, appliedLsn);
    relations.put(batch);
    putMarker(batch, marker);
    batch.write(isSynced);
    this.parts.copies.written();
    changes.clear();
    this.marker = marker;
    if (isSynced) this.flushed = marker;
    if (this.isFlushDue) this.flushSoon();
    this.parts.forks.unwritten = false;
    this.parts.forks.trim();
  }

  /**
   * Writes the last batch of an empty store that was being filled. This one write makes it durable and readable,
   * from `horizon` on. @internal
   */
  commitFirst(batch: RocksBatch, position: Position, horizon: Lsn = INVALID_LSN): void {
    if (horizon !== INVALID_LSN) putHorizon(batch, horizon);
    this.commit(batch, position, true);
    this.kept = horizon;
    this.parts.names?.changes.restart(this.appliedLsn);
  }

  async close(): Promise<void> {
    await this.reopening;
    await this.flushing;
    const { names } = this.parts;
    if (names?.options.pool.outlastsProcess && this.isWritable)
      await names.changes
        .save(path.join(this.dir, LAST_CHANGES_FILE), this.appliedLsn)
        .catch((err: unknown) => names.options.pool.failed(err));
    await this.parts.db.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /**
   * Raises the horizon, if it is lower: garbage collection may then remove the history before it. The new
   * horizon becomes durable no later than any removal. It stops at the LSN of a fill (upkeep/fill.ts). Throws
   * RangeError if it is beyond the applied LSN.
   */
  raiseHorizon(wanted: Lsn): void {
    if (wanted <= this.kept) return;
    if (wanted > this.appliedLsn) throw new RangeError(`horizon ${wanted} beyond ${this.appliedLsn}`);
    const horizon = Math.min(wanted, this.holdings.fillLsn ?? wanted) as Lsn;
    if (horizon <= this.kept) return;
    const batch = this.parts.db.batch();
    putHorizon(batch, horizon);
    batch.write(false);
    this.kept = horizon;
  }

  /** Writes the last batch of the sweep of unlisted changes. For garbage collection only. @internal */
  sweptUnlisted(batch: RocksBatch): void {
    const marker = { ...this.marker, unlistedLsn: INVALID_LSN };
    putMarker(batch, marker);
    batch.write(false);
    this.marker = marker;
  }

  /**
   * Whether history at `lsn` may be incomplete: it is before the horizon, and no point keeps exactly this
   * LSN.
   */
  isPast(lsn: Lsn): boolean {
    return lsn < this.kept && !this.parts.points.keep(lsn);
  }

  private assertKept(what: string, lsn: Lsn): void {
    if (this.isPast(lsn)) throw goneError(what, lsn, this.kept);
  }

  private forkAt(rel: RelFileLocator, fork: number, lsn: Lsn): ForkVersion {
    const version = this.parts.forks.asOf(rel, fork, lsn);
    if (version) return version;
    throw new DbError(
      'PAGE_NO_RELATION',
      `relation ${rel.spcOid}/${rel.dbOid}/${rel.relNumber} fork ${fork} does not exist at ${formatLsn(lsn)}`,
      { reaction: 'usage' },
    );
  }

  /** `pageKey` must be set to the page's fork. Returns the LSN of the page's newest version. `isPooled`: it goes into the pool, and so not into the cache. */
  private copyPage(
    fork: ForkVersion,
    key: PageKey,
    lsn: Lsn,
    out: Buffer,
    at: number,
    rows: ChainReader | null,
    isPooled = false,
  ): Lsn {
    this.parts.counters.pagesRead++;
    if (key.blkno >= fork.nblocks) {
      out.fill(0, at, at + BLCKSZ);
      return INVALID_LSN;
    }
    const pageKey = this.pageKey.setBlock(key.blkno);
    const bulk = rows || isPooled ? { rows, page: out.subarray(at, at + BLCKSZ) } : null;
    const oldest = oldestVisible(fork, key.blkno);
    const lastChange = fork instanceof Fork ? fork.lastChange(this.appliedLsn) : lsn;
    const built = this.parts.builder.build(pageKey, key, lsn, oldest, bulk, lastChange);
    if (built.deltas > 0) this.parts.counters.deltasForReads += built.deltas;
    if (built.page !== bulk?.page) built.page.copy(out, at);
    if (built.version > Math.max(this.kept, this.sharedFrom?.lsn ?? 0)) this.onBuilt?.(key, built.deltas);
    return built.version;
  }

  private assertApplied(lsn: Lsn): void {
    if (lsn <= this.marker.appliedLsn) {
      // Reads add entries to the fork table too.
      if (lsn !== 0) this.parts.forks.trim();
      return;
    }
    throw new DbError(
      'PAGE_NOT_APPLIED',
      `${formatLsn(lsn)} is not applied yet, only ${formatLsn(this.appliedLsn)} is`,
      {
        reaction: 'retry',
      },
    );
  }
}
