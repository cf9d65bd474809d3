/**
 * The main thread's side of a permit (engine/log/permit.ts): decides when to collect the WAL that the log thread
 * has written. See README.md in this directory.
 */
import type { Permit, PermitTerms, Written } from '../../../engine/log/permit.js';
import type { Lsn } from '../../../engine/lsn.js';
import type { Standing } from '../../../net/append-channel.js';

/** An append channel on the log thread. */
export interface Appender {
  readonly ring: SharedArrayBuffer;
  grant(terms: PermitTerms, standing: Standing): void;
}

export interface GrantedPermitHooks {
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

export class GrantedPermit {
  private timer: NodeJS.Timeout | null = null;
  private hadWrites = false;

  constructor(
    readonly appender: Appender,
    private readonly permit: Permit,
    standing: Standing,
    private readonly hooks: GrantedPermitHooks,
  ) {
    permit.wantWake();
    permit.setApplied(hooks.appliedLsn());
    appender.grant(permit.terms, standing);
  }

  /** Collects the WAL that the log thread has made durable. */
  collect(): void {
    const { permit, hooks } = this;
    permit.setApplied(hooks.appliedLsn());
    if (!this.timer || hooks.isAwaited()) permit.wantWake();
    const written = permit.take();
    if (!written) return;
    this.hadWrites = true;
    this.timer ??= setInterval(() => this.tick(), COLLECT_MS);
    hooks.onWritten(written);
  }

  /**
   * Ends the permit, and collects all WAL that was acknowledged under it. Returns the result of Permit.recall().
   */
  recall(): boolean {
    const isClean = this.permit.recall();
    this.stopTimer();
    const written = this.permit.take();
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
