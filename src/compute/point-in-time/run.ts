/** A run of a point-in-time compute, as its daemon sees it. */
import { errorMessage, type DbError } from '../../base/errors.js';
import type { PointInTimeConfig } from '../config.js';
import type { StopMode } from '../../postgres/process.js';
import type { RunContext } from '../run/context.js';
import { PostgresRun } from '../run/postgres-run.js';
import { startPointInTime, type PointInTimeParts } from './start.js';

/** PostgreSQL is killed after this: a busy session may not notice for up to a minute that it is to end. */
const HURRY_MS = 5000;
/** Delay before the end, so that a session that read removed history gets its error first. */
const ERROR_FIRST_MS = 1000;

/**
 * The third kind of run, besides a primary's and a replica's. It shows the volume as of a point in time, and
 * keeps that history with a lease. Nothing that it writes leaves its disk.
 */
export class PointInTimeRun extends PostgresRun {
  private constructor(
    context: RunContext,
    readonly parts: PointInTimeParts,
  ) {
    super(context, parts, 'the point-in-time compute');
  }

  /** Throws as startPointInTime. */
  static async start(
    context: RunContext,
    past: PointInTimeConfig,
    stop: AbortSignal,
  ): Promise<PointInTimeRun> {
    let run: PointInTimeRun | null = null;
    let gone: DbError | null = null;
    const end = (): void => {
      if (gone) void run?.abandon(gone);
    };
    const onGone = (err: DbError): void => {
      if (!gone) setTimeout(end, ERROR_FIRST_MS);
      gone = err;
    };
    run = new PointInTimeRun(context, await startPointInTime(context, past, onGone, stop));
    if (gone) end();
    return run;
  }

  /** Ends its sessions cleanly. `ended` resolves with the reason. */
  async abandon(reason: DbError): Promise<void> {
    if (this.stopping) return;
    this.context.log.error({ code: reason.code }, reason.message);
    const hurry = setTimeout(() => void this.parts.postgres.kill(), HURRY_MS);
    this.stopping = this.stopNow('fast', reason);
    await this.stopping.finally(() => clearTimeout(hurry));
  }

  protected async stopNow(mode: StopMode, reason: DbError | null = null): Promise<void> {
    const { cache, postgres } = this.parts;
    await cache?.close();
    try {
      if (mode === 'immediate') await postgres.kill();
      else await postgres.stop(mode);
    } finally {
      await this.release();
      this.finish(reason);
    }
  }

  protected async release(): Promise<void> {
    const { agent, cache, lease, source } = this.parts;
    await cache?.close();
    lease.close();
    await agent.close();
    await this.parts.borrower?.close();
    // This only speeds up the next session.
    await source
      .close()
      .catch((err: unknown) =>
        this.context.log.warn({ err: errorMessage(err) }, 'could not write the list of first reads'),
      );
  }
}
