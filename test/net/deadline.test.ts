/** Deadlines share one timer, and each still fires once, not early, and not after it was cleared. */
import assert from 'node:assert/strict';
import { Deadline } from '../../src/base/time/deadline.js';

describe('Deadline', () => {
  it('fires unless it is cleared or set again', async () => {
    const begunMs = performance.now();
    const fired: [string, number][] = [];
    const named = (name: string, ms: number, then?: () => void): Deadline => {
      const deadline = new Deadline(() => {
        fired.push([name, performance.now() - begunMs]);
        then?.();
      });
      deadline.set(ms);
      return deadline;
    };
    const distant = named('distant', 3_600_000);
    await new Promise<void>((resolve) => {
      const cleared = named('cleared', 1);
      const postponed = named('postponed', 2, resolve);
      cleared.clear();
      cleared.clear();
      postponed.set(3_600_000);
      const sameMoment = named('cleared by the first', 3_600_000);
      named('first', 10, () => {
        sameMoment.clear();
        postponed.set(20);
      });
      sameMoment.set(10);
    });
    distant.clear();
    assert.deepEqual(
      fired.map(([name]) => name),
      ['first', 'postponed'],
    );
    assert.ok(fired[0]![1] >= 10 && fired[1]![1] >= 30, JSON.stringify(fired));
  });
});
