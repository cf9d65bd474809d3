/**
 * What a run does for a warm cache, its own and the next run's. After a warm start it adopts the remaining
 * files; after a cold one it fetches the blocks that were in use, and later runs finish that fetch. At its end
 * it describes what it leaves. None of this can fail a start or a stop.
 */
import { existsSync, realpathSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { removeFile } from '../../base/absent-files.js';
import type { Logger } from 'pino';
import { errorMessage } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { EpochHistory } from '../../engine/quorum/types.js';
import { untilStopped } from '../../base/time/waiting.js';
import type { ComputeConfig } from '../config.js';
import type { RunDirs } from '../dirs.js';
import type { PageinEnvironment } from '../pagein/build.js';
import type { DatabaseDirectories } from '../pagein/database-directories.js';
import type { DiskCache } from '../pagein/disk-cache.js';
import type { PageAgent } from '../pagein/page-agent.js';
import type { PgInstall } from '../../postgres/install.js';
import type { Adoption } from './adoption.js';
import { keepCache, recordRun, type StartingVolume } from './kept-cache.js';
import { MissedRegions } from './missed-regions.js';
import { fetchBlocks, fetchHotBlocks, listHotBlocks, mayFetch, type PrewarmProgress } from './prewarm.js';
import type { ColdReason, Extent } from './rule.js';

/** The list of hot blocks. It is in the compute's directory, so that it outlives those of the runs. */
const HOT_BLOCKS = 'hot-blocks';
/** Next to that list, from a start until its files are adopted and its blocks are fetched. */
const UNFINISHED = 'hot-blocks.unfinished';
/** Next to a data directory whose blocks say less than that list does, or the same. */
const LISTED = 'listed';
/** The clients that have waited for the start come first. */
const HEAD_START_MS = 1000;
/** The longest that the removal of the last run's directory, and a stop, wait for the list. */
const LIST_MS = 10_000;
const STOP_MS = 1000;
/** A standby that is further behind than this many epochs has no cache worth keeping. */
const EPOCHS_MAX = 16;

/** How a run's cache began, and what has been done for it since. */
export interface CacheStatus {
  start: 'warm' | 'cold';
  /** Null after a warm start. */
  coldReason: ColdReason | null;
  /** Bytes taken over from the last run so far. */
  adoptedBytes: number;
  /** Set while files of the last run still wait to be adopted. */
  isAdopting?: true;
  /** Bytes that this run has fetched in the background after a cold start, or for an earlier run that ended too soon. */
  prewarmedBytes: number;
  /** How far that fetch is, from 0 to 1; null when none is under way. */
  prewarmProgress: number | null;
}

export interface CacheWarmerOptions {
  readonly config: Pick<ComputeConfig, 'keepCache' | 'prewarmBytes'>;
  readonly dirs: RunDirs;
  readonly install: PgInstall;
  readonly pagein: PageinEnvironment;
  /** As of the start: a package may replace them while the run lasts. */
  readonly programs: string;
  readonly start: StartingVolume;
  /** See BegunRun. */
  readonly followsFault: boolean;
  readonly log: Logger;
}

export interface CacheWarmerParts {
  readonly directories: DatabaseDirectories;
  readonly agent: PageAgent;
  readonly cache: DiskCache | null;
  /** Called before the first block is fetched in the background. */
  readonly beforePrewarm?: () => Promise<void>;
}

export class CacheWarmer {
  /** Null after a cold start. */
  readonly adoption: Adoption | null;
  private readonly coldReason: ColdReason | null;
  private readonly progress: PrewarmProgress = { fetchedBytes: 0, done: 0 };
  private isPrewarming = false;
  private isLastRun = true;
  private seen: { readonly walFrom: Lsn; readonly history: EpochHistory } | null = null;
  private readonly stopping = new AbortController();
  private readonly closing = new AbortController();
  private work: Promise<void> = Promise.resolve();
  private fetching: Promise<void> = Promise.resolve();
  private following: Promise<void> = Promise.resolve();
  private lastWork: Promise<void> = Promise.resolve();

  constructor(
    private readonly options: CacheWarmerOptions,
    outcome: Adoption | ColdReason,
  ) {
    this.adoption = typeof outcome === 'string' ? null : outcome;
    this.coldReason = typeof outcome === 'string' ? outcome : null;
  }

  get status(): CacheStatus {
    return {
      start: this.adoption ? 'warm' : 'cold',
      coldReason: this.coldReason,
      adoptedBytes: this.adoption?.bytes ?? 0,
      ...(this.adoption?.isOpen && { isAdopting: true }),
      prewarmedBytes: this.progress.fetchedBytes,
      prewarmProgress: this.isPrewarming ? this.progress.done : null,
    };
  }

  /**
   * Begins the work in the background. PostgreSQL must be running, and `dirs.current` must still name the last
   * run. Resolves when that run's directory may be removed; never rejects.
   */
  start(parts: CacheWarmerParts): Promise<void> {
    const { adoption } = this;
    if (adoption) return this.startWarm(adoption, parts);
    const { config, dirs } = this.options;
    const last = existsSync(path.join(dirs.current, 'base')) ? realpathSync(dirs.current) : null;
    if (config.prewarmBytes === 0 || (last === null && !existsSync(this.listFile))) return Promise.resolve();
    this.isPrewarming = true;
    const listed = this.attempt('could not list the blocks of the last run', async () => {
      this.markUnfinished();
      await this.headStart();
      if (last !== null)
        await this.list(last, AbortSignal.any([this.stopping.signal, AbortSignal.timeout(LIST_MS)]));
    });
    this.work = listed.then(() => this.startPrewarm(parts));
    return listed;
  }

  /** From now on fetches the regions that clients keep missing. That spares them misses, so it does not give way to them. */
  followMisses({ agent, cache, beforePrewarm }: CacheWarmerParts): void {
    const { config, install, pagein } = this.options;
    const { signal } = this.stopping;
    const limits = { bytes: config.prewarmBytes, hasRoom: () => cache?.hasRoom ?? true };
    const regions = new MissedRegions();
    const fetchWanted = async (): Promise<void> => {
      if (!regions.isAnyWanted || !mayFetch(limits, this.progress)) return;
      await beforePrewarm?.();
      await fetchBlocks({ install, pagein, signal }, regions.lines(), limits, this.progress);
    };
    agent.onRandomRead = (file, block) => {
      if (!mayFetch(limits, this.progress) || !regions.missed(file, block)) return;
      this.following = this.following.then(() =>
        this.attempt('could not fetch a region that is often missed', fetchWanted),
      );
    };
  }

  /** Lets the next start adopt the files after a sudden end. Call this once PostgreSQL runs, and when a new epoch is seen. */
  saw(walFrom: Lsn, history: EpochHistory): void {
    if (this.seen && this.seen.history.at(-1)?.epoch === history.at(-1)?.epoch) return;
    this.seen = { walFrom, history: history.slice(-EPOCHS_MAX) };
    this.record(false);
  }

  /** Call this when PostgreSQL and all services of the run have ended. */
  released(): void {
    this.record(true);
    this.seen = null;
  }

  /** The next run follows at once, so finish() makes no list. If that run is cold, it makes one itself. */
  expectNextRun(): void {
    this.isLastRun = false;
  }

  /** Call this as an orderly stop begins; it may run while PostgreSQL shuts down. Never rejects. */
  finish(): Promise<void> {
    this.stopping.abort();
    this.adoption?.hurry();
    const signal = AbortSignal.any([this.closing.signal, AbortSignal.timeout(STOP_MS)]);
    this.lastWork = this.attempt('could not list the blocks in use', async () => {
      await untilStopped(this.work, signal);
      if (this.isLastRun && this.options.config.prewarmBytes > 0)
        await this.list(this.options.dirs.data, signal);
    });
    return this.lastWork;
  }

  /** Afterwards nothing here changes a file of the run. Safe to repeat. */
  async close(): Promise<void> {
    this.stopping.abort();
    this.closing.abort();
    this.adoption?.close();
    // An adoption may be waiting for storage, but it is closed.
    await Promise.all([this.lastWork, this.following, this.adoption ? this.fetching : this.work]);
  }

  /** Describes the files after a clean stop, which spares the next start some reading. Call this after released(). */
  keep(extent: Extent): void {
    const { dirs, programs, start } = this.options;
    const { volume, isPrimary } = start;
    this.describe(() => keepCache(dirs.data, programs, { ...extent, volume, isPrimary }));
  }

  private startWarm(adoption: Adoption, parts: CacheWarmerParts): Promise<void> {
    parts.cache?.adopted(adoption.bytes);
    adoption.onAdopted = (bytes) => parts.cache?.adopted(bytes);
    const hasList = this.options.config.prewarmBytes > 0 && existsSync(this.listFile);
    const continues = hasList && existsSync(this.unfinishedFile);
    this.isPrewarming = continues;
    // A sudden end loses the files that still wait, so the next run must then fetch their blocks.
    if (hasList) this.describe(() => this.markUnfinished());
    const adopted = this.attempt('could not adopt all of the cache', async () => {
      await this.headStart().catch(() => undefined); // a stop wants the files too
      await adoption.adoptAll(parts.directories);
    });
    this.work = adopted.then(async () => {
      if (continues) await this.startPrewarm(parts);
      else if (!this.closing.signal.aborted) this.describe(() => this.markFinished());
    });
    void adopted.then(() => this.attempt('could not remove the old cache', () => adoption.removeRest()));
    // Removing gigabytes of old WAL would slow the first queries.
    return adopted;
  }

  private startPrewarm(parts: CacheWarmerParts): Promise<void> {
    this.fetching = this.attempt('could not prewarm the cache', () => this.prewarm(parts));
    return this.fetching;
  }

  private record(isReleased: boolean): void {
    const { dirs, programs, followsFault, start } = this.options;
    const { volume, isPrimary, segmentSize, postgresMajor } = start;
    const run = { volume, isPrimary, segmentSize, postgresMajor, followsFault, isReleased };
    const { seen } = this;
    if (seen) this.describe(() => recordRun(dirs.data, programs, { ...run, ...seen }));
  }

  private describe(write: () => void): void {
    const { config, log } = this.options;
    try {
      if (config.keepCache) write();
    } catch (err) {
      log.warn({ err: errorMessage(err) }, 'could not keep the cache for the next start');
    }
  }

  private get listFile(): string {
    return path.join(this.options.dirs.root, HOT_BLOCKS);
  }

  private get unfinishedFile(): string {
    return path.join(this.options.dirs.root, UNFINISHED);
  }

  /** Keeps the list from being replaced by one of this run's blocks, and has the next run fetch it. */
  private markUnfinished(): void {
    for (const file of [listedMarker(this.options.dirs.data), this.unfinishedFile]) writeFileSync(file, '');
  }

  private markFinished(): void {
    for (const file of [this.unfinishedFile, listedMarker(this.options.dirs.data)]) removeFile(file);
  }

  private headStart(): Promise<void> {
    return sleep(HEAD_START_MS, undefined, { signal: this.stopping.signal });
  }

  private async list(dataDir: string, signal: AbortSignal): Promise<void> {
    if (existsSync(listedMarker(dataDir))) return;
    const { config, install } = this.options;
    const pagein = { ...this.options.pagein, dataDir, mapsDir: path.join(path.dirname(dataDir), 'maps') };
    await listHotBlocks({ install, pagein, signal }, this.listFile, config.prewarmBytes);
    writeFileSync(listedMarker(dataDir), '');
  }

  private async prewarm({ agent, cache, beforePrewarm }: CacheWarmerParts): Promise<void> {
    const { config, install, pagein, log } = this.options;
    const { signal } = this.stopping;
    const limits = {
      bytes: config.prewarmBytes,
      hasRoom: () => cache?.hasRoom ?? true,
      requests: () => agent.counters.requests,
    };
    try {
      signal.throwIfAborted();
      await beforePrewarm?.();
      await fetchHotBlocks({ install, pagein, signal }, this.listFile, limits, this.progress);
      log.info({ bytes: this.progress.fetchedBytes }, 'the cache is prewarmed');
    } finally {
      this.isPrewarming = false;
      if (!signal.aborted) this.markFinished();
    }
  }

  /** Work that a stop has cut short is not worth a warning. */
  private async attempt(failure: string, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (err) {
      this.options.log[this.stopping.signal.aborted ? 'debug' : 'warn']({ err: errorMessage(err) }, failure);
    }
  }
}

function listedMarker(dataDir: string): string {
  return path.join(path.dirname(dataDir), LISTED);
}
