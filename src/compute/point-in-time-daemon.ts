/** The daemon of a point-in-time compute. It does not affect the volume, and leaves nothing behind. */
import { promises as fs } from 'node:fs';
import type { Logger } from 'pino';
import { DbError, errorMessage, isDbError } from '../base/errors.js';
import { INVALID_LSN, type Lsn } from '../engine/lsn.js';
import { RefusalLog } from '../net/security/refusal-log.js';
import type { ComputeConfig, PointInTimeConfig } from './config.js';
import { controlSocketPath, type ComputeState, type ComputeStatus } from './control/status.js';
import { statusReport, type PresentPointInTime } from './control/report.js';
import { ControlServer } from './control/server.js';
import { ConfigurationWatch } from './nodes/watches.js';
import { endReasonFile, type EndReason } from './point-in-time/end-reason.js';
import { PointInTimeRun } from './point-in-time/run.js';
import type { StopMode } from '../postgres/process.js';
import type { RunContext } from './run/context.js';
import { CrashCount } from './run/postgres-run.js';
import { makeContext } from './run/make-context.js';

/**
 * The longest timer for the expiry, after which it is set again: Node.js timers are limited to a few weeks.
 */
const TIMER_MS_MAX = 3_600_000;
const RESTARTED_AFTER = ['COMPUTE_PG_CRASH', 'COMPUTE_FILES_LOST', 'COMPUTE_DISK'];

/**
 * A point-in-time compute has no shipper, epoch or heartbeats, and cannot change its role. To the storage
 * nodes it is a tool, from which they accept no WAL. When it ends, its directory and files are removed.
 * Unless a command stopped it, it leaves a file that says why it ended.
 */
export class PointInTimeDaemon {
  private current: PointInTimeRun | null = null;
  private state: ComputeState = 'starting';
  private hasRun = false;
  private stopMode: StopMode | null = null;
  private readonly stopping = new AbortController();
  private readonly crashes = new CrashCount();
  private expiry: NodeJS.Timeout | undefined;

  private constructor(
    private readonly context: RunContext,
    private readonly past: PointInTimeConfig,
    private readonly configFile: string,
    private readonly control: ControlServer,
  ) {}

  /** `configFile` is removed when the compute ends. Throws as makeContext. */
  static async create(
    config: ComputeConfig,
    past: PointInTimeConfig,
    configFile: string,
    log: Logger,
  ): Promise<PointInTimeDaemon> {
    const { context } = await makeContext(config, log);
    const refusals = new RefusalLog(log, 'control request');
    const never = (): never => {
      throw new DbError('USAGE_ROLE', `compute "${config.name}" is a point-in-time compute`);
    };
    const control = new ControlServer(
      {
        status: () => daemon.status(),
        stop: (mode) => daemon.stop(mode),
        reload: () => daemon.reload(),
        traces: async () => new (await import('./trace/trace-service.js')).TraceService(context),
        promote: never,
        handOver: never,
        checkMain: never,
      },
      async () => (await import('./control/metrics.js')).computeMetrics(() => daemon.present, context),
      (where, err) => refusals.refused(where, err),
    );
    const daemon: PointInTimeDaemon = new PointInTimeDaemon(context, past, configFile, control);
    await control.listenOnSocket(controlSocketPath(config.socketDir, config.name));
    if (config.metricsPort !== null) await control.listenOnPort(config.metricsHost, config.metricsPort, log);
    return daemon;
  }

  /** Runs until it is stopped or expires. Rejects if it did not start, or cannot continue. */
  async serve(onReady: () => void): Promise<void> {
    const { links, log } = this.context;
    links.open();
    const watch = new ConfigurationWatch(links, log);
    let reason: DbError | null = null;
    try {
      reason = await this.runUntilEnd(onReady);
      if (reason && reason.code !== 'PAST_EXPIRED') throw reason;
    } catch (err) {
      if (this.stopMode === null) {
        // A compute that never ran leaves no file: the process that started it gets the error.
        if (this.hasRun && isDbError(err)) reason = err;
        throw err;
      }
      log.info({ err: errorMessage(err) }, 'stopped while starting');
    } finally {
      clearTimeout(this.expiry);
      watch.close();
      await links.close();
      await this.control.close();
      await this.leave(reason);
    }
  }

  stop(mode: StopMode): void {
    this.context.log.info({ mode }, 'stopping');
    this.stopMode = mode;
    this.state = 'stopping';
    this.stopping.abort();
    this.current
      ?.stop(mode)
      .catch((err: unknown) => this.context.log.error({ err: errorMessage(err) }, 'stop failed'));
  }

  /** Has PostgreSQL reload its settings: those of the point in time, unless a user has changed them here. */
  reload(): Promise<Lsn> {
    if (!this.current)
      throw new DbError('COMPUTE_NOT_READY', 'PostgreSQL is not running yet', { reaction: 'retry' });
    this.current.parts.postgres.signal('SIGHUP');
    return Promise.resolve(INVALID_LSN);
  }

  status(): ComputeStatus {
    return statusReport(this.context, this.present);
  }

  private get present(): PresentPointInTime {
    return {
      role: 'past',
      state: this.state,
      primary: null,
      replica: null,
      past: this.current,
      problem: null,
    };
  }

  /**
   * Runs PostgreSQL, and returns why it ended, null after a stop. A read-only one is restarted after a crash.
   */
  private async runUntilEnd(onReady: () => void): Promise<DbError | null> {
    for (;;) {
      this.state = 'starting';
      const run = await PointInTimeRun.start(this.context, this.past, this.stopping.signal);
      this.current = run;
      this.state = 'running';
      this.hasRun = true;
      if (this.stopMode !== null) this.stop(this.stopMode);
      else onReady();
      this.watchExpiry(run);
      const reason = await run.ended;
      this.current = null;
      if (reason === null || this.past.scratch || !RESTARTED_AFTER.includes(reason.code)) return reason;
      this.crashes.add(reason);
      this.context.log.warn({ err: reason.message }, 'restarting PostgreSQL from storage');
    }
  }

  private watchExpiry(run: PointInTimeRun): void {
    clearTimeout(this.expiry);
    const left = this.past.expiresAt - Date.now();
    if (left > 0) this.expiry = setTimeout(() => this.watchExpiry(run), Math.min(left, TIMER_MS_MAX));
    else void run.abandon(new DbError('PAST_EXPIRED', 'its time was over (--expires)'));
  }

  /**
   * The file is written first, so a command that finds neither it nor the process knows that it was killed.
   */
  private async leave(reason: DbError | null): Promise<void> {
    const { config, dirs } = this.context;
    if (reason && !this.past.session) {
      const ended: EndReason = { at: new Date().toISOString(), code: reason.code, message: reason.message };
      await fs.writeFile(endReasonFile(this.configFile), JSON.stringify(ended), { mode: 0o600 });
    } else await fs.rm(this.configFile, { force: true });
    const pidFile = this.configFile.replace(/\.json$/, '.pid');
    for (const file of [controlSocketPath(config.socketDir, config.name), dirs.agentSocket, pidFile])
      await fs.rm(file, { force: true });
    await fs.rm(config.dir, { recursive: true, force: true });
  }
}
