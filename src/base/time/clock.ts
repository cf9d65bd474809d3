/**
 * The clock of periodic work. A wake-up of an idle process costs more than most checks do, because it finds
 * the processor's caches cold. So ticks fall on multiples of their interval, and all that are due share one
 * timer.
 */
import { timerMs } from '../timers.js';

/** Cancels a timer or a listener. Idempotent. */
export type Cancel = () => void;

/** Its timers keep no process alive. */
export interface Clock {
  /** Monotonic milliseconds. */
  now(): number;
  after(ms: number, work: () => void): Cancel;
  /** Calls `work` once, at the next multiple of `ms`. */
  atTick(ms: number, work: () => void): Cancel;
}

interface Tick {
  readonly dueMs: number;
  work(): void;
}

/** Timers of Node.js count whole milliseconds, and may fire this much early. */
const EARLY_MS = 2;
/** Aligns the time with the host's, so that its daemons tick together and find each other awake. */
const ORIGIN_MS = Number(process.hrtime.bigint()) / 1e6 - performance.now();

class HostClock implements Clock {
  private readonly ticks = new Set<Tick>();
  private timer: NodeJS.Timeout | undefined;
  /** The time that `timer` is set for. */
  private dueMs = Infinity;

  now(): number {
    return ORIGIN_MS + performance.now();
  }

  after(ms: number, work: () => void): Cancel {
    const timer = setTimeout(work, timerMs(ms)).unref();
    return () => clearTimeout(timer);
  }

  atTick(ms: number, work: () => void): Cancel {
    const tick = { dueMs: (Math.floor((this.now() + EARLY_MS) / ms) + 1) * ms, work };
    this.ticks.add(tick);
    if (tick.dueMs < this.dueMs) this.setTimer(tick.dueMs);
    return () => void this.ticks.delete(tick);
  }

  private setTimer(dueMs: number): void {
    clearTimeout(this.timer);
    this.dueMs = dueMs;
    if (dueMs === Infinity) return;
    this.timer = setTimeout(this.fire, timerMs(Math.max(1, Math.ceil(dueMs - this.now())))).unref();
  }

  private readonly fire = (): void => {
    const untilMs = this.now() + EARLY_MS;
    this.dueMs = -Infinity; // the timer is set once, afterwards
    try {
      for (const tick of this.ticks) {
        if (tick.dueMs > untilMs) continue;
        this.ticks.delete(tick);
        tick.work();
      }
    } finally {
      let nextMs = Infinity;
      for (const { dueMs } of this.ticks) nextMs = Math.min(nextMs, dueMs);
      this.setTimer(nextMs);
    }
  };
}

export const HOST_CLOCK: Clock = new HostClock();

/** Calls `work` again and again; `once` sets the timer for each call. */
export function repeat(once: (turn: () => void) => Cancel, work: () => void): Cancel {
  const turn = (): void => {
    cancel = once(turn);
    work();
  };
  let cancel = once(turn);
  return () => cancel();
}

/** Calls `work` at each multiple of `ms`. */
export function everyTick(ms: number, work: () => void): Cancel {
  return repeat((turn) => HOST_CLOCK.atTick(ms, turn), work);
}
