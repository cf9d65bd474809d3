/** Causes a load's faults at their times, and records what its clients see of them. */
import type pg from 'pg';
import { DbError } from '../../src/base/errors.js';
import { pause } from '../../src/base/timers.js';
import type { Fault, Recovery } from '../../src/experiment/index.js';
import { Timeline } from './latencies.js';

/** All times are in milliseconds since the start of the measured time. */
export class Faults {
  /** Settles when no fault is under way or still to come. */
  ended: Promise<void> = Promise.resolve();
  private readonly begun: { atMs: number; tookMs: number; outageMs: number }[] = [];
  private readonly failures = new Timeline();
  private isUnderWay = false;
  private silentSinceMs = 0;

  constructor(private readonly planned: readonly Fault[] = []) {}

  start(now: () => number, endMs: number, stop: AbortSignal): Promise<void> {
    return (this.ended = this.runAll(now, endMs, stop));
  }

  /** Whether a fault accounts for an error in this session. Any other error is the workload's own. */
  async explains(session: pg.Client): Promise<boolean> {
    if (this.begun.length === 0) return false;
    // A client that was waiting learns only later that its connection is gone.
    return (
      this.isUnderWay ||
      session.query('').then(
        () => false,
        () => true,
      )
    );
  }

  failed(ms: number): void {
    this.failures.add(ms);
  }

  /** Call it when a transaction has succeeded, and at the end of the load. */
  endOutage(ms: number): void {
    const last = this.begun.at(-1);
    if (last) last.outageMs = Math.max(last.outageMs, ms - this.silentSinceMs);
    this.silentSinceMs = ms;
  }

  result(seconds: number, verified: number): Recovery {
    const failedPerSecond = this.failures.perSecond(seconds);
    const failed = failedPerSecond.reduce((sum, count) => sum + count, 0);
    return { failed, failedPerSecond, verified, faults: this.begun };
  }

  private async runAll(now: () => number, endMs: number, stop: AbortSignal): Promise<void> {
    for (const { second, run } of this.planned) {
      // No client would see it, so it would be reported with an outage of 0.
      if (now() >= endMs)
        throw new DbError('LAB_LOAD', `the load ended before its fault at second ${second} could begin`, {
          hint: `The fault before it returned at second ${(now() / 1000).toFixed(1)}. Give the load more "seconds".`,
        });
      if (!(await pause(Math.max(0, Math.ceil(second * 1000 - now())), stop))) return;
      const fault = { atMs: now(), tookMs: 0, outageMs: 0 };
      this.endOutage(fault.atMs);
      this.begun.push(fault);
      this.isUnderWay = true;
      await run();
      this.isUnderWay = false;
      fault.tookMs = now() - fault.atMs;
    }
  }
}
