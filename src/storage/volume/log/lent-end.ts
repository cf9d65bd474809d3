/** The end of a volume's log while the log thread has it (engine/log/loan.ts), and the moments at which its news are taken. */
import type { Loan, LoanTerms, Written } from '../../../engine/log/loan.js';
import type { Lsn } from '../../../engine/lsn.js';
import type { Standing } from '../../../net/append-channel.js';

/** A lane on the log thread. */
export interface Borrower {
  readonly ring: SharedArrayBuffer;
  lend(terms: LoanTerms, standing: Standing): void;
}

export interface LentEndHooks {
  onWritten(written: Written): void;
  /** It is time to call collect(). */
  onTick(): void;
  /** Whether a reader waits for more log. */
  isAwaited(): boolean;
  appliedLsn(): Lsn;
}

/** The main thread takes new log this often under a load. Requests, and readers that wait, do not wait for that. */
const COLLECT_MS = 25;

export class LentEnd {
  private timer: NodeJS.Timeout | null = null;
  private hadNews = false;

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

  /** Takes the log that the thread has made durable. */
  collect(): void {
    const { loan, hooks } = this;
    loan.setApplied(hooks.appliedLsn());
    if (!this.timer || hooks.isAwaited()) loan.wantWake();
    const written = loan.take();
    if (!written) return;
    this.hadNews = true;
    this.timer ??= setInterval(() => this.tick(), COLLECT_MS);
    hooks.onWritten(written);
  }

  /** Ends the loan, and takes all log that was acknowledged under it. False: as Loan.recall(). */
  recall(): boolean {
    const isClean = this.loan.recall();
    this.rest();
    const written = this.loan.take();
    if (written) this.hooks.onWritten(written);
    return isClean;
  }

  /** Goes on while log comes. After a tick without any, the thread's next write wakes this one. */
  private tick(): void {
    if (!this.hadNews) this.rest();
    this.hadNews = false;
    this.hooks.onTick();
  }

  private rest(): void {
    if (this.timer) clearInterval(this.timer);
    this.timer = null;
  }
}
