/** The event loop's delay is the lateness of a timer: the longest ever, and that of the last minutes. */
import assert from 'node:assert/strict';
import type { Clock } from '../../src/base/time/clock.js';
import { Pace } from '../../src/base/time/pace.js';
import { LoopDelay } from '../../src/storage/node/loop-delay.js';

describe("the delay of a storage node's event loop", () => {
  it('counts late timers, both when active and in idle mode, and forgets them after two minutes', () => {
    let nowMs = 0;
    let next = { dueMs: 0, work: (): void => undefined };
    const at = (dueMs: number, work: () => void): (() => void) => {
      next = { dueMs, work };
      return () => undefined;
    };
    const clock: Clock = {
      now: () => nowMs,
      after: (ms, work) => at(nowMs + ms, work),
      atTick: (ms, work) => at((Math.floor(nowMs / ms) + 1) * ms, work),
    };
    const fire = (lateMs: number): void => {
      nowMs = next.dueMs + lateMs;
      next.work();
    };
    const pace = new Pace(clock);
    const delay = new LoopDelay(pace);
    pace.allowIdleMode();
    delay.start();
    for (const lateMs of [0, 3000, 5]) fire(lateMs);
    assert.deepEqual([delay.recentMs, delay.longestMs], [3000, 3000]);
    while (nowMs < 119_000) fire(0);
    assert.ok(pace.isIdleMode);
    assert.equal(delay.recentMs, 3000);
    fire(0);
    assert.deepEqual([delay.recentMs, delay.longestMs], [0, 3000]);
    fire(4000);
    assert.deepEqual([delay.recentMs, delay.longestMs], [4000, 4000]);
  });
});
