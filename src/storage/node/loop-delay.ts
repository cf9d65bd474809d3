/** The delay of the node's event loop: how long a request may have had to wait for its turn. */
import type { Cancel } from '../../base/time/clock.js';
import type { Pace } from '../../base/time/pace.js';

/** A delay is measured as the lateness of a timer, so up to one interval of it is missed. */
const EVERY_MS = 20;
/** Node's own monitor would wake an idle process all the time. */
const IDLE_MODE_MS = 1000;
const MINUTE_MS = 60_000;

export class LoopDelay {
  /** The longest since start(). */
  longestMs = 0;
  private thisMinuteMs = 0;
  private lastMinuteMs = 0;
  private minute = 0;
  private cancel: Cancel | undefined;

  constructor(private readonly pace: Pace) {}

  /** The longest of this minute and the one before, so that a scrape each minute misses none. */
  get recentMs(): number {
    return Math.max(this.thisMinuteMs, this.lastMinuteMs);
  }

  start(): void {
    const { pace } = this;
    const dueMs = pace.clock.now() + (pace.isIdleMode ? IDLE_MODE_MS : EVERY_MS);
    this.cancel = pace.after(EVERY_MS, IDLE_MODE_MS, () => {
      this.record(pace.clock.now(), dueMs);
      this.start();
    });
  }

  stop(): void {
    this.cancel?.();
  }

  private record(nowMs: number, dueMs: number): void {
    const minute = Math.floor(nowMs / MINUTE_MS);
    if (minute !== this.minute)
      [this.minute, this.lastMinuteMs, this.thisMinuteMs] = [minute, this.thisMinuteMs, 0];
    this.thisMinuteMs = Math.max(this.thisMinuteMs, nowMs - dueMs);
    this.longestMs = Math.max(this.longestMs, this.thisMinuteMs);
  }
}
