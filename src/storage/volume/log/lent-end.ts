/**
 * The main thread's side of a loan (engine/log/loan.ts): decides when to collect the WAL that the log thread
 * has written. See README.md in this directory.
 */
import type { Loan, LoanState, Written } from '../../../engine/log/loan.js';
import type { Lsn } from '../../../engine/lsn.js';
import type { Standing } from '../../../net/append-channel.js';

/** An append channel on the log thread. */
export interface Borrower {
  readonly ring: SharedArrayBuffer;
  lend(terms: LoanState, standing: Standing): void;
}

export interface LentEndHooks {
  onWritten(written: Written): void;
  /** It is time to call collect(). */
  onTick(): void;
  /** Whether a reader waits for more WAL. */
  isAwaited(): boolean;
  appliedLsn(): Lsn;
}

/**
 * Under load, the main thread collects new WAL this often. Requests and waiting readers trigger it sooner.
 */
const COLLECT_MS = 25;

export class LentEnd {
  private timer: NodeJS.Timeout | null = null;
  private hadWrites = false;

  constructor(
    readonly borrower: Borrower,
    private readonly loan: Loan,
    standing: Standing,
    private readonly hooks: LentEndHooks,
  ) {
    loan.wantWake();
    loan.setApplied(hooks.appliedLsn());
    borrower.lend(loan.terms, standing);
  }

  /** Collects the WAL that the log thread has made durable. */
  collect(): void {
    const { loan, hooks } = this;
    loan.setApplied(hooks.appliedLsn());
    if (!this.timer || hooks.isAwaited()) loan.wantWake();
    const written = loan.take();
    if (!written) return;
    this.hadWrites = true;
    this.timer ??= setInterval(() => this.tick(), COLLECT_MS);
    hooks.onWritten(written);
  }

  /**
   * Ends the loan, and collects all WAL that was acknowledged under it. Returns the result of Loan.recall().
   */
  recall(): boolean {
    const isClean = this.loan.recall();
    this.stopTimer();
    const written = this.loan.take();
    if (written) this.hooks.onWritten(written);
    return isClean;
  }

  /**
   * The timer runs while WAL keeps arriving. After a tick without any, the log thread's next write wakes the
   * main thread.
   */
  private tick(): void {
    if (!this.hadWrites) this.stopTimer();
    this.hadWrites = false;
    this.hooks.onTick();
  }

  private stopTimer(): void {
    if (this.timer) clearInterval(this.timer);
    this.timer = null;
  }
}
