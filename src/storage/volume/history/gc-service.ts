/**
 * The retention of a volume's history: the window that is kept, the horizon, and the removal of older pages
 * and WAL.
 */
import type { Logger } from 'pino';
import { lastSegmentAt } from '../../../engine/control/state.js';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import type { LogStore } from '../../../engine/log/index.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../../engine/lsn.js';
import { StepSize } from '../../../engine/pages/rocksdb/step-size.js';
import type { PageStore } from '../../../engine/pages/store.js';
import { RunningTime } from '../../../engine/pages/upkeep/retention.js';
import { GarbageCollector, STEP_KEYS } from '../../../engine/pages/upkeep/garbage-collector.js';
import { modeOf } from '../../../engine/quorum/index.js';
import { pause } from '../../../base/timers.js';
import {
  keepsNoHistory,
  type DiskUse,
  type HistoryWindow,
  type GcStatus,
  type WalHolder,
} from '../../../net/node-status.js';
import type { Pace } from '../../../base/time/pace.js';
import type { RetentionConfig, GcConfig } from '../../config.js';
import { VolumeDiskUse, OpenFilesWatch } from '../disk.js';
import { Rests } from '../giving-way.js';
import type { Memory, Shortened } from '../../identity.js';
import type { ConnectedPeer, Peer } from '../members/peers.js';
import { Leases, type Lease } from './leases.js';
import type { LogTimes } from './moments.js';
import { Shortening } from './shortening.js';
import { firstWithLog, logOfStart } from './start-log.js';

export interface GcParts extends Omit<LogRetentionParts, 'starts' | 'trimmed'> {
  readonly dir: string;
  readonly logDir: string;
  readonly times: LogTimes;
  readonly window: Pick<WindowSetting, 'current'>;
  /** Whether no page versions may be removed at present. */
  isHeld(): boolean;
  /** Whether the disk is nearly full, so that point-in-time leases must end. */
  isShort(): boolean;
  /** The LSN from which the clusters that follow this volume need its history; Infinity without any. */
  followersNeed?(): number;
  /** The LSN from which slots and followers read, even if the disk is nearly full; Infinity without any. */
  consumersNeed?(): number;
  /** Null before the disk was measured. */
  freeBytes?(): number | null;
  readonly shortened?: Memory<Shortened>;
  /** When leases on this volume may last have been lost, by `now`; -Infinity: never. Default: at this opening. */
  readonly leasesLostMs?: number | undefined;
  readonly pace: Pace;
}

/** The history that only the window keeps. */
export interface SpareHistory {
  /** The time at which it begins, in microseconds since 1970; 0 if unknown. */
  readonly since: number;
  /** In bytes of WAL. */
  readonly bytes: number;
  /** There is none only because the holders of leases have yet to come back. */
  readonly isWaiting?: boolean;
}

type Work = 'round' | 'pass' | 'times';

const DISK_USE_MS = 5000;
/** In idle mode the directories are measured this many times less often. */
const IDLE_MEASURES = 12;
/**
 * Number of intervals between rounds in idle mode, capped at these fractions of the durations that the rounds
 * enforce.
 */
const IDLE_INTERVALS = 6;
const IDLE_SHARE_OF_RETENTION = 1 / 20;
const IDLE_SHARE_OF_LEASE = 1 / 2;
/** Pause before checking again whether page versions may be removed. */
const HELD_MS = 50;
const MIB = 1024 * 1024;
/** Even on a full disk, slots, followers and peers keep this much WAL: one that merely lags would have to start over. */
const LAG_BYTES = 64 * MIB;
/** The newest history is never trimmed: its WAL segment stays anyway. */
const NEWEST_BYTES = MIB;
/** WAL is removed in whole files, so they are small while the disk has less than this free. */
const SMALL_FILES_BELOW = 512 * MIB;
const SMALL_FILE_BYTES = 8 * MIB;
/** While history is trimmed for space, a pass begins after this much WAL, and takes this share of the thread. */
const URGENT = { passBytes: 8 * MIB, dutyPercent: 50 };
/** Only the disk limits the WAL of slots and backups, so a round must come before the rest of it is filled. */
const WATCHED = { belowBytes: 4096 * MIB, ms: 500 };
/** The longest pause between such a pass and its compaction. */
const RECLAIM_MS_MAX = 2000;
/** The longest time for which such a pass waits for its compaction. */
const RECLAIM_WAIT_MS = 20_000;
/** A volume is quiet when it has had no more WAL than this for this many intervals between rounds. */
const QUIET = { bytes: MIB, intervals: 3 };

/**
 * Moves the horizon, before which no history is kept: the lowest of the retention point, the leases and the
 * applied LSN. It never goes back. WAL that is no longer needed is removed at once. Page versions are removed
 * by passes of garbage collection, which take a bounded share of the thread however long they last.
 */
export class GcService {
  readonly leases: Leases;
  /** The start of the history that computes can start in. */
  readonly starts: StartHorizon;
  disk: DiskUse = { logBytes: 0, pagesBytes: 0, freeBytes: 0 };
  readonly diskUse: VolumeDiskUse;
  readonly openFiles: OpenFilesWatch;
  busyMs = 0;
  /** Where the WAL would have to begin for all of the history, as of the last round. */
  wantedLog = Infinity;
  /** The last error of each kind of work, until it succeeds again. */
  private readonly errors: Record<Work, string | null> = { round: null, pass: null, times: null };
  private readonly vacuum: GarbageCollector;
  private readonly rests = new Rests();
  /** Reading a key reads its value too, so a few keys may be as many reads of the disk. */
  private readonly stepKeys = new StepSize(STEP_KEYS / 16, STEP_KEYS);
  private readonly logRetention: LogRetention;
  private readonly time: RunningTime;
  private readonly shortening: Shortening;
  /** History was trimmed for space up to here since this opening. */
  private urgentLsn = INVALID_LSN;
  /** Of that history, the page versions before here are gone. */
  private collectedLsn = INVALID_LSN;
  private readonly stopping = new AbortController();
  private running: Promise<unknown> = Promise.resolve();
  private latestRound: Promise<void> = Promise.resolve();
  private isInRound = false;
  private passing: Promise<void> | null = null;
  private updatingTimes: Promise<void> | null = null;
  /** The start time and horizon of the latest pass. */
  private begun: { readonly atMs: number; readonly horizon: Lsn } = { atMs: -Infinity, horizon: INVALID_LSN };
  /** When the applied LSN was last found to have moved by more than a quiet volume's does. */
  private busy: { readonly atMs: number; readonly lsn: number } = { atMs: -Infinity, lsn: -Infinity };
  /** The number of passes whose garbage has been dealt with. A volume may also be opened with some. */
  private reclaimedPasses = -1;
  private diskMeasuredMs = -Infinity;
  /** The history that computes can start in, and the horizon that it was looked up for. */
  private kept: { readonly horizon: Lsn; readonly lsn: Lsn; readonly since: number } | null = null;

  constructor(
    private readonly parts: GcParts,
    private readonly retention: RetentionConfig,
    private readonly config: GcConfig,
    private readonly logger: Logger,
  ) {
    const now = parts.now();
    this.diskUse = new VolumeDiskUse(parts.dir, parts.logDir);
    this.openFiles = new OpenFilesWatch(logger);
    this.leases = new Leases(retention.leaseMs, parts.leasesLostMs ?? now);
    this.shortening = new Shortening(parts.shortened, logger);
    this.vacuum = new GarbageCollector(parts.pages);
    this.vacuum.freeBytes = () => parts.freeBytes?.() ?? Infinity;
    this.starts = new StartHorizon(parts);
    this.logRetention = new LogRetention(
      { ...parts, starts: this.starts, trimmed: () => this.shortening.lsn },
      retention,
      logger,
    );
    this.time = new RunningTime(parts.pages, retention, now);
  }

  start(): void {
    this.running = this.run();
  }

  /** Ends after the slice in progress. */
  async stop(): Promise<void> {
    this.stopping.abort();
    await this.running;
    await this.latestRound;
    await this.passing;
  }

  /** Resolves when the pass in progress has ended. One begins when a volume is opened, if it has a horizon. */
  async passed(): Promise<void> {
    await this.latestRound;
    await this.passing;
  }

  /** Resolves when it is known where the history begins. */
  async measured(): Promise<void> {
    await this.latestRound;
    await this.updatingTimes;
  }

  get spare(): SpareHistory {
    const { pages, now } = this.parts;
    const since = this.kept?.since ?? 0;
    if (!this.config.enabled || pages.appliedLsn === INVALID_LSN) return { since, bytes: 0 };
    const consumers = Math.max(this.parts.consumersNeed?.() ?? Infinity, pages.appliedLsn - LAG_BYTES);
    const end = Math.min(this.heldFrom(true), consumers, pages.appliedLsn - NEWEST_BYTES);
    return { since, bytes: Math.max(0, end - this.spareFrom), isWaiting: this.leases.isWaiting(now()) };
  }

  private get spareFrom(): number {
    return Math.max(this.starts.lsn, this.windowStart, this.shortening.lsn);
  }

  /** Trims the oldest `bytes` of the spare history at most, and begins to remove them. Returns their number. */
  trim(bytes: number): number {
    const given = Math.min(bytes, this.spare.bytes);
    if (given === 0 || this.stopping.signal.aborted) return 0;
    if (this.collectedLsn >= this.urgentLsn) this.collectedLsn = lsn(this.spareFrom);
    this.urgentLsn = lsn(this.spareFrom + given);
    this.shortening.raise(this.urgentLsn);
    void this.nextRound();
    return given;
  }

  /** The history trimmed for space whose page versions are about to be removed, in bytes of WAL. */
  get uncollectedBytes(): number {
    const { pages } = this.parts;
    if (!pages.isWritable || this.errors.pass !== null) return 0;
    return Math.max(0, Math.min(this.urgentLsn, pages.horizon) - this.collectedLsn);
  }

  /** When history was last trimmed for space, in milliseconds since 1970; null once the window is whole again. */
  get shortenedAtMs(): number | null {
    return this.shortening.atMs(this.windowStart);
  }

  /** History before it is not kept. */
  get horizon(): Lsn {
    return this.parts.pages.horizon;
  }

  /** The start of the history that can be read and branched from. */
  get firstMoment(): Lsn {
    const { pages } = this.parts;
    const state = pages.appliedLsn === INVALID_LSN ? null : pages.controlSnapshot(pages.appliedLsn)?.state;
    return lsn(Math.max(this.starts.lsn, state?.consistentFrom ?? 0));
  }

  get logDroppedBytes(): number {
    return this.logRetention.droppedBytes;
  }

  get counters(): Readonly<GarbageCollector['counters']> {
    return this.vacuum.counters;
  }

  status(): GcStatus {
    const { timeMs, bytes } = this.retention;
    return {
      state: !this.config.enabled ? 'off' : this.vacuum.running ? 'running' : 'idle',
      retention: { timeMs, bytes },
      window: this.parts.window.current,
      history: this.kept && {
        lsn: this.kept.lsn,
        since: this.kept.since,
        bytes: Math.max(0, this.parts.pages.appliedLsn - this.kept.lsn),
        shortenedAtMs: this.shortenedAtMs ?? undefined,
      },
      walHolder: this.walHolder,
      passes: this.vacuum.counters.passes,
      leases: this.leases.list(this.parts.now()),
      disk: this.disk,
      lastError: this.errors.round ?? this.errors.pass ?? this.errors.times,
    };
  }

  /** It reads nothing from the page store, which may be closed when the status is asked for. */
  private get walHolder(): WalHolder {
    const { holder } = this.logRetention;
    const isLeased =
      this.leases.lowest(this.parts.now(), true) <=
      Math.max(this.windowStart, this.shortening.lsn, this.kept?.lsn ?? 0);
    return holder === 'history' && isLeased ? 'leases' : holder;
  }

  /** Takes, renews or ends a lease. Throws USAGE_LEASE, LEASE_ENDED. */
  lease(lease: Lease, release: boolean): { horizon: Lsn; ttlMs: number } {
    if (lease.past && !release && this.parts.isShort())
      throw new DbError(
        'LEASE_ENDED',
        `the disk of this node is nearly full: it no longer keeps history for "${lease.name}"`,
        {
          hint: 'Reads at that point in time may now fail. Free some disk space on the storage nodes, then start again.',
        },
      );
    if (release) this.leases.release(lease.name);
    else this.leases.renew(lease, this.parts.now());
    return { horizon: this.parts.pages.horizon, ttlMs: this.leases.ttlMs };
  }

  /**
   * The LSN before which neither the retention nor any lease needs history. `withLog`: count only what needs
   * WAL as well as pages.
   */
  target(withLog = false): Lsn {
    return lsn(Math.min(Math.max(this.windowStart, this.shortening.lsn), this.heldFrom(withLog)));
  }

  private get windowStart(): number {
    const { pages, now } = this.parts;
    return Math.max(this.time.keptFrom(now()), pages.appliedLsn - this.retention.bytes, 0);
  }

  /** The LSN from which history is needed, whatever the window is. */
  private heldFrom(withLog: boolean): number {
    const { pages, now } = this.parts;
    const followed = this.parts.followersNeed?.() ?? Infinity;
    return Math.min(this.leases.lowest(now(), withLog), followed, this.replicasNeed(), pages.appliedLsn);
  }

  /** A replica starts from a checkpoint, and cannot ask a server that the volume follows for a new one. */
  private replicasNeed(): number {
    const { log, pages } = this.parts;
    if (modeOf(log.history) === 'primary' || pages.appliedLsn === INVALID_LSN) return Infinity;
    return pages.controlSnapshot(pages.appliedLsn)?.state.lastCheckpoint?.checkpoint.redo ?? Infinity;
  }

  private async run(): Promise<void> {
    const { signal } = this.stopping;
    while (!signal.aborted) {
      await this.nextRound();
      await this.parts.pace.pause(this.activeMs, this.idleMs, signal);
    }
  }

  /** Joins the round that is in progress, or begins one. */
  private nextRound(): Promise<void> {
    if (this.isInRound) return this.latestRound;
    this.isInRound = true;
    return (this.latestRound = this.watched('round', () => this.round()).finally(
      () => (this.isInRound = false),
    ));
  }

  private get activeMs(): number {
    const { holder } = this.logRetention;
    const isWatched =
      (holder === 'slots' || holder === 'backups') &&
      (this.parts.freeBytes?.() ?? Infinity) < WATCHED.belowBytes;
    return Math.min(this.config.intervalMs, isWatched ? WATCHED.ms : Infinity);
  }

  private get idleMs(): number {
    const { intervalMs } = this.config;
    const { timeMs, leaseMs } = this.retention;
    const limitMs = Math.min(timeMs * IDLE_SHARE_OF_RETENTION, leaseMs * IDLE_SHARE_OF_LEASE);
    return Math.max(intervalMs, Math.min(IDLE_INTERVALS * intervalMs, limitMs));
  }

  /** Logs a failure. A failed removal loses nothing, and the next round tries again. */
  private async watched(what: Work, work: () => Promise<void>): Promise<void> {
    try {
      await work();
      this.errors[what] = null;
    } catch (err) {
      if (this.stopping.signal.aborted) return;
      this.errors[what] = errorMessage(err);
      this.logger.error({ err }, `garbage collection: ${this.errors[what]}`);
    }
  }

  private async round(): Promise<void> {
    const { log, pages, now } = this.parts;
    log.limitFiles((this.parts.freeBytes?.() ?? Infinity) < SMALL_FILES_BELOW ? SMALL_FILE_BYTES : Infinity);
    if (pages.appliedLsn === 0) return; // a learner without pages
    if (pages.isWritable) this.time.observe(now());
    this.beginTimes();
    await this.measure();
    if (this.config.enabled) await this.collect();
  }

  private beginTimes(): void {
    this.updatingTimes ??= this.watched('times', () => this.updateTimes()).finally(
      () => (this.updatingTimes = null),
    );
  }

  private async collect(): Promise<void> {
    const { pages } = this.parts;
    if (this.parts.isShort()) this.endPointInTime();
    // The computes of a volume that is emptied will not come back.
    if (keepsNoHistory(this.parts.window.current)) this.leases.stopWaiting();
    this.starts.raise(this.target(true));
    // A store that a full disk has stopped works again only when there is space, and removing WAL needs none.
    this.wantedLog = Infinity;
    if (!pages.isWritable) return this.logRetention.drop();
    pages.raiseHorizon(this.target());
    this.wantedLog = this.starts.wantedLog || Infinity;
    this.parts.times.trim(this.starts.lsn);
    this.beginTimes();
    if (this.errors.pass !== null || this.isDue())
      this.passing ??= this.watched('pass', () => this.pass()).finally(() => (this.passing = null));
    else if (pages.isDiskFull())
      this.passing ??= this.watched('pass', () => this.reclaim(0)).finally(() => (this.passing = null));
    this.reclaimIfQuiet();
    await this.logRetention.drop();
  }

  /** Does nothing more until the next pass, so that the node can be idle. */
  private reclaimIfQuiet(): void {
    const { pages, now } = this.parts;
    if (pages.appliedLsn - this.busy.lsn > QUIET.bytes) this.busy = { atMs: now(), lsn: pages.appliedLsn };
    const { passes } = this.vacuum.counters;
    const isQuiet = now() - this.busy.atMs >= QUIET.intervals * this.config.intervalMs;
    if (!isQuiet || this.passing || passes === this.reclaimedPasses) return;
    if (pages.parts.db.reclaimWhenQuiet()) this.reclaimedPasses = passes;
  }

  private endPointInTime(): void {
    const leases = this.leases.endPointInTime();
    if (leases.length > 0)
      this.logger.warn(
        { leases },
        'the disk is nearly full: ending point-in-time leases, and removing the history that only they held',
      );
  }

  /** Whether the horizon has moved far enough since the last pass began, or at all for long enough. */
  private isDue(): boolean {
    if (this.vacuum.isDue) return true;
    const { pages } = this.parts;
    const ahead = pages.horizon - this.begun.horizon;
    const waited = this.parts.now() - this.begun.atMs >= this.config.passMs;
    // A volume that is emptied gets no more WAL, which would make a pass due.
    if (ahead > 0 && keepsNoHistory(this.parts.window.current)) return true;
    if (this.isUrgent && ahead > 0 && (ahead >= URGENT.passBytes || pages.isDiskFull())) return true;
    return ahead > 0 && (ahead >= this.config.passBytes || waited);
  }

  /** Whether page versions were trimmed for space that no pass has begun to remove. */
  private get isUrgent(): boolean {
    return this.urgentLsn > this.begun.horizon;
  }

  /**
   * Runs a pass to its end, even if the next one is due. That one would begin the current piece of the list again, and
   * with a backlog no pass might ever get through it.
   */
  private async pass(): Promise<void> {
    const { signal } = this.stopping;
    const { pages, now } = this.parts;
    const before = { ...this.vacuum.counters };
    const begunMs = now();
    const wasUrgent = this.isUrgent;
    for (let done = false; !done && !signal.aborted;) {
      if (this.parts.isHeld()) {
        await pause(HELD_MS, signal);
        continue;
      }
      if (!this.vacuum.running) {
        this.vacuum.begin(pages.horizon);
        this.begun = { atMs: now(), horizon: pages.horizon };
      }
      this.vacuum.stepKeys = this.stepKeys.size;
      const sliceBegun = now();
      done = this.vacuum.slice(() => now() - sliceBegun >= this.config.sliceMs);
      const tookMs = now() - sliceBegun;
      this.busyMs += tookMs;
      this.stepKeys.took(tookMs - this.config.sliceMs);
      const duty = Math.max(this.config.dutyPercent, wasUrgent || this.isUrgent ? URGENT.dutyPercent : 0);
      const restMs = this.rests.lengthMs(tookMs * (100 / duty - 1));
      await pause(restMs, signal);
    }
    if (signal.aborted) return;
    const { versionsRemoved, forksRemoved, imagesWritten, keysVisited } = this.vacuum.counters;
    this.logger.info(
      {
        horizon: formatLsn(this.begun.horizon),
        visited: keysVisited - before.keysVisited,
        removed: versionsRemoved - before.versionsRemoved,
        forks: forksRemoved - before.forksRemoved,
        images: imagesWritten - before.imagesWritten,
        tookMs: Math.round(now() - begunMs),
      },
      'history removed',
    );
    const removed = versionsRemoved - before.versionsRemoved;
    if (removed > 0 && (wasUrgent || this.parts.isShort())) await this.reclaim(removed);
    // New WAL, and the images of the next pass, would take the room that the compaction has counted on.
    const untilMs = now() + RECLAIM_WAIT_MS;
    while (wasUrgent && pages.parts.db.isReclaiming && now() < untilMs)
      if (!(await pause(HELD_MS, signal))) return;
    this.collectedLsn = lsn(Math.max(this.collectedLsn, this.begun.horizon));
  }

  /** RocksDB would free the space of removed versions only after several more flushes, which a full disk never gets. */
  private async reclaim(versions: number): Promise<void> {
    // Nodes that share a disk get here together, and each would count on the same free space for its compaction.
    const { pages } = this.parts;
    if ((await pause(Math.random() * RECLAIM_MS_MAX, this.stopping.signal)) && pages.isWritable)
      pages.parts.db.reclaimPurged(versions);
  }

  /** Brings the samples of times up to date, and finds the time at which the history begins. */
  private async updateTimes(): Promise<void> {
    const { times } = this.parts;
    await times.ready();
    const horizon = this.firstMoment;
    if (this.kept?.horizon === horizon) return;
    try {
      const { lsn: begin, time } = await times.from(horizon);
      // The collection may have removed the sample with that time.
      if (time !== 0 || this.firstMoment === horizon) this.kept = { horizon, lsn: begin, since: time };
    } catch (err) {
      // The collection runs meanwhile, and may have removed that WAL. The next round reads from the new horizon.
      if (!isDbError(err, 'LOG_OUT_OF_RANGE') || this.firstMoment === horizon) throw err;
    }
  }

  private async measure(): Promise<void> {
    const { now, pace } = this.parts;
    const everyMs = Math.min(DISK_USE_MS, this.config.intervalMs) * (pace.isIdleMode ? IDLE_MEASURES : 1);
    if (now() - this.diskMeasuredMs < everyMs) return;
    this.diskMeasuredMs = now();
    this.disk = await this.diskUse.measure();
    this.openFiles.check(this.diskUse.pageFiles);
  }
}

// The WAL that a volume still needs; older files are removed. Each need is an LSN:
//
//   starts   A compute that starts in the history gets the control state kept before its LSN, the records from
//            there on, and the whole of the WAL segments that they lie in. Times are mapped to LSNs from
//            there, too. Point-in-time leases hold pages only. Replicas and nodes that are
//            rebuilt hold the horizon by a lease, so what they read is among this.
//   peers    The WAL that a recently connected peer lacks, but no more than the retention and the disk allow.
//   groups   In a spread cluster, the WAL that two holders of some group do not have yet, without any limit
//            (engine/placement/wal-need.ts).
//   archive  The WAL that is not in the volume's backups yet, unless the disk is nearly full (volume/archive).
//   pages    The WAL whose pages are not flushed yet: they are made from it again after a crash.
//   slots    The WAL from which replication slots decode, unless the disk is nearly full: then they are lost.
//
// Nothing else needs WAL. Versions of pages hold the records that they are made of, so neither point-in-time
// reads nor garbage collection, however far behind it is, ever go back to the WAL.

export interface LogRetentionParts {
  readonly log: LogStore;
  readonly pages: PageStore;
  readonly starts: Pick<StartHorizon, 'neededLog'>;
  peers(): readonly Peer[];
  /** First LSN that the holders of groups still need; null unless the cluster is spread. */
  groupsNeed?(): Lsn | null;
  /** First LSN that backups still need; null without backups. */
  archiveNeeds?(): Lsn | null;
  /** First LSN that replication slots still need; null without any. */
  slotsNeed?(): Lsn | null;
  /** History before it was trimmed for lack of space. */
  trimmed?(): Lsn;
  now(): number;
}

const HOLDERS = ['history', 'backups', 'slots', 'peers'] as const;

export class LogRetention {
  droppedBytes = 0;
  /** What needed the oldest WAL when that was last looked at. */
  holder: WalHolder = 'history';
  /** When each peer was last connected. A peer that never was counts from this node's start. */
  private readonly peersSeenMs = new Map<string, number>();
  private readonly begunMs: number;
  /** The need of the groups that was last warned about. */
  private heldAt: Lsn | null = null;

  constructor(
    private readonly parts: LogRetentionParts,
    private readonly retention: RetentionConfig,
    private readonly logger: Logger,
  ) {
    this.begunMs = parts.now();
  }

  /** Removes the WAL files that are no longer needed. */
  async drop(): Promise<void> {
    // What is flushed goes first, since a flush needs disk space. Other needs may change while it runs.
    if (!(await this.dropFlushed()) || !this.parts.pages.isWritable) return;
    await this.parts.pages.flush();
    await this.dropFlushed();
  }

  /** Returns true if a flush would free more. */
  private async dropFlushed(): Promise<boolean> {
    const { log } = this.parts;
    this.recordPeers();
    const starts = this.parts.starts.neededLog || log.startLsn;
    const peers = this.peersNeed();
    const archive = this.parts.archiveNeeds?.() ?? log.durableEnd;
    const slots = this.parts.slotsNeed?.() ?? log.durableEnd;
    const others = lsn(Math.min(starts, peers, archive, slots, log.durableEnd));
    const needs = { history: starts, backups: archive, slots, peers };
    this.holder = HOLDERS.find((holder) => needs[holder] === others) ?? 'history';
    if (others <= log.startLsn || !log.hasFilesBefore(others)) return false;
    const groups = this.parts.groupsNeed?.() ?? null;
    const needed = lsn(Math.min(others, groups ?? others));
    const isHeld = needed <= log.startLsn || !log.hasFilesBefore(needed);
    if (isHeld && others - needed > this.retention.bytes && this.heldAt !== needed) {
      this.heldAt = needed;
      this.logger.warn(
        { from: formatLsn(lsn(Math.max(needed, log.startLsn))) },
        'WAL is kept beyond its retention, until two holders of each group of pages have it',
      );
    }
    if (needed < others) this.holder = 'peers';
    if (isHeld) return false;
    const flushed = this.pagesNeed();
    const dropped = await log.dropBefore(lsn(Math.min(needed, flushed)));
    this.droppedBytes += dropped;
    const isWorthFlush = flushed < needed && log.hasFilesBefore(needed);
    if (dropped === 0) return isWorthFlush;
    const neededBy = {
      starts: formatLsn(starts),
      peers: formatLsn(peers),
      ...(groups !== null && { groups: formatLsn(groups) }),
      archive: formatLsn(archive),
      slots: formatLsn(slots),
      pages: formatLsn(flushed),
    };
    this.logger.info({ logStart: formatLsn(log.startLsn), bytes: dropped, neededBy }, 'old WAL removed');
    return isWorthFlush;
  }

  /** After a crash, a compute may have to start where the flushed pages end: in the segment of their last record. */
  private pagesNeed(): Lsn {
    const { pages } = this.parts;
    const { appliedLsn, lastRecordLsn } = pages.flushed;
    if (appliedLsn === INVALID_LSN) return appliedLsn;
    const { segmentSize } = pages.controlSnapshot(pages.appliedLsn)!.state;
    return lastSegmentAt(appliedLsn, { segmentSize, lastRecordLsn });
  }

  private recordPeers(): void {
    const now = this.parts.now();
    for (const { id, client } of this.parts.peers()) if (client) this.peersSeenMs.set(id, now);
  }

  /** Returns the oldest LSN that a peer lacks. Peers that have been away too long do not count. */
  private peersNeed(): Lsn {
    const { log, peers, now } = this.parts;
    let need: number = log.durableEnd;
    const trimmed = this.parts.trimmed?.() ?? INVALID_LSN;
    for (const { id, status } of peers()) {
      if (now() - (this.peersSeenMs.get(id) ?? this.begunMs) > this.retention.peerMs) continue;
      const lacks = Math.min(status?.scl ?? 0, ...(status?.damaged ?? []).map(({ begin }) => begin));
      // The peers of a branch that was opened for its space have not opened it, and are not known to lack anything.
      const limit = this.peersSeenMs.has(id) ? Math.min(trimmed, log.durableEnd - LAG_BYTES) : trimmed;
      need = Math.min(need, Math.max(lacks, limit));
    }
    return lsn(Math.max(need, log.durableEnd - this.retention.bytes, 0));
  }
}

/**
 * The start of the history that a compute can start in. A start needs WAL as well as pages, and WAL may be
 * removed earlier: a point-in-time reader holds no WAL.
 */
export interface StartHorizonParts {
  readonly log: Pick<LogStore, 'startLsn'>;
  readonly pages: Pick<PageStore, 'horizon' | 'appliedLsn' | 'controlSnapshot'>;
  readonly times: Pick<LogTimes, 'neededFrom' | 'begun'>;
}

export class StartHorizon {
  private raised = INVALID_LSN;
  /** The last result, with its inputs. */
  private found = { lsn: INVALID_LSN, from: INVALID_LSN, logStart: INVALID_LSN };

  constructor(private readonly parts: StartHorizonParts) {}

  /** No compute starts before `to` any more, so that WAL can be removed. */
  raise(to: Lsn): void {
    if (to > this.raised) this.raised = to;
  }

  /** Where it would start with all WAL. */
  private get wanted(): Lsn {
    const { pages, times } = this.parts;
    return lsn(Math.min(Math.max(this.raised, pages.horizon || times.begun), pages.appliedLsn));
  }

  /** Start of the WAL that this would need; 0 if that is not known. */
  get wantedLog(): Lsn {
    return logOfStart(this.parts.pages, this.wanted);
  }

  get lsn(): Lsn {
    const { log, pages } = this.parts;
    const from = this.wanted;
    if (this.found.from !== from || this.found.logStart !== log.startLsn)
      this.found = { lsn: firstWithLog(pages, log.startLsn, from), from, logStart: log.startLsn };
    return this.found.lsn;
  }

  /** Start of the WAL that is needed; 0: all of it is. */
  get neededLog(): Lsn {
    const from = this.lsn;
    const needed = logOfStart(this.parts.pages, from);
    return lsn(Math.min(needed, this.parts.times.neededFrom(from)));
  }
}

/**
 * The history window that a command has set for all nodes of the volume. A node keeps the newest version and
 * reports it in its status, so nodes that were down or are added later get it from their peers. Until a
 * command sets one, each node relies on its own configuration, or on its peers' if it has none.
 */
export class WindowSetting {
  private chosen: HistoryWindow | null;

  /**
   * `retention`: the garbage collection's settings, which this object changes. `followsPeers`: the node runs outside
   * its cluster's directory, and has not been given a window.
   */
  constructor(
    private readonly memory: Memory<HistoryWindow>,
    private readonly retention: RetentionConfig,
    private readonly followsPeers: boolean,
    private readonly logger: Logger,
  ) {
    const stored = memory.load();
    this.chosen = stored?.version === 0 ? null : stored;
    if (stored?.version === 0 && followsPeers) retention.timeMs = stored.timeMs;
    if (this.chosen) this.apply(this.chosen);
  }

  /** `version` 0: no command has set a window. */
  get current(): HistoryWindow {
    const { timeMs, bytes } = this.retention;
    return this.chosen ?? { version: 0, timeMs, bytes };
  }

  /** Keeps the newer of the two windows, and returns it. Throws USAGE_HISTORY_WINDOW. */
  configure(window: HistoryWindow): HistoryWindow {
    checkWindow(window);
    if (isNewer(window, this.current)) {
      const { version, timeMs, bytes } = window;
      this.memory.save({ version, timeMs, bytes });
      this.chosen = { version, timeMs, bytes };
      this.apply(this.chosen);
      this.logger.info({ ...this.chosen }, 'the history window has changed');
    }
    return this.current;
  }

  /** Adopts a newer window from the peers. */
  learn(peers: readonly Pick<ConnectedPeer, 'id' | 'status'>[]): void {
    for (const { id, status } of peers) {
      const { window } = status;
      if (!window) continue;
      try {
        if (isNewer(window, this.current)) this.configure(window);
        else if (this.followsPeers && !this.chosen) this.extendTo(window.timeMs);
      } catch (err) {
        this.logger.error({ peer: id, err }, `history window of node ${id} refused: ${errorMessage(err)}`);
      }
    }
  }

  /** Durably, or a start would remove history before the first peer has answered. */
  private extendTo(timeMs: number): void {
    if (timeMs <= this.retention.timeMs) return;
    this.memory.save({ ...this.current, timeMs });
    this.retention.timeMs = timeMs;
    this.logger.info({ ...this.current }, 'the history window is now that of the other nodes');
  }

  private apply({ timeMs, bytes }: HistoryWindow): void {
    Object.assign(this.retention, { timeMs, bytes });
  }
}

/** Two concurrent commands may have produced the same version. All nodes then use the larger window. */
function isNewer(a: HistoryWindow, b: HistoryWindow): boolean {
  return (a.version - b.version || a.timeMs - b.timeMs || a.bytes - b.bytes) > 0 && a.version > 0;
}

function checkWindow({ version, timeMs, bytes }: HistoryWindow): void {
  for (const value of [version, timeMs, bytes])
    if (!Number.isSafeInteger(value) || value <= 0)
      throw new DbError('USAGE_HISTORY_WINDOW', `history cannot be kept for ${timeMs} ms and ${bytes} bytes`);
}
