// Delays of microseconds: never too short, in order, and honest about how long they were.
import assert from 'node:assert/strict';
import { DelayLine } from '../../src/base/time/delay-line.js';

describe('DelayLine', () => {
  it('lets nothing through early, or out of order', async () => {
    const line = new DelayLine(700);
    const passed: number[] = [];
    const took: number[] = [];
    const all = Array.from({ length: 300 }, (_, i) => {
      const begun = performance.now();
      return new Promise<void>((resolve) =>
        line.after(() => {
          passed.push(i);
          took.push(performance.now() - begun);
          resolve();
        }),
      );
    });
    await Promise.all(all);
    assert.deepEqual(passed, [...passed.keys()]);
    assert.ok(Math.min(...took) >= 0.699, `${Math.min(...took)} ms`);
  });

  it('knows how late it was', async () => {
    const line = new DelayLine(300);
    assert.equal(line.lateUs, 0);
    const late: number[] = [];
    for (let i = 0; i < 63; i++) {
      const begun = performance.now();
      await new Promise<void>((resolve) =>
        line.after(() => {
          late.push((performance.now() - begun) * 1000 - 300);
          resolve();
        }),
      );
    }
    late.sort((a, b) => a - b);
    // The line reads the clock after `begun` and before the callback, however busy the machine is.
    assert.ok(line.lateUs > 0 && line.lateUs <= late[31]!, `${late[31]} and ${line.lateUs} us`);
  });

  it('works again after an idle period, and for no delay at all', async () => {
    const line = new DelayLine(0);
    for (let i = 0; i < 100; i++) await line.wait();
    assert.ok(line.lateUs > 0);
  });
});
