/**
 * The pace of a daemon's periodic work. Each check has two intervals: a short one while the daemon is active,
 * and a long one in idle mode. Any sign of change marks the pace active, and the checks that are overdue by
 * their short interval then run at once.
 */
import { HOST_CLOCK, repeat, type Cancel, type Clock } from './clock.js';

/** Time from the last activity to idle mode. */
export const AWAKE_MS = 5000;

export class Pace {
  private awakeUntilMs = Infinity;
  /** Each is called once, when idle mode ends. */
  private readonly sleepers = new Set<() => void>();

  constructor(readonly clock: Clock = HOST_CLOCK) {}

  /**
   * A pace stays active until this is called. Its owner must first make sure that every change calls
   * markActive().
   */
  allowIdleMode(): void {
    this.awakeUntilMs = this.clock.now() + AWAKE_MS;
  }

  get isIdleMode(): boolean {
    return this.clock.now() >= this.awakeUntilMs;
  }

  /** Leaves idle mode for at least `forMs`. Cheap enough to call for each commit. */
  markActive(forMs = AWAKE_MS): void {
    this.awakeUntilMs = Math.max(this.awakeUntilMs, this.clock.now() + forMs);
    if (this.sleepers.size === 0) return;
    const woken = [...this.sleepers];
    this.sleepers.clear();
    for (const wake of woken) wake();
  }

  /** Marks the pace active after `ms` unless cancelled. Used while an answer is due. */
  markActiveAfter(ms: number): Cancel {
    return this.clock.after(ms, () => this.markActive());
  }

  /** Resolves as soon as the pace is active. */
  async awake(): Promise<void> {
    if (this.isIdleMode) await new Promise<void>((resolve) => this.sleepers.add(resolve));
  }

  /** Calls `work` once: after `ms`, or in idle mode at the next tick of `idleMs`. */
  after(ms: number, idleMs: number, work: () => void): Cancel {
    const { clock } = this;
    if (!this.isIdleMode) return clock.after(ms, work);
    const dueMs = clock.now() + ms;
    const wake = (): void => {
      cancel();
      cancel = clock.after(Math.max(0, dueMs - clock.now()), work);
    };
    let cancel = clock.atTick(idleMs, () => {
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
  every(ms: number, idleMs: number, work: () => void): Cancel {
    return repeat((turn) => this.after(ms, idleMs, turn), work);
  }

  /** Waits as after() does. Returns false if `signal` ended the wait. */
  pause(ms: number, idleMs: number, signal: AbortSignal): Promise<boolean> {
    if (signal.aborted) return Promise.resolve(false);
    return new Promise((resolve) => {
      const end = (): void => {
        cancel();
        signal.removeEventListener('abort', end);
        resolve(!signal.aborted);
      };
      const cancel = this.after(ms, idleMs, end);
      signal.addEventListener('abort', end);
    });
  }
}
