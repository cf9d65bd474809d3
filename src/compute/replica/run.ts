/** A run of a replica, as the compute daemon sees it: start, reload, stop, and a sudden end. */
import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { DbState } from '../../engine/control/index.js';
import { DbError, errorMessage } from '../../base/errors.js';
import { INVALID_LSN, lsn, type Lsn } from '../../engine/lsn.js';
import { delayIn } from './apply-delay.js';
import { writePosition } from '../run/replay-position.js';
import { syncSlots } from './own-slots.js';
import { LagMeter } from './lag-meter.js';
import { PostgresRun } from '../run/postgres-run.js';
import { newestFiles, updateSettingsFiles, type VolumeFiles } from './settings-files.js';
import type { ReplicaPoint } from './start-point.js';
import { startReplica, type ReplicaParts, type ReplicaStartOptions } from './start.js';
import type { HotStandbyFeedback } from '../../pgwire/replication.js';
import { lacking, readControlFile } from '../postgres/standby-limits.js';
import type { StopMode } from '../../postgres/process.js';
import { VolumeSessions } from '../postgres/sessions.js';
import { SlotWatch } from '../slots/slot-watch.js';
import type { RunContext } from '../run/context.js';

const WATCH_MS = 1000;
const CATCH_UP_MS = 300;
const EARLY =
  'the replica may show commits earlier than recovery_min_apply_delay allows, because the history that it would have resumed from is gone; keep more with: aurora storage configure --history-window';

/** The progress of a replica's replay. */
export interface ReplicaProgress {
  received: Lsn;
  replayed: Lsn;
  lagMs: number;
  feedback: HotStandbyFeedback;
}

/**
 * One run of a read replica: a data directory built from storage, a hot standby on it, and the WAL relayed to
 * it. It ends with a stop, with a crash, or when storage no longer has the history that it needs (the next
 * run begins at a newer checkpoint).
 */
export class ReplicaRun extends PostgresRun {
  readonly slotWatch: SlotWatch;
  /** The volume's files, as of the start or the last reload. */
  files: VolumeFiles;
  private reloading: Promise<void> = Promise.resolve();
  private noting: Promise<void> = Promise.resolve();
  private readonly watch: NodeJS.Timeout;

  private constructor(
    context: RunContext,
    readonly parts: ReplicaParts,
    private readonly state: ReplicaState,
  ) {
    super(context, parts, 'the replica');
    this.files = parts.files;
    const { config, log } = context;
    this.slotWatch = new SlotWatch({
      sessions: new VolumeSessions({ ...config, log }),
      log,
    });
    state.onLost = (err) => void this.abandon(err);
    if (state.lost) void this.abandon(state.lost);
    this.warnIfEarly();
    if (parts.earlyUntilMs > Date.now()) log.warn(EARLY);
    this.watch = setInterval(() => {
      this.warnIfEarly();
      this.check();
      this.noticeSlots();
    }, WATCH_MS);
  }

  /** Throws as startReplica. `askCheckpoint`: see ReplicaPointParts. */
  static async start(
    context: RunContext,
    askCheckpoint: (after: Lsn) => void,
    stop?: AbortSignal,
    storeFile?: ReplicaStartOptions['storeFile'],
  ): Promise<ReplicaRun> {
    const state = new ReplicaState();
    // PostgreSQL would wait forever for the WAL that it needs before it accepts sessions.
    const lost = new AbortController();
    state.onLost = () => lost.abort();
    const parts = await startReplica(
      context,
      {
        askCheckpoint,
        storeFile,
        onGone: (err) => state.lose(err),
        onServer: (server, relay, point, lease) => {
          state.begin(point);
          relay.onCommit = (commitLsn) => state.committed(commitLsn);
          server.on('status', ({ flushed, applied }) => state.status(flushed, applied));
          server.on('feedback', (feedback) => (state.progress.feedback = feedback));
          server.on('lost', (err) => state.lose(err));
          // Replayed changes are in this replica's files; it needs history only from there on.
          lease.moveTo(() => state.progress.replayed);
        },
      },
      AbortSignal.any([lost.signal, ...(stop ? [stop] : [])]),
    ).catch((err: unknown) => {
      throw stop?.aborted ? err : (state.lost ?? err);
    });
    return new ReplicaRun(context, parts, state);
  }

  protected override get walPosition(): number {
    return this.progress.replayed;
  }

  /** The WAL that is known to be committed but is not replayed yet. */
  get lagBytes(): number {
    return Math.max(0, this.parts.relay.commitLsn - this.progress.replayed);
  }

  get progress(): ReplicaProgress {
    return { ...this.state.progress, lagMs: this.state.lag.ms(performance.now()) };
  }

  /** Records the newest commit LSN. */
  heard(commitLsn: Lsn): void {
    this.parts.relay.heard(commitLsn);
  }

  /**
   * Puts the volume's settings files, as of `from` at least, into the data
   * directory; then PostgreSQL reads them. Throws NODE_NONE_READABLE, COMPUTE_SETTINGS_CONFLICT.
   */
  reload(from: Lsn): Promise<void> {
    // Reloads are serialized, or one would mistake the files that another is writing for a user's edits.
    const next = (): Promise<void> => this.reloadNow(from);
    return (this.reloading = this.reloading.then(next, next));
  }

  private async reloadNow(from: Lsn): Promise<void> {
    const { install, log } = this.context;
    const { dirs, postgres, relay, settings } = this.parts;
    const files = await newestFiles(this.context, lsn(Math.max(from, relay.commitLsn)));
    const conflict = await updateSettingsFiles(this.context, dirs, settings, files);
    this.files = files;
    await this.context.warnings.updateFallback(install, dirs.data);
    await this.parts.restartLease.require({ hasDelay: (await delayIn(this.context, dirs.data)) > 0 });
    // A start after a crash could not tell how far replay had come under a shorter delay.
    if (!this.stopping) await this.notePosition();
    log.info('updated the settings files from the volume');
    postgres.signal('SIGHUP');
    if (conflict) throw conflict;
  }

  protected async stopNow(mode: StopMode): Promise<void> {
    const { cache, postgres, warmer } = this.parts;
    const listed = mode === 'immediate' ? null : warmer.finish();
    await this.slotWatch.close();
    await cache?.close();
    try {
      if (mode === 'immediate') await postgres.kill();
      else {
        if (this.context.config.keepCache) await this.catchUp();
        await postgres.stop(mode);
        await syncSlots(this.parts.dirs);
      }
      await listed;
    } finally {
      await this.release();
      this.finish(null);
    }
  }

  /**
   * Gives replay a moment to reach the end of the WAL. If that has the primary's shutdown checkpoint, the
   * standby's own shutdown writes all its buffers, and the next start has little WAL to read.
   */
  private async catchUp(): Promise<void> {
    const { postgres, relay, server } = this.parts;
    const target = relay.commitLsn;
    const signal = AbortSignal.timeout(CATCH_UP_MS);
    // A standby that is too slow is stopped all the same.
    while (postgres.running && this.progress.replayed < target && !signal.aborted)
      await once(server, 'status', { signal }).catch(() => undefined);
  }

  private async abandon(reason: DbError): Promise<void> {
    if (this.stopping) return;
    this.context.log.warn({ code: reason.code }, reason.message);
    await this.killFor(reason);
  }

  protected async release(): Promise<void> {
    const { cache, dirs, lease, server, agent } = this.parts;
    clearInterval(this.watch);
    await this.parts.warmer.close();
    const needed = readControlFile(dirs.data);
    if (needed) this.context.standbyLimits.need(needed.parameters);
    await this.notePosition(needed?.minRecoveryPoint);
    this.context.warnings.set('delay', null);
    await this.slotWatch.close();
    await cache?.close();
    lease.close();
    this.parts.restartLease.close();
    await server.close();
    await agent.close();
    await this.parts.borrower.close();
    this.parts.warmer.released();
  }

  /** `atLeast`: a position that PostgreSQL may not have reported yet. Never rejects. */
  private notePosition(atLeast: Lsn = INVALID_LSN): Promise<void> {
    const { config, log } = this.context;
    const { dirs, point, restartLease } = this.parts;
    const at = lsn(Math.max(atLeast, point.minRecoveryPoint, this.progress.replayed));
    return (this.noting = this.noting
      .then(() => writePosition(dirs, { volumeId: config.volumeId, lsn: at }, restartLease.isHeld))
      .catch((err: unknown) =>
        log.warn({ err: errorMessage(err) }, 'could not note the position of replay'),
      ));
  }

  private warnIfEarly(): void {
    this.context.warnings.set('delay', this.parts.earlyUntilMs > Date.now() ? EARLY : null);
  }

  /**
   * A replica's slots are not reported to the daemon, and listing their directory is cheaper than a query.
   */
  slotNames(): string[] | undefined {
    try {
      return readdirSync(path.join(this.parts.dirs.data, 'pg_replslot'));
    } catch (err) {
      this.context.log.debug({ err: errorMessage(err) }, 'could not list the replication slots');
      return undefined;
    }
  }

  private noticeSlots(): void {
    const names = this.slotNames();
    if (!names) return;
    if (names.length !== this.slotWatch.slots.length) this.slotWatch.changed();
    this.parts.restartLease
      .require({ hasSlots: names.length > 0 })
      .catch((err: unknown) =>
        this.context.log.warn({ err: errorMessage(err) }, 'could not hold history for the slots'),
      );
  }

  /**
   * A standby pauses forever when the primary raises a limit, such as max_connections, above its own, so it
   * is restarted. A PostgreSQL that has left standby mode in some unforeseen way writes changes that the
   * volume does not have, so it is killed.
   */
  private check(): void {
    const found = readControlFile(this.parts.dirs.data);
    if (!found) return;
    this.parts.restartLease.redo = found.checkpoint.redo;
    if (found.dbState === DbState.inProduction) {
      const what =
        'PostgreSQL is not a standby any more: what it wrote since is not in the volume, and is lost';
      void this.abandon(
        new DbError('REPLICA_NO_STANDBY', what, {
          reaction: 'retry',
          hint: 'Promote a replica with: aurora promote NAME',
        }),
      );
      return;
    }
    const raised = lacking(this.parts.limits, found.parameters);
    if (raised.length === 0) return;
    const what = `the primary has raised ${raised.join(', ')}: the replica restarts with the higher limits`;
    void this.abandon(new DbError('REPLICA_SETTINGS', what, { reaction: 'retry' }));
  }
}

/** The replica's progress, which is tracked from before the ReplicaRun exists. */
class ReplicaState {
  readonly lag = new LagMeter();
  readonly progress: Omit<ReplicaProgress, 'lagMs'> = {
    received: INVALID_LSN,
    replayed: INVALID_LSN,
    feedback: { xmin: 0, catalogXmin: 0 },
  };
  lost: DbError | null = null;
  onLost: (err: DbError) => void = () => undefined;

  begin(point: ReplicaPoint): void {
    this.progress.received = this.progress.replayed = point.lsn;
  }

  committed(upTo: Lsn): void {
    if (upTo > this.progress.replayed) this.lag.committed(upTo, performance.now());
  }

  status(flushed: Lsn, applied: Lsn): void {
    this.progress.received = lsn(Math.max(this.progress.received, flushed));
    // Until it has replayed anything it reports 0.
    this.progress.replayed = lsn(Math.max(this.progress.replayed, applied));
    this.lag.replayed(applied);
  }

  lose(err: DbError): void {
    if (this.lost) return;
    this.lost = new DbError('REPLICA_TOO_OLD', `the replica was too far behind: ${err.message}`, {
      reaction: 'retry',
      cause: err,
    });
    this.onLost(this.lost);
  }
}
