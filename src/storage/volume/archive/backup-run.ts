/** One storage node's turn at the backups: it archives the WAL, and takes a base backup when one is due. */
import { isDeepStrictEqual } from 'node:util';
import type { Logger } from 'pino';
import { writeCompleteMark, type CompleteMark } from '../../../archive/log/complete-mark.js';
import { FileMarkers, LogArchive, type CommittedSource } from '../../../archive/log/log-archive.js';
import { BaseWriter } from '../../../archive/base/base-writer.js';
import { idsAmong, manifestName, type BaseManifest } from '../../../archive/base/page-index.js';
import { BASES, baseLsn, VOLUME_OBJECT } from '../../../archive/format/names.js';
import {
  ancestorsOf,
  VolumeStore,
  writeVolumeFacts,
  type Owner,
  type VolumeFacts,
} from '../../../archive/format/volume.js';
import { withAncestors } from '../../../archive/inherited.js';
import { assertOwnsFormerMain, claimVolume } from '../../../archive/ownership.js';
import { applyRetention } from '../../../archive/retention.js';
import { lastDue } from '../../../archive/schedule.js';
import { answers, hasWalGathered, keyOf, type BackupSettings } from '../../../archive/settings.js';
import { BRIEFLY } from '../../../archive/stores/check.js';
import { openStore } from '../../../archive/stores/open.js';
import type { ObjectStore } from '../../../archive/stores/object-store.js';
import { shortfall, surveyBackups } from '../../../archive/survey.js';
import { readableFacts, recoverVolumeFacts, volumeGone } from '../../../archive/volumes.js';
import { backoffMs } from '../../../base/backoff.js';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import { INVALID_LSN, lsn, type Lsn } from '../../../engine/lsn.js';
import type { LogStore } from '../../../engine/log/index.js';
import type { PageStore } from '../../../engine/pages/store.js';
import { fileVersions } from '../../../engine/pages/upkeep/retention.js';
import { modeOf } from '../../../engine/quorum/index.js';
import { allGroups } from '../../../engine/placement/group-mask.js';
import { BACKUP_FORMAT } from '../../../migrations/backups.js';
import type { BackupStatus } from '../../../net/node-status.js';
import type { Pace } from '../../../base/time/pace.js';
import type { Peers } from '../members/peers.js';
import { LsnWaiters } from '../pages/ingest-loop.js';
import type { BaseService } from '../pages/page-service.js';
import { HolderPages } from './holder-pages.js';
import { Destination } from './destination.js';
import { NodeState } from './node-state.js';

export interface RunParts {
  readonly nodeId: string;
  readonly volumeId: string;
  readonly log: LogStore;
  readonly pages: PageStore;
  readonly base: BaseService;
  readonly pace: Pace;
  peers(): Peers;
  /** See Placement; undefined without one. */
  copies(): number | undefined;
  /** End of the WAL that is committed, and durable here. */
  committedLsn(): Lsn;
  /** See newestLog(). Throws NODE_BEHIND. */
  newestLsn(): Promise<Lsn>;
  /** Has the WAL up to there ingested, if that is possible within the time. */
  catchUp(at: Lsn, timeoutMs: number): Promise<void>;
  /** The latest time of a commit up to there, in microseconds since 1970. */
  committedAt(at: Lsn): Promise<number>;
  /** Holds history from this LSN on for a limited time; null releases it. */
  lease(at: Lsn | null): void;
  /** Time after which a lease ends unless it is renewed. */
  readonly leaseMs: number;
  /** The secret that signs settings files in the WAL. */
  fileSecret(): Buffer;
  /** This cluster, as the owner of backups. */
  owner(): Owner;
}

/** Interval at which new WAL is uploaded. */
const TAIL_MS = 10_000;
/** Interval at which the backups are marked as complete, once the WAL has stood still for QUIET_MS. */
const QUIET_MARK_MS = 60_000;
const QUIET_MS = 600_000;
/** How long an upload or a base backup waits until the WAL that has gathered is ingested. Neither depends on that. */
const CATCH_UP_MS = 1000;
/** Pause after a base backup has failed. */
const AGAIN_MS = 60_000;
/**
 * Interval at which the objects that a restore needs are checked. They are also checked before and after each
 * base backup.
 */
const REVIEW_MS = 3_600_000;
/** How long a base backup waits for the archive to reach its LSN: without that WAL it is useless. */
const ARCHIVED_MS = 600_000;
/** A base backup that is this far in the future was taken while the clock was wrong. */
const FUTURE_MS = 600_000;

interface Opened {
  readonly place: ObjectStore;
  readonly volume: VolumeFacts;
  readonly store: VolumeStore;
  readonly archive: LogArchive;
  /** Null for encrypted backups: they contain the secret that verifies files. */
  readonly files: FileMarkers | null;
}

export class BackupRun {
  /** The failure of the last review, base backup or removal. */
  problem: string | null = null;
  failedBases = 0;
  private readonly destination: Destination;
  private writer: BaseWriter | null = null;
  private tending: Promise<void> | null = null;
  private reviewedMs: number | null = null;
  private pausedUntilMs = -Infinity;
  /** Number of consecutive base backups that were written but still could not be restored. */
  private inVain = 0;
  private isRetentionDue = false;
  /** When a full destination was last searched for expired backups. */
  private clearedMs = -Infinity;
  /** Whether the last round threw: volume.json may have been deleted. */
  private hasFailed = false;
  private isFormatRaised = false;
  private markedLsn: Lsn = INVALID_LSN;
  /** A mark that waits for its WAL to be archived. */
  private mark: CompleteMark | null = null;
  private markedMicros = 0;
  private askedMs = performance.now();
  private movedMs = performance.now();
  private readonly archivedWaiters = new LsnWaiters();

  private constructor(
    private readonly parts: RunParts,
    private settings: BackupSettings,
    private readonly opened: Opened,
    private readonly stopping: AbortController,
    private readonly logger: Logger,
  ) {
    this.destination = new Destination(opened.store, opened.volume, opened.archive, logger);
  }

  /**
   * Finds the end of the archive. `last`: the run is for finish(), and ends with this controller. Throws BACKUP_NONE,
   * BACKUP_OTHER_*, and the errors of VolumeStore.
   */
  static async begin(
    parts: RunParts,
    settings: BackupSettings,
    logger: Logger,
    last?: AbortController,
  ): Promise<BackupRun> {
    const stopping = last ?? new AbortController();
    const retries = last && { retries: BRIEFLY.retries };
    const marker = `${parts.volumeId}/${VOLUME_OBJECT}`;
    const place = openStore(settings.place!, { signal: stopping.signal, marker, ...retries });
    const volume = await requireVolume(place, parts, settings);
    const store = new VolumeStore(place, parts.volumeId, keyOf(settings));
    const archive = await LogArchive.open(store, volume, {
      ...committedLog(parts),
      wanted: () => firstWanted(parts, volume),
    });
    const files = settings.key === null ? await FileMarkers.open(store) : null;
    return new BackupRun(parts, settings, { place, volume, store, archive, files }, stopping, logger);
  }

  get volume(): VolumeFacts {
    return this.opened.volume;
  }

  /** The newest complete base backup, and the reason of a loss; null before the first review. */
  get found(): Pick<BackupStatus, 'base' | 'lost'> | null {
    if (this.reviewedMs === null) return null;
    const { whole, lost } = this.destination;
    if (!whole) return { base: null, lost };
    const { id, lsn: at, startedAt, request } = whole;
    return { base: { id, lsn: at, startedAt, request }, lost };
  }

  /** Whether the archive is known to be this cluster's. */
  get isContinued(): boolean {
    return this.opened.archive.isContinued;
  }

  get archive(): Pick<LogArchive, 'lacksNextWal' | 'hasWalAfterGap' | 'neededLsn'> {
    return this.opened.archive;
  }

  get archivedLsn(): Lsn {
    return this.opened.archive.archivedLsn;
  }

  get gap(): BackupStatus['gap'] {
    return this.opened.archive.lastGap;
  }

  /** The progress of the base backup that is being made. */
  get progress(): BackupStatus['making'] {
    const { writer, destination, parts } = this;
    // A loss is reported together with the base backup that repairs it, or `backup start --wait` would give
    // up.
    const isNext = destination.lost !== null && this.problem === null;
    if (!writer) return isNext ? { lsn: parts.pages.appliedLsn, pagesDone: 0, pagesTotal: 0 } : null;
    return { lsn: writer.source.lsn, pagesDone: writer.pagesDone, pagesTotal: writer.pagesTotal };
  }

  /** Whether a base backup is being made that may read pages from other nodes. */
  get needsHolders(): boolean {
    return this.writer !== null && this.parts.pages.holdings.striping !== null;
  }

  /** Whether a review, a base backup or a removal is under way. */
  get isTending(): boolean {
    return this.tending !== null;
  }

  get isStopped(): boolean {
    return this.stopping.signal.aborted;
  }

  /** Adopts newer settings if they have the same destination. */
  adopt(settings: BackupSettings): boolean {
    const isSame = isDeepStrictEqual(
      [settings.place, settings.key],
      [this.settings.place, this.settings.key],
    );
    if (isSame && settings.version !== this.settings.version) {
      // New settings may follow a repair, so the destination is reviewed at once.
      this.pausedUntilMs = this.clearedMs = -Infinity;
      if (this.reviewedMs !== null) this.reviewedMs = -Infinity;
      this.problem = null;
    }
    if (isSame) this.settings = settings;
    return isSame && !this.isStopped;
  }

  /** Archives the new WAL, and begins a base backup when one is due. Throws the same errors as VolumeStore. */
  async round(): Promise<void> {
    const { signal } = this.stopping;
    const { place, archive } = this.opened;
    const begunMs = performance.now();
    // A base backup is not complete without the WAL up to its LSN.
    const tailMs = this.writer && this.writer.source.lsn > this.archivedLsn ? 0 : TAIL_MS;
    const isDue = archive.isDue(begunMs, tailMs);
    if (isDue) this.movedMs = begunMs;
    const markMs = begunMs - this.movedMs < QUIET_MS ? TAIL_MS : QUIET_MARK_MS;
    if (!this.mark && (isDue || begunMs - this.askedMs >= markMs)) {
      this.askedMs = begunMs;
      this.mark = await presentMark(this.parts);
    }
    // Another cluster may have taken the backups over.
    if (this.hasFailed || isDue || (this.mark && this.mark.lsn <= this.archivedLsn))
      await requireVolume(place, this.parts, this.settings);
    this.hasFailed = true;
    try {
      await this.upload(begunMs, tailMs);
      if (await this.writeMark(this.mark)) this.mark = null;
    } catch (err) {
      await this.makeRoomAfter(err);
      throw err;
    }
    this.hasFailed = false;
    const now = performance.now();
    if (signal.aborted || this.tending || now < this.pausedUntilMs || !archive.isContinued) return;
    const isReviewDue = this.problem !== null || now - (this.reviewedMs ?? -Infinity) >= REVIEW_MS;
    if (isReviewDue || this.isBaseDue()) this.tending = this.tend().finally(() => (this.tending = null));
  }

  /**
   * Archives all committed WAL now. Returns why its end cannot be restored all the same; null if it can. `mark`: from the
   * beginning of the stop. Throws the same errors as VolumeStore.
   */
  async finish(mark: CompleteMark | null): Promise<string | null> {
    const { place, store, volume, archive } = this.opened;
    // A gap is for the writer to record: another node may still have that WAL.
    if (archive.lacksNextWal) return 'this node no longer has the WAL that they lack';
    await this.upload(performance.now(), 0);
    await this.writeMark(mark);
    // A survey of a volume that has run for long could take more time than a stop has.
    const newest = idsAmong(await store.names(BASES)).at(-1);
    if (newest === undefined)
      return shortfall(
        await surveyBackups(await withAncestors(place, volume, store.key), volume),
        this.archivedLsn,
      );
    return baseLsn(newest) < (this.gap?.end ?? 0) ? 'no base backup has been taken since WAL was lost' : null;
  }

  private async upload(nowMs: number, tailMs: number): Promise<void> {
    const { archive, files } = this.opened;
    await this.raiseFormat();
    // A restore ignores a settings file without its mark, and only ingested files get one.
    if (files && archive.isDue(nowMs, tailMs))
      await this.parts.catchUp(this.parts.committedLsn(), CATCH_UP_MS);
    if (archive.isContinued) await this.markFiles();
    while (!this.isStopped && (await archive.step(nowMs, tailMs)))
      this.archivedWaiters.applied(archive.archivedLsn);
    if (archive.isContinued) await this.markFiles();
  }

  /**
   * Makes earlier releases refuse the backups, before anything is written that they would overlook. This is a part of the
   * upload, so that a full destination is still cleared of expired backups.
   */
  private async raiseFormat(): Promise<void> {
    const { place, volume } = this.opened;
    if (volume.format === BACKUP_FORMAT || this.isFormatRaised) return;
    await writeVolumeFacts(place, await requireVolume(place, this.parts, this.settings));
    this.isFormatRaised = true;
  }

  /** Returns false while the archive lacks the mark's WAL: the former mark still proves more. */
  private async writeMark(mark: CompleteMark | null): Promise<boolean> {
    if (!mark || !this.isContinued || this.isStopped || mark.lsn > this.archivedLsn) return false;
    if (mark.micros <= this.markedMicros) return true;
    await writeCompleteMark(this.opened.store, mark);
    this.markedMicros = mark.micros;
    return true;
  }

  /**
   * Marks the files applied since the last call as genuine. A file that the archive already has is marked
   * within a second.
   */
  private async markFiles(): Promise<void> {
    const { appliedLsn } = this.parts.pages;
    const { files } = this.opened;
    if (!files || appliedLsn === this.markedLsn) return;
    await files.add(fileVersions(this.parts.pages, this.markedLsn));
    this.markedLsn = appliedLsn;
  }

  /** Aborts the work in progress. */
  stop(): void {
    this.stopping.abort();
    this.archivedWaiters.close(new DbError('NODE_STOPPING', 'this node has stopped making backups'));
  }

  async end(): Promise<void> {
    this.stop();
    await this.tending;
  }

  private isBaseDue(): boolean {
    const { settings } = this;
    const { whole, newest, isSound } = this.destination;
    // A node that is catching up would make base backups that are older than the newest, or than the gap.
    if (this.parts.pages.appliedLsn < Math.max(newest?.lsn ?? 0, this.gap?.end ?? 0)) return false;
    if (!whole || !isSound) return true;
    if (!answers(whole, settings) || whole.lsn < (this.gap?.end ?? 0)) return true;
    const [begunMs, now] = [Date.parse(whole.startedAt), new Date()];
    // Only archived WAL counts, because a base backup has to wait for the archive.
    const walBytes = Math.min(this.parts.pages.appliedLsn, this.archivedLsn) - whole.lsn;
    if (hasWalGathered(settings, { walBytes, pages: whole.pages, ageMs: now.getTime() - begunMs }))
      return true;
    if (settings.schedule === null) return false;
    return begunMs < lastDue(settings.schedule, now).getTime() || begunMs > now.getTime() + FUTURE_MS;
  }

  /**
   * Reviews the destination, and takes a base backup if one is due. A failure is reported and retried, and
   * archiving continues.
   */
  private async tend(): Promise<void> {
    let what = 'review of the backups';
    try {
      await this.review();
      what = 'base';
      if (this.isBaseDue()) await this.makeBase();
      what = 'removal of old backups';
      if (this.isRetentionDue) await this.removeOld();
      this.problem = null;
    } catch (err) {
      if (this.stopping.signal.aborted) return;
      this.pausedUntilMs = performance.now() + backoffMs(this.inVain, AGAIN_MS, REVIEW_MS);
      this.failedBases++;
      this.problem = `the last ${what} failed: ${errorMessage(err)}`;
      this.logger.error({ err }, `backup: ${this.problem}`);
      this.writer = null;
      await this.makeRoomAfter(err);
    } finally {
      this.writer = null;
    }
  }

  /** Removes the expired backups if `cause` is a full destination, which gets no base backup that would do so. */
  private async makeRoomAfter(cause: unknown): Promise<void> {
    const { place, store, archive } = this.opened;
    if (!isDbError(cause, 'BACKUP_STORE_FULL') || !archive.isContinued) return;
    if (performance.now() - this.clearedMs < AGAIN_MS) return;
    this.clearedMs = performance.now();
    try {
      await requireVolume(place, this.parts, this.settings);
      const stored = await place.now?.(`${this.parts.volumeId}/${VOLUME_OBJECT}`);
      const now = new Date(Math.min(Date.now(), stored?.getTime() ?? 0));
      const { retentionMs } = this.settings;
      const removed = await applyRetention(store, this.volume, { retentionMs, now, isFull: !this.writer });
      if (removed.objects + removed.bases > 0) this.logger.info({ ...removed }, 'old backups removed');
    } catch (err) {
      if (!this.isStopped)
        this.logger.error({ err }, `backup: old backups are not removed: ${errorMessage(err)}`);
    }
  }

  /** Finds the newest complete base backup. Throws the same errors as VolumeStore. */
  async review(): Promise<void> {
    await requireVolume(this.opened.place, this.parts, this.settings);
    await this.destination.review();
    this.reviewedMs = performance.now();
  }

  private async makeBase(): Promise<void> {
    const { destination, logger } = this;
    // A base backup may be complete although its last write, or the review, has reported a failure.
    this.isRetentionDue = true;
    const mark = await presentMark(this.parts);
    const { id, pages, newPages, newBytes } = await this.writeBase();
    await this.writeMark(mark);
    await this.review();
    this.inVain = destination.isSound ? 0 : this.inVain + 1;
    if (!destination.isSound)
      throw new DbError(
        'BACKUP_FAILED',
        destination.lost ?? `base backup ${id} is incomplete at the destination`,
        {
          reaction: 'retry',
        },
      );
    this.problem = null;
    logger.info({ id, pages, newPages, newBytes }, 'base backup complete');
  }

  private async removeOld(): Promise<void> {
    const { retentionMs } = this.settings;
    const { store } = this.opened;
    // A clock that is ahead must not expire backups, so the store's has to agree. It has just dated a base backup.
    const newest = this.destination.whole && (await store.has(manifestName(this.destination.whole.id)));
    const now = new Date(Math.min(Date.now(), newest?.modified.getTime() ?? Infinity));
    const removed = await applyRetention(store, this.volume, { retentionMs, now });
    this.isRetentionDue = false;
    if (removed.objects > 0) this.logger.info({ ...removed }, 'old backups removed');
  }

  private async writeBase(): Promise<BaseManifest> {
    const { parts, settings } = this;
    await parts.catchUp(parts.committedLsn(), CATCH_UP_MS);
    const { appliedLsn: at, holdings } = parts.pages;
    const previous = this.destination.newest;
    const { signal } = this.stopping;
    const holders = new HolderPages(at, {
      nodeId: parts.nodeId,
      peers: () => parts.peers().connected,
      signal,
    });
    const renewLeases = (): void => {
      parts.lease(at);
      if (holdings.striping) holders.renewLeases();
    };
    renewLeases();
    const keeping = setInterval(renewLeases, parts.leaseMs / 4);
    try {
      const source = new NodeState(parts.pages, parts.base, at, {
        committedAt: await parts.committedAt(at),
        fileSecret: settings.key === null ? null : parts.fileSecret().toString('hex'),
        copies: parts.copies(),
        // While nothing is committed, another first base backup would only repeat this one.
        request: () => (!previous && parts.committedLsn() === at ? this.settings : settings).baseAfterMs,
        holders,
        archived: () => this.archived(at),
        committedLsn: parts.committedLsn,
        onStep: () => signal.throwIfAborted(),
      });
      this.writer = new BaseWriter(this.opened.store, source, previous);
      const groups = holdings.striping ? allGroups(holdings.striping) : [];
      const lacked = groups.filter((group) => holdings.state(group) !== 'held');
      // In idle mode the node would take long to open a branch on its peers.
      if (lacked.length > 0) parts.pace.markActive();
      await holders.awaitHolders(lacked);
      return await this.writer.write();
    } finally {
      clearInterval(keeping);
      parts.lease(null);
      await holders.releaseLeases();
    }
  }

  private async archived(at: Lsn): Promise<void> {
    if (this.archivedLsn < at) await this.archivedWaiters.wait(at, ARCHIVED_MS, () => this.archivedLsn);
  }
}

/**
 * Makes sure that the destination is the one that was configured, has the volume's volume.json, and belongs to
 * this cluster. Throws BACKUP_NONE, BACKUP_OTHER_*.
 */
async function requireVolume(
  place: ObjectStore,
  parts: RunParts,
  settings: BackupSettings,
): Promise<VolumeFacts> {
  const { volumeId, pages } = parts;
  const [owner, key] = [parts.owner(), keyOf(settings)];
  const there = await readableFacts(place, volumeId);
  if (there) await claimVolume(place, there, { owner, key, log: committedLog(parts) });
  const history = settings.volume?.mainHistory ?? [];
  if (history.length > (there?.mainHistory?.length ?? 0)) await assertOwnsFormerMain(place, history, owner);
  const { systemIdentifier, postgresMajor } = pages.controlSnapshot(pages.appliedLsn)?.state ?? {};
  const facts = await recoverVolumeFacts(place, {
    volumeId,
    systemIdentifier,
    postgresMajor,
    key,
    owner,
    timeline: settings.form.timeline,
    copy: settings.volume,
  });
  if (!facts) throw volumeGone(place, volumeId);
  return facts;
}

/**
 * Asks the other nodes where the WAL ends at present. Null if too few answer, and for a volume that follows a server,
 * whose commits may not have arrived yet.
 */
export async function presentMark(parts: RunParts): Promise<CompleteMark | null> {
  if (modeOf(parts.log.history) !== 'primary') return null;
  const micros = Date.now() * 1000;
  try {
    return { micros, lsn: await parts.newestLsn() };
  } catch (err) {
    if (isDbError(err, 'NODE_BEHIND')) return null;
    throw err;
  }
}

function committedLog({ log, committedLsn }: RunParts): CommittedSource {
  return { begin: () => log.startLsn, end: committedLsn, read: (begin, end) => log.readAsync(begin, end) };
}

/**
 * The first base backup needs the WAL from its last record on. A plain PostgreSQL that continues with the
 * archived segments needs it from the last checkpoint on (aurora export --for-recovery). An ancestor's base backup
 * needs all that the node has.
 */
function firstWanted({ pages, log }: RunParts, volume: VolumeFacts): Lsn {
  if (log.startLsn <= (ancestorsOf(volume)[0]?.lsn ?? -1)) return log.startLsn;
  const { appliedLsn, lastRecordLsn } = pages;
  const redo = pages.controlSnapshot(appliedLsn)?.state.lastCheckpoint?.checkpoint.redo;
  return lsn(Math.min(lastRecordLsn || appliedLsn, redo ?? appliedLsn));
}
