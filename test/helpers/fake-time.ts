/** Limits on time that do not depend on how busy the machine is. */
import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { Deadline } from '../../src/base/time/deadline.js';

/**
 * Runs `work` on a fake clock, and fails unless it ends within `limitMs` of that. The event loop does not turn meanwhile,
 * so nothing else in the process meets the fake timers, and `work` can do no I/O. It must not use HOST_CLOCK, whose one
 * timer would be lost.
 */
export async function withinFakeMs<T>(limitMs: number, work: () => Promise<T>): Promise<T> {
  const originMs = Math.ceil(performance.now());
  let passedMs = 0;
  mock.timers.enable({ apis: ['setTimeout', 'setImmediate'] });
  const mocks = [mock.method(performance, 'now', () => originMs + passedMs), ...mockDeadlines()];
  try {
    let isOver = false;
    const result = work().finally(() => (isOver = true));
    result.catch(() => undefined); // it is awaited below
    for (;;) {
      await new Promise((resolve) => process.nextTick(resolve));
      if (isOver) return await result;
      assert.ok(++passedMs < limitMs, `not within ${limitMs} ms of the fake clock`);
      mock.timers.tick(1);
    }
  } finally {
    mock.timers.reset();
    for (const one of mocks) one.mock.restore();
  }
}

/** Gives each deadline a timer of its own, because the one that they share may be a real one already. */
function mockDeadlines(): { mock: { restore(): void } }[] {
  const timers = new Map<Deadline, NodeJS.Timeout>();
  return [
    mock.method(Deadline.prototype, 'clear', function (this: Deadline) {
      clearTimeout(timers.get(this));
      timers.delete(this);
    }),
    mock.method(Deadline.prototype, 'set', function (this: Deadline, ms: number) {
      this.clear();
      const fire = (): void => (timers.delete(this), this['onDue']());
      timers.set(this, setTimeout(fire, ms));
    }),
  ];
}
