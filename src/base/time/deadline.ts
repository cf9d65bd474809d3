/**
 * Timeouts that are nearly always cleared long before they are due, such as those of requests. Creating and
 * clearing a Node.js timer for each is a notable part of a page read's cost. So all deadlines share one timer,
 * which is left running when they are cleared.
 */
import { timerMs } from '../timers.js';

/** It keeps no process alive. */
export class Deadline {
  private static readonly pending: Deadline[] = [];
  private static timer: NodeJS.Timeout | undefined;
  /** The time that `timer` is set for. */
  private static timerDueMs = Infinity;

  private dueMs = Infinity;
  /** The index in `pending`; -1: not set. */
  private index = -1;

  constructor(private readonly onDue: () => void) {}

  /** Calls `onDue` once, after `ms`. Replaces an earlier setting. */
  set(ms: number): void {
    this.dueMs = performance.now() + ms;
    if (this.index < 0) this.index = Deadline.pending.push(this) - 1;
    Deadline.wakeBy(this.dueMs);
  }

  /** Idempotent. */
  clear(): void {
    if (this.index < 0) return;
    const last = Deadline.pending.pop()!;
    if (last !== this) Deadline.pending[(last.index = this.index)] = last;
    this.index = -1;
    this.dueMs = Infinity;
  }

  private static wakeBy(dueMs: number): void {
    if (dueMs >= Deadline.timerDueMs) return;
    clearTimeout(Deadline.timer);
    Deadline.timerDueMs = dueMs;
    const ms = timerMs(Math.max(1, Math.ceil(dueMs - performance.now())));
    Deadline.timer = setTimeout(() => Deadline.fire(), ms).unref();
  }

  private static fire(): void {
    const nowMs = performance.now();
    Deadline.timerDueMs = -Infinity; // the timer is set once, afterwards
    try {
      const due = Deadline.pending.filter(({ dueMs }) => dueMs <= nowMs);
      for (const deadline of due.sort((a, b) => a.dueMs - b.dueMs)) {
        if (deadline.dueMs > nowMs) continue; // an earlier callback has cleared it or set it again
        deadline.clear();
        deadline.onDue();
      }
    } finally {
      Deadline.timerDueMs = Infinity;
      Deadline.wakeBy(Deadline.pending.reduce((first, { dueMs }) => Math.min(first, dueMs), Infinity));
    }
  }
}
