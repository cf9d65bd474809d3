/**
 * A volume's backups on one storage node: keeps the settings in backup.json, learns newer ones from the
 * peers, and archives while it is this node's turn. Without settings it does nothing.
 */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import type { Logger } from 'pino';
import type { Owner } from '../../../archive/format/volume.js';
import type { CompleteMark } from '../../../archive/log/complete-mark.js';
import { isRefusal } from '../../../archive/ownership.js';
import { decodeBackupSettings } from '../../../migrations/backups.js';
import { parseBackupSettings, type BackupSettings } from '../../../archive/settings.js';
import { DbError, errorMessage, isAbsent, isDbError } from '../../../base/errors.js';
import { withDirectoryNames } from '../../../base/held-paths.js';
import type { LogStore } from '../../../engine/log/index.js';
import { formatLsn, lsn, type Lsn } from '../../../engine/lsn.js';
import type { BackupStatus, NodeStatus } from '../../../net/node-status.js';
import { keepRoomToReplace, replaceFileNow } from '../../../base/replace-file.js';
import { orAfter } from '../../../base/time/waiting.js';
import type { Disk } from '../disk.js';
import { lacksOwnLog } from '../members/peer-status.js';
import { BackupRun, presentMark, type RunParts } from './backup-run.js';
import { forgetLastUpload, saveLastUpload, SETTINGS_FILE } from './last-upload.js';
import { isTurnOf, mayRecordGap, queuePosition, STANDSTILL_MS, type Candidate } from './writer-queue.js';

export interface BackupParts extends RunParts {
  readonly dir: string;
  readonly log: LogStore;
  status(): NodeStatus;
  readonly disk: Pick<Disk, 'short' | 'freeBytes'>;
}

const ROUND_MS = 1000;
/** The same during a base backup, which may wait for the archive, or be followed by one that was requested meanwhile. */
const TENDING_ROUND_MS = 100;
/** Time between two rounds while the node is in idle mode and the archive is complete. */
const IDLE_MODE_MS = 10_000;
/** Pause after a failure, in addition to the retries of the store's client. */
const PAUSE_MS = 5000;
/** How long a stop waits to learn that the WAL is committed. A writer reports its commit LSN once a second. */
const COMMIT_MS = 1500;
/** The limit of the last upload. With that of a branch, it fits into the 20 s in which `aurora serve` stops a node. */
const LAST_UPLOAD_MS = 7000;
/** How long a stop waits for the other nodes to say where the WAL ends. */
const MARK_MS = 500;
const ANOTHER_CLUSTER: Owner = { id: '', secretFile: '' };

export class BackupService {
  settings: BackupSettings | null = null;
  /** The reason why nothing is archived although backups are configured. */
  private problem: string | null = null;
  private run: BackupRun | null = null;
  /** The newest base backup of the last run that has ended. */
  private lastBase: BackupStatus['base'] = null;
  private archived: Lsn | null = null;
  /** When the archive last advanced, or was complete. */
  private movedMs: number;
  private learning = false;
  /** Those that were connected when the stop began. */
  private lastPeers: readonly string[] = [];
  private lastMark: CompleteMark | null = null;
  /** Where the archive ended when the loss of the WAL after it was last logged. */
  private lossLoggedAt: number | null = null;
  /** Failures, without the failed base backups of the current run, which counts those itself. */
  private failed = 0;
  private readonly stopping = new AbortController();
  /** Ends the pause after the present round. */
  private waking = new AbortController();
  private running: Promise<void> | null = null;

  constructor(
    private readonly parts: BackupParts,
    private readonly logger: Logger,
  ) {
    this.movedMs = performance.now();
    try {
      this.settings = loadBackupSettings(parts.dir);
      this.problem = this.settings?.offReason ?? null;
      if (this.settings) forgetLastUpload(parts.dir);
      if (this.settings) this.keepRoom();
    } catch (err) {
      if (!isDbError(err, 'NODE_BACKUP_FILE')) throw err;
      this.problem = err.message;
    }
    if (this.problem !== null) logger.error(`no backups are made here: ${this.problem}`);
  }

  start(): void {
    if (this.settings?.place) this.running ??= this.work().finally(() => (this.running = null));
  }

  /** Call it before a stop, while the other nodes can still be asked. */
  async prepareStop(): Promise<void> {
    if (this.settings?.place) this.lastMark = await orAfter(presentMark(this.parts), MARK_MS, null);
  }

  /** Call it while the writer is still connected, and finish() once the node accepts no more WAL. */
  async stop(): Promise<void> {
    this.stopping.abort();
    this.waking.abort();
    if (this.settings?.place) this.lastPeers = this.parts.peers().connected.map(({ id }) => id);
    this.run?.stop();
    await this.running;
    if (!this.settings?.place) return;
    // Only committed WAL is applied, and files in it are marked as genuine only then.
    await this.parts.catchUp(this.parts.log.durableEnd, COMMIT_MS);
  }

  /**
   * Archives the committed WAL that is left, and records the outcome. Every node does, since it cannot know whether
   * another one outlives it. A failure does not prevent the stop.
   */
  async finish(): Promise<void> {
    const { settings, parts, logger } = this;
    if (!settings?.place) return;
    const giveUp = new AbortController();
    const upload = async (): Promise<string | null> => {
      if (parts.pages.appliedLsn === 0) return 'this node has no pages yet';
      this.run = await BackupRun.begin(parts, settings, logger, giveUp);
      return this.run.finish(this.lastMark);
    };
    const late = this.problem ?? `the upload took more than ${LAST_UPLOAD_MS / 1000} s`;
    const problem = await orAfter(upload().catch(errorMessage), LAST_UPLOAD_MS, late);
    giveUp.abort();
    if (problem !== null) logger.warn(`backup: the last commits may not be restorable: ${problem}`);
    const archivedLsn = this.run?.archivedLsn ?? this.archived;
    try {
      const [committedLsn, endLsn] = [parts.committedLsn(), parts.log.durableEnd];
      saveLastUpload(parts.dir, { archivedLsn, committedLsn, endLsn, problem, peers: this.lastPeers });
    } catch (err) {
      logger.warn({ err }, `backup: the last upload is not recorded: ${errorMessage(err)}`);
    }
  }

  /** Saves the settings durably if they are newer. Throws USAGE_*. */
  configure(given: unknown): void {
    const settings = parseBackupSettings(given);
    if (settings.version <= (this.settings?.version ?? 0)) return;
    if (settings.place?.url !== this.settings?.place?.url) this.lastBase = null;
    this.keep(settings);
    this.problem = settings.offReason ?? null;
    this.archived = null;
    this.movedMs = performance.now();
    if (this.run?.adopt(settings) === false) this.run.stop();
    this.logger.info(
      { to: settings.place?.url ?? null, version: settings.version },
      'backups are configured',
    );
    this.waking.abort();
    this.start();
  }

  /** Fetches newer settings from a peer that has them. */
  learn(): void {
    const newest = this.parts
      .peers()
      .connected.find(({ status }) => (status.backup?.version ?? 0) > (this.settings?.version ?? 0));
    if (!newest || this.learning || this.stopping.signal.aborted) return;
    this.learning = true;
    newest.client
      .backupSettings()
      .then((settings) => settings && this.configure(settings))
      .catch((err: unknown) => this.logger.warn({ err }, `backup settings: ${errorMessage(err)}`))
      .finally(() => (this.learning = false));
  }

  /** WAL from here on is kept for the archive; null: none is. */
  neededLsn(): Lsn | null {
    const { settings, parts } = this;
    if (!settings?.place) return null;
    const { durableEnd, startLsn } = parts.log;
    const { segmentSize } = settings.form;
    const needed = this.archived === null ? startLsn : this.archived - (this.archived % segmentSize);
    // A disk that is nearly full gets half of the space back, and commits continue.
    const { short, freeBytes } = parts.disk;
    const spaceBytes = short ? ((freeBytes ?? 0) + (durableEnd - startLsn)) / 2 : Infinity;
    const kept = lsn(
      Math.max(needed, Math.floor(durableEnd - Math.min(settings.maxLagBytes ?? Infinity, spaceBytes))),
    );
    if (kept > Math.max(this.archived ?? 0, needed, startLsn) && this.lossLoggedAt !== needed) {
      this.lossLoggedAt = needed;
      this.logger.error(
        { code: 'BACKUP_LOG_GONE', from: formatLsn(lsn(needed)), to: formatLsn(kept) },
        `backup: WAL that is not archived is no longer kept, because ${short ? 'the disk is nearly full' : 'it exceeds --max-lag'}; the backups will have a gap`,
      );
    }
    return kept;
  }

  /** Attempts to archive, and base backups, that failed since the node started. */
  get failures(): number {
    return this.failed + (this.run?.failedBases ?? 0);
  }

  /** See BackupRun. */
  get needsHolders(): boolean {
    return this.run?.needsHolders ?? false;
  }

  get status(): BackupStatus | null {
    const { settings } = this;
    // A stopped run reports on a previous destination.
    const run = this.run?.isStopped === false ? this.run : null;
    if (!settings && this.problem === null) return null;
    const isBehind = this.archived !== null && this.archived < this.parts.committedLsn();
    return {
      version: settings?.version ?? 0,
      url: settings?.place?.url ?? null,
      active: run !== null,
      archivedLsn: this.archived,
      behindMs: settings?.place && (isBehind || this.archived === null) ? Math.round(this.stillMs) : 0,
      gap: run?.gap ?? null,
      ...(run?.found ?? { base: this.lastBase }),
      isOwner: this.isOwner,
      making: run?.progress ?? null,
      problem: this.problem,
    };
  }

  private get isOwner(): boolean | undefined {
    const recorded = this.settings?.volume?.owner;
    return recorded && recorded.id === this.parts.owner().id;
  }

  private async work(): Promise<void> {
    const { signal } = this.stopping;
    let damageProblem: string | null = null;
    while (!signal.aborted && this.settings?.place) {
      const { settings } = this;
      this.waking = new AbortController();
      let pause = ROUND_MS;
      // A node with a problem gets no turn while another one writes, so no success would ever clear this one.
      if (this.problem === damageProblem && this.parts.log.damages.length === 0) this.problem = null;
      try {
        this.learnPosition();
        if (!this.isOurTurn() || !(this.run?.adopt(settings) ?? true)) await this.leave();
        else pause = await this.takeTurn(settings);
      } catch (err) {
        if (signal.aborted) break;
        if (this.settings !== settings) continue; // the run was stopped for the new settings, which is no failure
        if (this.problem !== errorMessage(err)) this.logger.error({ err }, `backup: ${errorMessage(err)}`);
        this.problem = errorMessage(err);
        if (isDbError(err, 'LOG_DAMAGED')) damageProblem = this.problem;
        if (isRefusal(err)) this.recordOwner(ANOTHER_CLUSTER);
        this.failed++;
        pause = PAUSE_MS;
      }
      const { behindMs, making, problem } = this.status!;
      const isDone = behindMs === 0 && making === null && problem === null;
      await this.parts.pace.pause(pause, isDone ? IDLE_MODE_MS : pause, this.waking.signal);
    }
    await this.leave();
  }

  /** Archives what is new, and returns the pause before the next round. */
  private async takeTurn(settings: BackupSettings): Promise<number> {
    const isFirst = this.run === null;
    const run = (this.run ??= await BackupRun.begin(this.parts, settings, this.logger));
    if (this.settings === settings && !settings.volume) this.keep({ ...settings, volume: run.volume });
    const { lacksNextWal, hasWalAfterGap, neededLsn } = run.archive;
    if (lacksNextWal && !(hasWalAfterGap && this.mayRecordGap(neededLsn))) {
      this.recordArchived(run.archivedLsn);
      // A short wait for another node is normal, as after a start.
      const isLong = this.stillMs >= STANDSTILL_MS || this.mayRecordGap(neededLsn);
      this.problem = isLong
        ? `storage node ${this.parts.nodeId} lacks the WAL that the backups need next, and waits for a node that has it, or for a new WAL segment`
        : null;
      if (!this.lastBase) await run.review(); // or the status would say that there is none
      // Another node may continue meanwhile, so the next round has to find the archive's end again.
      await this.leave();
      return PAUSE_MS;
    }
    if (isFirst) this.logger.info({ archived: formatLsn(run.archivedLsn) }, 'this node makes the backups');
    await run.round();
    if (run.isContinued && !run.isStopped) this.recordOwner(this.parts.owner());
    this.recordArchived(run.archivedLsn);
    this.problem = run.problem;
    return run.isTending ? TENDING_ROUND_MS : ROUND_MS;
  }

  /** Durably, because a change of main asks for it as soon as the node has started. */
  private recordOwner(owner: Owner): void {
    const { settings } = this;
    if (!settings?.volume || settings.volume.owner?.id === owner.id) return;
    try {
      this.keep({ ...settings, volume: { ...settings.volume, owner } });
    } catch (err) {
      this.logger.warn({ err }, `backup: their owner is not recorded yet: ${errorMessage(err)}`);
    }
  }

  private keep(settings: BackupSettings): void {
    saveBackupSettings(this.parts.dir, settings);
    this.settings = settings;
    this.keepRoom();
  }

  /** Turning the backups off frees WAL, so it must work on a full disk. */
  private keepRoom(): void {
    try {
      keepRoomToReplace(path.join(this.parts.dir, SETTINGS_FILE));
    } catch (err) {
      this.logger.warn({ err }, `backup: no space is kept for new settings: ${errorMessage(err)}`);
    }
  }

  private async leave(): Promise<void> {
    const { run } = this;
    this.failed += run?.failedBases ?? 0;
    if (run?.isStopped === false && run.found) this.lastBase = run.found.base;
    this.run = null;
    await run?.end();
  }

  /** Adopts the archive's position from the peers. */
  private learnPosition(): void {
    for (const { status } of this.parts.peers().connected) {
      const { backup } = status;
      if (!backup || backup.version !== this.settings?.version) continue;
      if (status.archivedLsn) this.recordArchived(status.archivedLsn);
      // The base backup that this node remembers may have been deleted since.
      if (this.lastBase && backup.lost !== undefined) this.lastBase = backup.base;
    }
  }

  private recordArchived(archived: Lsn): void {
    if (archived > (this.archived ?? -1) || archived >= this.parts.committedLsn())
      this.movedMs = performance.now();
    this.archived = lsn(Math.max(archived, this.archived ?? 0));
  }

  private isOurTurn(): boolean {
    const { archived } = this;
    const { segmentSize } = this.settings!.form;
    const needed = archived === null ? null : lsn(archived - (archived % segmentSize));
    const place = queuePosition(this.self, this.parts.peers().connected, needed);
    return place === 0 || isTurnOf(place, this.stillMs);
  }

  /** The time for which WAL has been waiting and nothing was archived. */
  private get stillMs(): number {
    return performance.now() - this.movedMs;
  }

  private mayRecordGap(needed: Lsn): boolean {
    const { connected, all } = this.parts.peers();
    const peerIds = all.map(({ id }) => id);
    return mayRecordGap(this.self, connected, peerIds, needed, this.stillMs);
  }

  private get self(): Candidate {
    const status = this.parts.status();
    return { id: this.parts.nodeId, status: { ...status, lacksLog: lacksOwnLog(status) } };
  }
}

interface Kept {
  /**
   * The directory's path when the file was written: a copied node must not write to the archive of its
   * original.
   */
  readonly dir: string;
  readonly settings: BackupSettings;
}

/**
 * Null without backups. In a directory that was copied or moved, the settings have no destination. Throws
 * NODE_BACKUP_FILE.
 */
export function loadBackupSettings(dir: string): BackupSettings | null {
  const file = path.join(dir, SETTINGS_FILE);
  try {
    const kept = JSON.parse(readFileSync(file, 'utf8')) as { dir: string; settings: object };
    const settings = parseBackupSettings(decodeBackupSettings(kept.settings));
    if (kept.dir === withDirectoryNames(dir) || !settings.place) return settings;
    const offReason = `the storage node was copied or moved from ${kept.dir}, and two must not write to one archive: run "aurora backup configure" again, with --to or --off`;
    return { ...settings, place: null, key: null, offReason, movedFrom: kept.dir };
  } catch (cause) {
    if (isAbsent(cause)) return null;
    throw new DbError('NODE_BACKUP_FILE', `${file} cannot be used: ${errorMessage(cause)}`, { cause });
  }
}

/** Durable on return. */
export function saveBackupSettings(dir: string, settings: BackupSettings): void {
  const kept: Kept = { dir: withDirectoryNames(dir), settings };
  replaceFileNow(path.join(dir, SETTINGS_FILE), JSON.stringify(kept));
}
