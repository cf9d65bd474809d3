/** The base class of all runs of PostgreSQL, and the count of its crashes. */
import { addCrash } from '../../engine/computes/lifecycle/crashes.js';
import { DbError, errorMessage } from '../../base/errors.js';
import type { RunDirs } from '../dirs.js';
import type { PostgresProcess, StopMode } from '../../postgres/process.js';
import type { RunContext } from './context.js';
import { EXIT_FILES_LOST, filesLost, FileWatch } from './file-watch.js';
import { blameDisk } from './start-steps.js';
import { WalSpace } from './wal-space.js';

/**
 * One run of a compute's PostgreSQL, with all the services around it. It ends when PostgreSQL does: by a
 * stop, by a crash, or because it is abandoned when its answers may no longer be correct.
 */
export abstract class PostgresRun {
  /** Resolves with the reason for its end; null after a stop. */
  readonly ended: Promise<DbError | null>;
  protected finish: (reason: DbError | null) => void = () => undefined;
  protected stopping: Promise<void> | null = null;
  private readonly postgres: PostgresProcess;
  private readonly fileWatch: FileWatch;
  private readonly walSpace: WalSpace;

  protected constructor(
    protected readonly context: RunContext,
    { postgres, dirs }: { readonly postgres: PostgresProcess; readonly dirs: RunDirs },
    /** Its name in log messages, such as "the primary". */
    private readonly what: string,
  ) {
    this.postgres = postgres;
    this.ended = new Promise((resolve) => (this.finish = resolve));
    context.hasLostFiles = false;
    this.fileWatch = new FileWatch(context, dirs, (reason) => this.filesAreLost(reason));
    this.walSpace = new WalSpace(context, dirs.data, () => this.walPosition);
    void postgres.exited.then(({ code, signal }) => this.postgresExited(code, signal));
  }

  /** Stops PostgreSQL the way pg_ctl does. A second call with a stronger mode hurries the first. */
  async stop(mode: StopMode): Promise<void> {
    if (!this.stopping) this.stopping = this.stopNow(mode);
    else if (mode === 'immediate') await this.postgres.kill();
    else if (mode === 'fast') this.postgres.signal('SIGINT');
    return this.stopping;
  }

  /** The end of the volume's WAL that it has written or replayed. A point-in-time compute never advances. */
  protected get walPosition(): number {
    return 0;
  }

  /** Shuts PostgreSQL down in this mode and releases everything. `ended` then resolves with null. */
  protected abstract stopNow(mode: StopMode): Promise<void>;

  /** Whether stopNow() has work to do after a shutdown that another process has asked for. */
  protected readonly finishesShutdown: boolean = false;

  /** Closes the services after PostgreSQL has exited. */
  protected abstract release(): Promise<void>;

  /** Kills PostgreSQL, even if it is already shutting down. */
  protected async killFor(reason: DbError): Promise<void> {
    this.stopping ??= this.ended.then(() => undefined);
    try {
      await this.postgres.kill();
      await this.release();
    } finally {
      this.finish(reason);
    }
  }

  private filesAreLost(reason: DbError): void {
    if (this.stopping) return;
    this.context.hasLostFiles = true;
    this.killFor(reason).catch((err: unknown) =>
      this.context.log.error({ err: errorMessage(err) }, `${this.what} did not end cleanly`),
    );
  }

  private async postgresExited(code: number | null, signal: NodeJS.Signals | null): Promise<void> {
    this.fileWatch.close();
    this.walSpace.close();
    if (this.stopping) return;
    const reason = this.reasonOfExit(code, signal);
    this.context.hasLostFiles = reason?.code === 'COMPUTE_FILES_LOST';
    this.stopping = reason === null && this.finishesShutdown ? this.stopNow('fast') : this.release();
    await this.stopping.catch((err: unknown) =>
      this.context.log.error({ err: errorMessage(err) }, `${this.what} did not end cleanly`),
    );
    this.finish(reason);
  }

  private reasonOfExit(code: number | null, signal: NodeJS.Signals | null): DbError | null {
    const words = this.postgres.crashCause || 'see its log';
    // SIGBUS: a file that the postmaster had mapped was cut short.
    if (code === EXIT_FILES_LOST || signal === 'SIGBUS') return filesLost(words);
    // A postmaster that finds its lock file gone also exits with 0.
    const loss = this.fileWatch.loss({ hasExited: true });
    // Exit 0: another process asked the postmaster to shut down; the compute ends with it.
    if (loss || code === 0) return loss;
    const message = `PostgreSQL ended unexpectedly (${signal ?? `exit code ${code}`}): ${words}`;
    return blameDisk(this.context, new DbError('COMPUTE_PG_CRASH', message, { reaction: 'retry' }));
  }
}

/** Counts recent crashes, to end a compute whose PostgreSQL cannot stay up. */
export class CrashCount {
  private crashes: readonly number[] = [];

  /** Throws COMPUTE_CRASH_LOOP when there were too many in too short a time. */
  add(reason: DbError): void {
    const { crashes, loop } = addCrash(this.crashes, performance.now(), reason);
    this.crashes = crashes;
    if (loop) throw loop;
  }
}
