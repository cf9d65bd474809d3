/**
 * What the elected compute runs in place of a primary while the volume follows another server: the follower, and
 * a hot standby for clients. The two are independent, so the stream continues while the standby is restarted.
 */
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { pause } from '../../base/timers.js';
import { formatLsn, INVALID_LSN, type Lsn } from '../../engine/lsn.js';
import { untilStopped } from '../../base/time/waiting.js';
import { ALTERED_FILE } from '../files/volume-files.js';
import { findMoment } from '../run/moment.js';
import type { StopMode } from '../../postgres/process.js';
import { beginEmptyEpoch, type EmptyEpoch } from '../primary/epoch.js';
import { ReplicaRun } from '../replica/run.js';
import { newestFiles } from '../replica/settings-files.js';
import type { RunContext } from '../run/context.js';
import { undoing } from '../run/start-steps.js';
import { writeLocalFile } from '../settings/local-files.js';
import { forgetResets, readResets, withoutSettings } from '../settings/pending-resets.js';
import { ConfigFiles } from '../settings/stored-files.js';
import { COMMIT_NOTIFY_REPLICAS_MS } from '../shipping/commits.js';
import { Follower } from './follower.js';
import { ReplayWatch } from './replay-watch.js';
import type { FollowStatus } from './status.js';

/** The pause before a restart of the standby doubles while its runs are shorter than the longest pause. */
const RESTART_MS_MIN = 100;
const RESTART_MS_MAX = 10_000;
const LAST_COMMIT_MS = 3000;

export interface StandbyHooks {
  /** PostgreSQL accepts connections. */
  started(replica: ReplicaRun): void;
  ended(): void;
}

export class FollowingRun {
  /** Null while PostgreSQL is not running. */
  replica: ReplicaRun | null = null;
  /** Why PostgreSQL is not running. */
  problem: string | null = null;
  private files: ConfigFiles | null = null;
  private reloading: Promise<void> = Promise.resolve();
  private reason: DbError | null = null;
  private mode: StopMode = 'fast';
  private readonly stopping = new AbortController();
  private readonly replay: ReplayWatch;

  private constructor(
    private readonly context: RunContext,
    readonly epoch: EmptyEpoch,
    readonly follower: Follower,
  ) {
    const { writer } = epoch;
    this.replay = new ReplayWatch(context, writer, this);
    if (writer.fencedBy) void this.abandon(writer.fencedBy);
    else writer.once('fenced', (err) => void this.abandon(err));
  }

  /** Wins the election and begins to follow. Throws as beginEmptyEpoch(). */
  static start(context: RunContext, stop: AbortSignal): Promise<FollowingRun> {
    return undoing(context, async (onFailure) => {
      const epoch = await beginEmptyEpoch(context, 'follower', onFailure, stop);
      const { writer, lease } = epoch;
      const dataTimeMs = await untilStopped(lastCommitMs(context, epoch), stop);
      lease.moveTo(() => writer.commitLsn);
      writer.commitNotifier.withinMs = COMMIT_NOTIFY_REPLICAS_MS;
      const follower = new Follower(context, epoch, dataTimeMs);
      await follower.restart();
      return new FollowingRun(context, epoch, follower);
    });
  }

  /** That of the follower, unless what it receives does not become readable. */
  get status(): FollowStatus {
    const status = {
      ...this.follower.status,
      replayedLsn: this.replica && formatLsn(this.replica.progress.replayed),
    };
    const { problem } = this.replay;
    if (!problem || status.state === 'failed') return status;
    // Storage that has stopped matters more than a source that is away.
    if (status.state !== 'streaming' && problem.code !== 'INGEST_STOPPED') return status;
    const state = status.state === 'streaming' ? 'stalled' : status.state;
    return { ...status, state, code: problem.code, problem: problem.message, hint: problem.hint ?? null };
  }

  /** Why a standby that runs does not show what is stored; null while it advances. */
  get stall(): DbError | null {
    return this.replica && this.replay.problem;
  }

  /** Keeps a standby running until the run ends, and returns the reason; null after a stop. To be called once. */
  async serve(hooks: StandbyHooks): Promise<DbError | null> {
    const { signal } = this.stopping;
    const { writer, lease } = this.epoch;
    this.replay.start(signal);
    try {
      for (let pauseMs = RESTART_MS_MIN; !signal.aborted; pauseMs = Math.min(2 * pauseMs, RESTART_MS_MAX)) {
        const begunMs = performance.now();
        const why = await this.runStandby(hooks).catch((err: unknown) => err);
        if (why === null || signal.aborted) break;
        this.problem = errorMessage(why);
        this.context.log.warn(
          { err: this.problem },
          'the standby is not running; restarting it from storage',
        );
        if (performance.now() - begunMs > RESTART_MS_MAX) pauseMs = RESTART_MS_MIN;
        await pause(pauseMs, signal);
      }
      await this.follower.close();
      // The source sends again whatever is not committed, but after a promotion there is no source.
      if (this.reason === null)
        await writer.committed(writer.endLsn, LAST_COMMIT_MS).catch((err: unknown) => {
          this.context.log.warn({ err: errorMessage(err) }, 'the last WAL of the source is not committed');
        });
    } finally {
      lease.close();
      writer.close();
    }
    return this.reason;
  }

  async stop(mode: StopMode): Promise<void> {
    this.mode = mode;
    this.stopping.abort();
    // After a smart shutdown has begun, sessions may continue for long, and see new data meanwhile.
    if (mode !== 'smart') await this.follower.close();
    await this.replica?.stop(mode);
  }

  async abandon(reason: DbError): Promise<void> {
    this.context.log.error({ code: reason.code }, reason.message);
    this.reason ??= reason;
    await this.stop('immediate');
  }

  /** Keeps the edited settings files, and has PostgreSQL read them. Throws COMPUTE_*, NODE_NONE_READABLE. */
  reload(): Promise<void> {
    const next = async (): Promise<void> => {
      const { replica, files } = this;
      if (!replica || !files)
        throw new DbError('COMPUTE_NOT_READY', 'PostgreSQL is not running yet', { reaction: 'retry' });
      await files.sync();
      // Files that the reload takes from the volume must not be mistaken for edits.
      await files.close();
      try {
        await replica.reload(INVALID_LSN);
      } finally {
        if (replica === this.replica) await this.watchFiles(replica);
      }
    };
    return (this.reloading = this.reloading.then(next, next));
  }

  /** Returns why it has ended; null after a shutdown. */
  private async runStandby(hooks: StandbyHooks): Promise<DbError | null> {
    const { signal } = this.stopping;
    await untilStopped(applyResets(this.context), signal);
    const alter = async (name: string, content: Buffer): Promise<void> => {
      await this.reloading.catch(() => undefined); // its own caller gets the error
      if (!this.files) throw new DbError('COMPUTE_NOT_READY', 'PostgreSQL is still starting');
      await this.files.alter(name, content);
    };
    const replica = await ReplicaRun.start(this.context, () => undefined, signal, alter);
    this.replica = replica;
    try {
      await this.watchFiles(replica);
      this.problem = null;
      if (signal.aborted) await replica.stop(this.mode);
      else hooks.started(replica);
      return await replica.ended;
    } catch (err) {
      await replica.stop('immediate');
      throw err;
    } finally {
      this.replica = null;
      hooks.ended();
      await this.files?.close();
      this.files = null;
    }
  }

  /** The files are checked and kept as a primary's are, but in the cluster's directory. */
  private async watchFiles(replica: ReplicaRun): Promise<void> {
    const { config, install, secret, warnings, log } = this.context;
    const { dirs, settings } = replica.parts;
    const put = (name: string, content: Buffer): Promise<void> => keepFile(this.context, name, content);
    const { data: dataDir, root } = dirs;
    this.files = new ConfigFiles({ ...config, log, dataDir, root, settings, secret, install, warnings, put });
    await this.files.start(replica.files);
  }
}

async function keepFile({ config }: RunContext, name: string, content: Buffer): Promise<void> {
  if (config.followDir === null)
    throw new DbError('COMPUTE_READ_ONLY', 'the compute has no directory for settings (followDir)');
  await writeLocalFile(config.followDir, name, content);
}

/** Makes the resets that were ordered while the cluster was stopped. */
async function applyResets(context: RunContext): Promise<void> {
  const { resetsFile } = context.config;
  const names = resetsFile === null ? [] : readResets(resetsFile);
  if (names.length === 0) return;
  const altered = (await newestFiles(context, INVALID_LSN)).find(({ name }) => name === ALTERED_FILE);
  const content = withoutSettings(altered?.content.toString() ?? '', names);
  if (content) await keepFile(context, ALTERED_FILE, content);
  forgetResets(resetsFile!, names);
}

/** The age of the data counts from here until the source is reached. */
async function lastCommitMs(
  context: RunContext,
  { recoveryLsn, state }: { recoveryLsn: Lsn; state: EmptyEpoch['state'] },
): Promise<number> {
  const checkpointMs = state.checkpoint.time * 1000;
  try {
    const moment = { kind: 'lsn', lsn: recoveryLsn } as const;
    const finding = findMoment(context, { moment, lease: '', timeoutMs: 0 });
    const { committedAt } = await untilStopped(finding, AbortSignal.timeout(LAST_COMMIT_MS));
    return Math.max(checkpointMs, Number((committedAt ?? 0n) / 1000n));
  } catch (err) {
    if (!isDbError(err)) throw err;
    context.log.info({ err: err.message }, 'the time of the last commit is not known');
    return checkpointMs;
  }
}
