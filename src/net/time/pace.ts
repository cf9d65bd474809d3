/**
 * The pace of a daemon's periodic work. Each check has two intervals: a short one while something happens, and a long
 * one at rest. Every sign of a change stirs the pace, and the checks that are overdue by their short interval run at once.
 */
import { HOST_CLOCK, repeat, type Cancel, type Clock } from './clock.js';

/** Time from the last stir to the rest. */
export const AWAKE_MS = 5000;

export class Pace {
  private awakeUntilMs = Infinity;
  /** Each is called once, when the rest ends. */
  private readonly sleepers = new Set<() => void>();

  constructor(readonly clock: Clock = HOST_CLOCK) {}

  /** A pace stays awake until this is called: its owner must first see to it that changes stir it. */
  allowIdleMode(): void {
    this.awakeUntilMs = this.clock.now() + AWAKE_MS;
  }

  get isIdleMode(): boolean {
    return this.clock.now() >= this.awakeUntilMs;
  }

  /** Ends the rest, for `forMs` at least. Cheap enough for each commit. */
  markActive(forMs = AWAKE_MS): void {
    this.awakeUntilMs = Math.max(this.awakeUntilMs, this.clock.now() + forMs);
    if (this.sleepers.size === 0) return;
    const woken = [...this.sleepers];
    this.sleepers.clear();
    for (const wake of woken) wake();
  }

  /** Stirs after `ms`, unless it is cancelled: for an answer that is due. */
  markActiveAfter(ms: number): Cancel {
    return this.clock.after(ms, () => this.markActive());
  }

  /** Resolves as soon as the pace is awake. */
  async awake(): Promise<void> {
    if (this.isIdleMode) await new Promise<void>((resolve) => this.sleepers.add(resolve));
  }

  /** Calls `work` once: after `ms`, or at rest at the next tick of `restMs`. */
  after(ms: number, restMs: number, work: () => void): Cancel {
    const { clock } = this;
    if (!this.isIdleMode) return clock.after(ms, work);
    const dueMs = clock.now() + ms;
    const wake = (): void => {
      cancel();
      cancel = clock.after(Math.max(0, dueMs - clock.now()), work);
    };
    let cancel = clock.atTick(restMs, () => {
      this.sleepers.delete(wake);
      work();
    });
    this.sleepers.add(wake);
    return () => {
      this.sleepers.delete(wake);
      cancel();
    };
  }

  /** Calls `work` again and again, as after() does. */
  every(ms: number, restMs: number, work: () => void): Cancel {
    return repeat((turn) => this.after(ms, restMs, turn), work);
  }

  /** Waits as after() does. False: `signal` has ended the wait. */
  pause(ms: number, restMs: number, signal: AbortSignal): Promise<boolean> {
    if (signal.aborted) return Promise.resolve(false);
    return new Promise((resolve) => {
      const end = (): void => {
        cancel();
        signal.removeEventListener('abort', end);
        resolve(!signal.aborted);
      };
      const cancel = this.after(ms, restMs, end);
      signal.addEventListener('abort', end);
    });
  }
}
