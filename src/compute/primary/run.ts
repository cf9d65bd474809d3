/** A run of a primary, as the compute daemon sees it: start, reload, stop, and a sudden end. */
import { errorMessage, type DbError } from '../../engine/errors.js';
import { handOver } from './hand-over.js';
import { PostgresRun } from '../run/postgres-run.js';
import type { StopMode } from '../postgres/process.js';
import { logExactSequences } from './running-sequences.js';
import { startPrimaryRun, type RunParts } from './start.js';
import { VolumeSessions } from '../postgres/sessions.js';
import { UnloggedRelations, type UnloggedData } from '../postgres/unlogged.js';
import { untilStopped } from '../../net/time/waiting.js';
import type { Extent } from '../warm/rule.js';
import type { RunContext } from '../run/context.js';

/** Timeout for storing changed settings files before a stop: without a write quorum they cannot be stored. */
const STORE_SETTINGS_MS = 10_000;
/** A fast stop becomes an immediate one when the write quorum has accepted no WAL for this long. */
const NO_QUORUM_MS = 15_000;
const QUORUM_CHECK_MS = 500;
/** The longest that a stop waits to reset the statistics of unlogged tables. */
const UNLOGGED_MS = 2000;

/**
 * One run of a primary: an epoch, a data directory built from storage as of the epoch's start, a PostgreSQL
 * on it, and the shipping of its WAL. It ends with a stop, with a crash (the next run starts from storage
 * again), or when a newer epoch fences it.
 */
export class PrimaryRun extends PostgresRun {
  /** Fires with the first immediate stop: from then on nothing waits for storage. */
  private readonly immediate = new AbortController();
  /** Set for a demotion. No WAL sender delivers what a stop appends, so a follower would lack it. */
  endsAtCheckpoint = false;

  private constructor(
    context: RunContext,
    readonly parts: RunParts,
  ) {
    super(context, parts, 'the primary');
    if (parts.writer.fencedBy) void this.abandon(parts.writer.fencedBy);
    else parts.writer.once('fenced', (err) => void this.abandon(err));
  }

  /** `stop` cancels the start. Throws as startPrimaryRun. */
  static async start(context: RunContext, stop?: AbortSignal): Promise<PrimaryRun> {
    let run: PrimaryRun | null = null;
    // A PostgreSQL that is shutting down refuses a new stream, so its waiting commits would never finish.
    const onStreamLost = (err: DbError): void => {
      if (run?.stopping) run.hurry(err.message);
      else void run?.abandon(err);
    };
    const parts = await startPrimaryRun(context, onStreamLost, stop);
    run = new PrimaryRun(context, parts);
    return run;
  }

  protected override get walPosition(): number {
    return this.parts.writer.commitLsn;
  }

  override async stop(mode: StopMode): Promise<void> {
    if (mode === 'immediate') this.immediate.abort();
    const quorumCheck = mode === 'fast' ? this.hurryWithoutQuorum() : undefined;
    return super.stop(mode).finally(() => clearInterval(quorumCheck));
  }

  /**
   * Waiting commits and the shutdown checkpoint need a write quorum. Acknowledged commits are already safe.
   */
  private hurryWithoutQuorum(): NodeJS.Timeout {
    const sinceMs = performance.now();
    return setInterval(() => {
      if (Math.min(this.parts.writer.stalledForMs, performance.now() - sinceMs) >= NO_QUORUM_MS)
        this.hurry('there is no write quorum');
    }, QUORUM_CHECK_MS);
  }

  /** Makes the stop an immediate one, unless PostgreSQL has ended. */
  private hurry(reason: string): void {
    const { postgres } = this.parts;
    if (!postgres.running || this.immediate.signal.aborted) return;
    this.context.log.warn({ reason }, 'PostgreSQL stops without a shutdown checkpoint');
    this.immediate.abort();
    void postgres.kill();
  }

  /** Stores the settings files in the volume, then has PostgreSQL read them. */
  async reload(): Promise<void> {
    await this.parts.files.sync();
    this.parts.postgres.signal('SIGHUP');
  }

  /** Lists what the end of this run would destroy. Throws as UnloggedRelations. */
  unloggedData(limit: number, ms: number): Promise<UnloggedData[]> {
    return this.withUnlogged(ms, (relations) => relations.find(limit));
  }

  /** Gives up after `ms`. Throws as logExactSequences. */
  async logSequences(ms: number): Promise<void> {
    const { config, log } = this.context;
    const sessions = new VolumeSessions({ ...config, log });
    try {
      await untilStopped(
        logExactSequences(sessions, this.parts.writer.sequencesAhead),
        AbortSignal.timeout(ms),
      );
    } finally {
      await sessions.close();
    }
  }

  private async withUnlogged<T>(ms: number, work: (relations: UnloggedRelations) => Promise<T>): Promise<T> {
    const { config, log } = this.context;
    const sessions = new VolumeSessions({ ...config, log });
    try {
      return await work(new UnloggedRelations(sessions, this.parts.dirs.data, AbortSignal.timeout(ms)));
    } finally {
      await sessions.close();
    }
  }

  protected async stopNow(mode: StopMode): Promise<void> {
    const { log } = this.context;
    const { blocks, cache, files, gate, postgres, shipper, slotWatch, warmer } = this.parts;
    const { signal } = this.immediate;
    const attempt = <T>(work: Promise<T>, failure: string): Promise<T | null> =>
      untilStopped(work, signal).catch((err: unknown) => {
        if (!signal.aborted) log.error({ err: errorMessage(err) }, failure);
        return null;
      });
    let extent: Extent | null = null;
    const listed = signal.aborted ? Promise.resolve() : warmer.finish();
    gate.lift(); // or a backend that waits there would not see that PostgreSQL is to stop
    try {
      if (!signal.aborted && postgres.running) {
        const soon = untilStopped(files.sync(), AbortSignal.timeout(STORE_SETTINGS_MS));
        const reset = this.withUnlogged(UNLOGGED_MS, (relations) => relations.resetStatistics());
        await Promise.all([
          attempt(soon, 'settings files could not be stored before the stop'),
          attempt(reset, 'the statistics of unlogged tables could not be reset'),
        ]);
      }
      if (!signal.aborted) {
        await attempt(files.close(), 'settings files');
        await attempt(blocks.close(), 'free space maps');
        await slotWatch.close();
        await cache?.close();
        await postgres.stop(mode, () => shipper.senderPid);
      } else await postgres.kill();
      // These records are only useful at the end of a complete WAL.
      if (!signal.aborted && !this.endsAtCheckpoint)
        extent = await attempt(
          handOver(this.parts, this.context.secret, log),
          'the files that PostgreSQL wrote at its stop were not stored in the volume',
        );
      await attempt(listed, 'the list of hot blocks');
      // A branch may be deleted within seconds, and later branches get its list.
      if (this.context.config.ofBranch) await this.parts.source.savePrefetchList();
    } finally {
      await this.release();
      await this.parts.lease.confirmEnd();
      if (extent) warmer.keep(extent);
      this.finish(null);
    }
  }

  /**
   * Kills a PostgreSQL that is fenced, or whose WAL can no longer be shipped: its answers cannot be trusted.
   */
  async abandon(reason: DbError): Promise<void> {
    this.context.log.error({ code: reason.code }, reason.message);
    this.immediate.abort();
    await this.killFor(reason);
  }

  protected async release(): Promise<void> {
    const { blocks, cache, files, gate, lease, shipper, slotWatch, source, writer, agent } = this.parts;
    gate.close();
    await this.parts.warmer.close();
    await cache?.close();
    lease.close();
    await files.close();
    await blocks.close();
    await slotWatch.close();
    shipper.close();
    writer.close();
    source.close();
    await agent.close();
    await this.parts.borrower?.close();
    this.parts.warmer.released();
  }
}
