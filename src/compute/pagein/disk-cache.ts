/**
 * Keeps the compute's disk, which is a cache, within its limit by evicting blocks that storage has. That
 * includes changed blocks, once storage has applied the WAL that changed them. preload/cache/page-rule.h has
 * the rule that makes this safe.
 */
import { statfs } from 'node:fs/promises';
import { chownSync, statfsSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type { Logger } from 'pino';
import { errorMessage } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import { BLCKSZ, RELSEG_SIZE } from '../../engine/page/constants.js';
import type { RelFileLocator } from '../../engine/wal/types.js';
import type { Cancel } from '../../base/time/clock.js';
import type { Pace } from '../../base/time/pace.js';
import { orAfter } from '../../base/time/waiting.js';
import type { ReadTiming } from '../nodes/read-timing.js';
import type { PgInstall } from '../../postgres/install.js';
import type { PageinEnvironment } from './build.js';
import type { PageSource } from './page-agent.js';
import { Eviction } from './eviction.js';
import { Sweeper, type Progress } from './sweeper.js';
import { parseDataPath } from './page-path.js';

/**
 * How often the files are measured: rarely while there is free space, and never so often that it costs much.
 */
const CHECK_MS = 1000;
const CHECK_OFTEN_MS = 100;
/**
 * The interval in idle mode, while the file system's free space changes by less than this share of a sweep.
 */
const UNCHANGED_MS = 60_000;
const UNCHANGED_SHARE = 0.25;
const CHECK_SHARE = 20;
/**
 * The space that one sweep frees: a share of the limit, with an upper bound. A sweep begins when half of that
 * is left.
 */
const SWEEP_SHARE = 0.25;
const SWEEP_BYTES_MAX = 512 * 1024 ** 2;
/** Changed blocks are left alone while they take no more than this share of the limit. */
const CHANGED_SHARE = 0.05;
/** Above the limit, readers wait for storage at most this long each time they have read this much. */
const CATCH_UP_PAUSE_MS = 100;
const BYTES_PER_PAUSE = 1024 ** 2;
/** Changed blocks that had to stay are checked again after a pause that doubles up to this. */
const STAYING_MS_MAX = 30_000;
/**
 * After a shortage, the cache counts as full until this many sweeps' worth of space is free.
 */
const PLENTY = 2;
/**
 * Relations with lower numbers are catalogs. Asking PostgreSQL for the end of its WAL needs them, so they
 * never wait.
 */
const FIRST_USER_RELATION = 16384;
/**
 * Space left free on the file system for temporary files and for PostgreSQL's WAL, which grows by 16 MiB at a
 * time. It is a tenth of the file system within these bounds, but at most a third.
 */
const RESERVE_BYTES_MIN = 48 * 1024 ** 2;
const RESERVE_BYTES_MAX = 1024 ** 3;
/** The limit cannot have been reached while less than this share of it has been used. */
const SAFE_SHARE = 0.25;
/** Interval at which the same failure is logged again. */
const LOG_AGAIN_MS = 60_000;
/** The default limit, as a share of the free space. */
const DEFAULT_SHARE = 0.5;
/** Concurrent requests to storage. */
const ASKED_AT_ONCE = 8;

/** The progress of PostgreSQL and of storage, which the cache must know before it evicts changed blocks. */
export interface CachedVolume {
  progress(): Promise<Progress>;
  /** Returns when storage has pages as of `lsn`. */
  applied(lsn: Lsn): Promise<void>;
  /** The length of the relation's main fork as of `lsn`, in blocks; null if it did not exist. */
  size(rel: RelFileLocator, lsn: Lsn): Promise<number | null>;
  /** From now on absent blocks of main forks are read as of this LSN. */
  moveTo(lsn: Lsn): void;
  /** Called when blocks have been evicted. */
  evicted?(): void;
  /** Aborts all waits. */
  close(): Promise<void>;
}

export interface DiskCacheOptions {
  install: PgInstall;
  /** As PostgreSQL has it; `sweeps` is ours. */
  pagein: PageinEnvironment;
  source: PageSource;
  /** The maximum number of bytes that database files may use on disk. */
  limitBytes: number;
  /** It is defaultLimit(), which has not counted the space of adopted files as free. */
  isDefaultLimit?: boolean;
  /**
   * For this long after the start, the files are measured only if the file system's free space has dropped by
   * a good part of the limit.
   */
  idleMs: number;
  /** Default: with the default policy. */
  eviction?: Eviction;
  /** Called before blocks are evicted, to bring the policy up to date. */
  beforeEviction?: () => Promise<void>;
  pace: Pace;
  log: Logger;
}

export interface DiskCacheCounters {
  /** Bytes of files of databases when they were measured last. */
  usedBytes: number;
  limitBytes: number;
  /** Only grows. */
  blocksGivenUp: number;
  /** Those of them that the default policy chose, because a user's named too few. */
  blocksByDefault: number;
}

/** Wraps the page agent's source, and decides which blocks stay on the disk. */
export class DiskCache implements PageSource {
  /** For PostgreSQL's environment. */
  readonly sweeps: string;
  private volume: CachedVolume | null = null;
  private sweeper: Sweeper | null = null;
  private wantedLimit: number;
  private limit: number;
  private used = 0;
  private fetched = 0;
  /** Bytes that were served without being kept, since the last measurement. */
  private passed = 0;
  /** Space has been short recently. */
  private scarce = false;
  /** Bytes that readers may fetch beyond the limit before they wait again. */
  private allowance = BYTES_PER_PAUSE;
  /** Changed blocks that the last catch-up left: not logged, or not yet. */
  private staying = { bytes: 0, pauseMs: CHECK_MS, untilMs: 0 };
  readonly eviction: Eviction;
  private givenUp = 0;
  private cancelCheck: Cancel | undefined;
  /** The file system's free space at the last measurement. */
  private freeThen = 0;
  private work: Promise<void> | null = null;
  private catchingUp: Promise<void> | null = null;
  private checkedAt = 0;
  /** Pause before the next check; it grows while nothing happens. */
  private pauseMs = CHECK_OFTEN_MS;
  private startedMs = 0;
  private freeAtStart = 0;
  private closed = false;
  /** The file system cannot punch holes. */
  private unable = false;
  /** After a catch-up that failed or won nothing, changed blocks are left alone until then. */
  private notBefore = 0;
  private logged = { why: '', atMs: 0 };

  /** To be called before PostgreSQL starts. */
  constructor(private readonly options: DiskCacheOptions) {
    this.sweeps = createSweepCounter(options.pagein.mapsDir, options.install);
    this.limit = this.wantedLimit = options.limitBytes;
    this.eviction = options.eviction ?? new Eviction();
  }

  get counters(): DiskCacheCounters {
    return {
      usedBytes: this.used + this.fetched,
      limitBytes: this.limit,
      blocksGivenUp: this.givenUp,
      blocksByDefault: this.eviction.blocksByDefault,
    };
  }

  /** Whether more blocks can be kept without bringing on a sweep. */
  get hasRoom(): boolean {
    return !this.scarce && this.roomBytes > 0;
  }

  get roomBytes(): number {
    return Math.max(0, this.limit - this.sweepBytes - this.used - this.fetched);
  }

  /** Counts a file that was taken over from the last run. Call this after start(). */
  adopted(bytes: number): void {
    this.fetched += bytes;
    this.freeAtStart += bytes;
    if (!this.options.isDefaultLimit) return;
    this.wantedLimit += bytes * DEFAULT_SHARE;
    this.limit += bytes * DEFAULT_SHARE;
  }

  /** Null while there is none. */
  get sweeperPid(): number | null {
    return this.sweeper?.running ? this.sweeper.pid : null;
  }

  /** Starts enforcing the limit, once PostgreSQL is running. */
  start(volume: CachedVolume): void {
    this.volume = volume;
    this.startedMs = performance.now();
    this.freeAtStart = this.free;
    this.schedule(0);
  }

  private get free(): number {
    const { bavail, frsize } = statfsSync(this.options.pagein.dataDir);
    return bavail * frsize;
  }

  /** A short-lived or lightly used compute needs no extra process. */
  private get isInIdleMode(): boolean {
    if (this.sweeper !== null || performance.now() - this.startedMs > this.options.idleMs) return false;
    return this.freeAtStart - this.free < this.limit * SAFE_SHARE;
  }

  /** Unlogged and temporary tables grow without ending idle mode, so the free space is still watched. */
  private get isUnchanged(): boolean {
    const { sweepBytes } = this;
    if (!this.options.pace.isIdleMode || this.used + this.fetched > this.limit - 2 * sweepBytes) return false;
    return (
      performance.now() - this.checkedAt < UNCHANGED_MS &&
      Math.abs(this.free - this.freeThen) < sweepBytes * UNCHANGED_SHARE
    );
  }

  /** Stops querying PostgreSQL and evicting blocks, before PostgreSQL stops. Safe to repeat. */
  async close(): Promise<void> {
    this.closed = true;
    this.cancelCheck?.();
    await Promise.all([this.volume?.close(), this.sweeper?.close()]);
    await Promise.all([this.work, this.catchingUp]);
  }

  fetch(file: string, firstBlock: number, count: number, timing?: ReadTiming): Promise<Buffer> {
    const { source } = this.options;
    if (this.volume && !this.closed && !this.unable && this.used > this.limit && !isCatalog(file))
      return this.writersFirst(count * BLCKSZ).then(() => source.fetch(file, firstBlock, count, timing));
    return source.fetch(file, firstBlock, count, timing);
  }

  /**
   * Slows readers so that storage can catch up. A read uses no space above the limit, but a write does, and a
   * scan writes hint bits. No reader waits for blocks that cannot be evicted.
   */
  private async writersFirst(bytes: number): Promise<void> {
    this.allowance -= bytes;
    if (this.allowance >= 0 || performance.now() <= this.notBefore) return;
    await orAfter(this.catchingUp ?? this.check(), CATCH_UP_PAUSE_MS, undefined);
    this.allowance = BYTES_PER_PAUSE - bytes;
  }

  /** Keeps the catalogs, and the blocks that the policy wants and that fit. */
  keeps(file: string, firstBlock: number, count: number, isScan: boolean): boolean {
    const bytes = count * BLCKSZ;
    if (!this.volume || this.unable || isCatalog(file) || this.isWorthIt(file, firstBlock, count, isScan)) {
      this.fetched += bytes;
      return true;
    }
    // Readers may change what they read, so the next sweep may be needed earlier than planned.
    this.passed += bytes;
    if (
      this.passed > this.sweepBytes / 4 &&
      !this.work &&
      performance.now() > this.checkedAt + CHECK_OFTEN_MS
    )
      void this.check();
    return false;
  }

  private isWorthIt(file: string, firstBlock: number, count: number, isScan: boolean): boolean {
    const limitBlocks = Math.floor(this.wantedLimit / BLCKSZ);
    const blocks = { file, first: firstBlock, count, isScan, isFull: this.scarce, limitBlocks };
    if (!this.eviction.policy.keeps(blocks)) return false;
    return this.used + this.fetched + count * BLCKSZ <= this.limit;
  }

  /** The bytes that one sweep frees. */
  private get sweepBytes(): number {
    return Math.min(this.limit * SWEEP_SHARE, SWEEP_BYTES_MAX);
  }

  fetchAt(file: string, block: number, lsn: Lsn): Promise<Buffer> | undefined {
    return this.options.source.fetchAt?.(file, block, lsn);
  }

  lsnOfFile(file: string): Lsn | null {
    return this.options.source.lsnOfFile?.(file) ?? null;
  }

  putFile(name: string, content: Buffer): Promise<void> {
    return this.options.source.putFile(name, content);
  }

  copied(database: number, from: Lsn | null): boolean {
    return this.options.source.copied?.(database, from) ?? false;
  }

  private schedule(afterMs: number): void {
    if (this.closed || this.unable) return;
    this.cancelCheck?.();
    const { pace } = this.options;
    const check = (): void => void this.check();
    this.cancelCheck =
      afterMs === CHECK_MS ? pace.after(afterMs, afterMs, check) : pace.clock.after(afterMs, check);
  }

  /** Measures the files and frees space, one check at a time. Never rejects. */
  private check(): Promise<void> {
    if (this.closed) return Promise.resolve();
    this.work ??= this.checkNow().finally(() => (this.work = null));
    return this.work;
  }

  private async checkNow(): Promise<void> {
    const [usedBefore, fetchedBefore] = [this.used, this.fetched];
    let pause = CHECK_MS;
    try {
      if (this.isInIdleMode || this.isUnchanged) return this.schedule(pause);
      if (!this.sweeper?.running)
        this.sweeper = Sweeper.start(this.options.install, { ...this.options.pagein, sweeps: this.sweeps });
      const begun = performance.now();
      await this.measure(this.sweeper);
      const { limit, sweepBytes } = this;
      const leastMs = (performance.now() - begun) * CHECK_SHARE;
      if (this.used < limit - PLENTY * sweepBytes) this.scarce = false;
      if (this.used > limit - sweepBytes / 2) await this.freeSpace(this.sweeper, sweepBytes);
      const often = this.used === usedBefore && fetchedBefore === 0 ? 2 * this.pauseMs : CHECK_OFTEN_MS;
      pause = Math.max(this.used > limit - 2 * sweepBytes ? Math.min(often, CHECK_MS) : CHECK_MS, leastMs);
    } catch (err) {
      this.complain(errorMessage(err));
    }
    this.checkedAt = performance.now();
    this.pauseMs = pause;
    this.schedule(pause);
  }

  /** Measures the files. The limit is lower when others have filled the file system. */
  private async measure(sweeper: Sweeper): Promise<void> {
    const before = this.fetched;
    this.passed = 0;
    this.used = await sweeper.measure();
    this.fetched -= before;
    const { bavail, blocks, frsize } = statfsSync(this.options.pagein.dataDir);
    this.freeThen = bavail * frsize;
    const size = blocks * frsize;
    const reserve = Math.min(Math.max(size / 10, RESERVE_BYTES_MIN), RESERVE_BYTES_MAX, size / 3);
    this.limit = Math.max(0, Math.min(this.wantedLimit, this.used + bavail * frsize - reserve));
  }

  /** Evicts blocks that storage has, and starts a catch-up so that changed ones can follow. */
  private async freeSpace(sweeper: Sweeper, sweepBytes: number): Promise<void> {
    const wanted = Math.ceil((this.used - (this.limit - sweepBytes)) / BLCKSZ);
    await this.options.beforeEviction?.();
    const excess = Math.ceil((this.used - this.limit) / BLCKSZ);
    const given = await this.eviction.free(sweeper, wanted, excess).catch((err: unknown) => {
      // The file system is at fault, not the process, so retrying is pointless.
      this.unable = sweeper.running;
      throw err;
    });
    this.used -= given * BLCKSZ;
    this.givenUp += given;
    if (given > 0) {
      this.scarce = true;
      this.volume?.evicted?.();
    }
    this.startCatchUp(sweeper);
  }

  /** Starts a catch-up in the background, unless one is running. */
  private startCatchUp(sweeper: Sweeper): void {
    if (this.catchingUp || performance.now() <= this.notBefore) return;
    this.catchingUp = this.catchUp(sweeper)
      .catch((err: unknown) => {
        this.notBefore = performance.now() + CHECK_MS;
        this.complain(errorMessage(err));
      })
      .finally(() => (this.catchingUp = null));
  }

  /** Waits until storage has applied the WAL of the changed blocks, and finds out which of them it has. */
  private async catchUp(sweeper: Sweeper): Promise<void> {
    const volume = this.volume!;
    const changed = await sweeper.settle();
    // A few blocks are not worth it, because a catch-up discards everything that was read ahead.
    const bytes = changed.reduce((sum, { blocks }) => sum + blocks * BLCKSZ, 0);
    const known = performance.now() < this.staying.untilMs ? this.staying.bytes : 0;
    if (Math.abs(bytes - known) < this.limit * CHANGED_SHARE) return;
    const files = changed.map(({ file }) => file);
    const progress = await volume.progress();
    const { lsn } = progress;
    await volume.applied(lsn);
    volume.moveTo(lsn); // before any of them can be evicted
    let won = 0;
    for (let i = 0; i < files.length && !this.closed; i += ASKED_AT_ONCE) {
      const some = files.slice(i, i + ASKED_AT_ONCE);
      const stored = await Promise.all(some.map((file) => storedBlocks(volume, file, lsn)));
      for (const [j, file] of some.entries())
        if (stored[j]! > 0) won += BLCKSZ * (await sweeper.stored(file, stored[j]!, progress));
    }
    const now = performance.now();
    const pauseMs = won > 0 ? CHECK_MS : Math.min(2 * this.staying.pauseMs, STAYING_MS_MAX);
    this.staying = { bytes: bytes - won, pauseMs, untilMs: now + pauseMs };
    if (won > 0) this.schedule(0);
    else this.notBefore = now + CHECK_MS;
  }

  private complain(why: string): void {
    const now = performance.now();
    if (this.closed || (why === this.logged.why && now < this.logged.atMs + LOG_AGAIN_MS)) return;
    this.options.log.warn({ err: why }, 'the disk cache cannot be kept within its limit now');
    this.logged = { why, atMs: now };
  }
}

/** Creates the sweeper's counter, and returns its path. With one, the library gives new files a map. */
export function createSweepCounter(mapsDir: string, { runAs }: Pick<PgInstall, 'runAs'>): string {
  const file = path.join(mapsDir, 'sweeps');
  writeFileSync(file, Buffer.alloc(BLCKSZ), { mode: 0o600 });
  if (runAs) chownSync(file, runAs.uid, runAs.gid);
  return file;
}

export function isCatalog(file: string): boolean {
  const contents = parseDataPath(file);
  return contents.kind !== 'relation' || contents.rel.relNumber < FIRST_USER_RELATION;
}

/** How many blocks of this file, a segment, storage has. */
async function storedBlocks(volume: CachedVolume, file: string, lsn: Lsn): Promise<number> {
  const contents = parseDataPath(file);
  if (contents.kind !== 'relation') return 0;
  const size = (await volume.size(contents.rel, lsn)) ?? 0;
  return Math.min(Math.max(0, size - contents.firstBlock), RELSEG_SIZE);
}

/** Half of what the file system has free: the storage nodes may be on it too. */
export async function defaultLimit(dir: string): Promise<number> {
  const { bavail, frsize } = await statfs(dir);
  return bavail * frsize * DEFAULT_SHARE;
}
