/** A run of a primary, as the compute daemon sees it: start, reload, stop, and a sudden end. */
import { writeFileSync } from 'node:fs';
import { removeFile } from '../../base/absent-files.js';
import { errorMessage, type DbError } from '../../base/errors.js';
import { tooLarge } from '../files/kept-files.js';
import { handOver } from './hand-over.js';
import type { StopSignals } from './late-stop.js';
import { PostgresRun } from '../run/postgres-run.js';
import type { StopMode } from '../../postgres/process.js';
import { logExactSequences } from './running-sequences.js';
import { startPrimaryRun, type RunParts } from './start.js';
import { VolumeSessions } from '../postgres/sessions.js';
import { stopFailurePath } from '../dirs.js';
import type { UnloggedProgress } from './unlogged-relations.js';
import { untilStopped } from '../../base/time/waiting.js';
import type { Extent } from '../warm/rule.js';
import type { RunContext } from '../run/context.js';

/** Timeout for storing changed settings files before a stop: without a write quorum they cannot be stored. */
const STORE_SETTINGS_MS = 10_000;
const CUT_SHORT = 'the stop was cut short, so unlogged tables may be empty as after a crash';
/** A fast stop becomes an immediate one when the write quorum has accepted no WAL for this long. */
const NO_QUORUM_MS = 15_000;
const QUORUM_CHECK_MS = 500;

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
  /** Set for a switchover that must be quick. As on a promoted standby, unlogged relations are empty afterwards. */
  skipsUnlogged = false;
  /** The stop is to store unlogged relations, and so waits for a write quorum. */
  private storesUnlogged = false;
  protected override readonly finishesShutdown = true;

  private constructor(
    context: RunContext,
    readonly parts: RunParts,
  ) {
    super(context, parts, 'the primary');
    if (parts.writer.fencedBy) void this.abandon(parts.writer.fencedBy);
    else parts.writer.once('fenced', (err) => void this.abandon(err));
  }

  /** Throws as startPrimaryRun. */
  static async start(context: RunContext, stops: StopSignals): Promise<PrimaryRun> {
    let run: PrimaryRun | null = null;
    // A PostgreSQL that is shutting down refuses a new stream, so its waiting commits would never finish.
    const onStreamLost = (err: DbError): void => {
      if (run?.stopping) run.hurry(err.message);
      else void run?.abandon(err);
    };
    const parts = await startPrimaryRun(context, onStreamLost, stops);
    run = new PrimaryRun(context, parts);
    return run;
  }

  protected override get walPosition(): number {
    return this.parts.writer.commitLsn;
  }

  /** Null unless a stop is storing unlogged relations, or is about to. */
  get unloggedProgress(): UnloggedProgress | null {
    return this.storesUnlogged ? this.parts.unlogged.progress : null;
  }

  override async stop(mode: StopMode): Promise<void> {
    if (mode === 'immediate') this.immediate.abort();
    const quorumCheck = mode === 'fast' ? this.hurryWithoutQuorum() : undefined;
    return super.stop(mode).finally(() => clearInterval(quorumCheck));
  }

  /**
   * Waiting commits and the shutdown checkpoint need a write quorum. Acknowledged commits are already safe,
   * but the rows of unlogged tables are not.
   */
  private hurryWithoutQuorum(): NodeJS.Timeout {
    const sinceMs = performance.now();
    return setInterval(() => {
      if (this.storesUnlogged) return;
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

  /** Gives up after `ms`. Throws as logExactSequences. */
  async logSequences(ms: number): Promise<void> {
    const { config, log } = this.context;
    await using sessions = new VolumeSessions({ ...config, log });
    await untilStopped(
      logExactSequences(sessions, this.parts.writer.sequencesAhead),
      AbortSignal.timeout(ms),
    );
  }

  protected async stopNow(mode: StopMode): Promise<void> {
    const { log } = this.context;
    const { blocks, cache, files, gate, postgres, shipper, slotWatch, unlogged, warmer } = this.parts;
    const { signal } = this.immediate;
    const attempt = <T>(work: Promise<T>, failure: string): Promise<T | null> =>
      untilStopped(work, signal).catch((err: unknown) => {
        if (!signal.aborted) log.error({ err: errorMessage(err) }, failure);
        return null;
      });
    const findUnlogged = async (): Promise<void> => {
      this.storesUnlogged ||= !this.skipsUnlogged && !this.endsAtCheckpoint && (await unlogged.exist());
      // This is what the command finds if the daemon is killed from now on.
      if (this.storesUnlogged) this.tellCommand(CUT_SHORT);
    };
    let extent: Extent | null = null;
    const leftOut: string[] = [];
    const listed = signal.aborted ? Promise.resolve() : warmer.finish();
    gate.lift(); // or a backend that waits there would not see that PostgreSQL is to stop
    try {
      if (!signal.aborted && postgres.running) {
        const soon = untilStopped(files.sync(), AbortSignal.timeout(STORE_SETTINGS_MS));
        await Promise.all([
          attempt(soon, 'settings files could not be stored before the stop'),
          findUnlogged(),
        ]);
      }
      if (!signal.aborted) {
        await attempt(files.close(), 'settings files');
        await attempt(blocks.close(), 'free space maps');
        await slotWatch.close();
        await cache?.close();
        await postgres.stop(mode, () => shipper.senderPid);
        await findUnlogged(); // a session may have created the first one meanwhile
      } else await postgres.kill();
      // These records are only useful at the end of a complete WAL.
      if (!signal.aborted && !this.endsAtCheckpoint)
        extent = await attempt(
          handOver(this.parts, this.storesUnlogged ? unlogged : null, this.context, (file) =>
            leftOut.push(file),
          ),
          'the files that PostgreSQL wrote at its stop were not stored in the volume',
        );
      if (!signal.aborted) this.report(leftOut);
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

  /** Tells the command that waits for the stop what was not stored. The daemon will have ended by then. */
  private report(leftOut: readonly string[]): void {
    const messages = [this.storesUnlogged && this.unloggedFailure(), leftOut.length > 0 && tooLarge(leftOut)];
    const message = messages.filter(Boolean).join('; ');
    if (message !== '') this.context.log.warn(message);
    if (message !== '' || this.storesUnlogged) this.tellCommand(message || null);
  }

  private unloggedFailure(): string | null {
    const { unlogged, writer } = this.parts;
    const isWhole = unlogged.isRead && writer.commitLsn === writer.endLsn;
    const failures = isWhole ? unlogged.failures : ['PostgreSQL did not shut down cleanly'];
    if (failures.length === 0) return null;
    const which = isWhole ? "some databases' unlogged tables" : 'unlogged tables';
    return `${which} could not be stored, and will be empty as after a crash: ${failures[0]}`;
  }

  /** A full disk must not keep the stop from storing the rows. */
  private tellCommand(message: string | null): void {
    const { config, log } = this.context;
    const file = stopFailurePath(config.socketDir, config.name);
    try {
      if (message === null) removeFile(file);
      else writeFileSync(file, message);
    } catch (err) {
      log.warn({ err: errorMessage(err) }, 'could not record the outcome of the stop');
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
