/**
 * Times in the WAL of primaries whose clocks were wrong. All times are minutes, and a commit's LSN is its
 * number.
 */
import assert from 'node:assert/strict';
import { clockWarning, LogClock, newestTime, readTime } from '../../src/engine/log-clock.js';
import { lsn } from '../../src/engine/lsn.js';

const MINUTE = 60_000_000;

/**
 * Returns the number of commits that a time includes, the time of the newest, and the gist of the warning.
 */
function asOf(stamps: number[], time: number, now = 9000): [number, number, string?] {
  const clockAfter = (count: number): LogClock => {
    const clock = new LogClock(0);
    stamps.slice(0, count).forEach((stamp, i) => clock.observe(stamp * MINUTE, lsn(i)));
    return clock;
  };
  const clock = clockAfter(stamps.length);
  const { passed, stamp } = readTime(clock.steps, time * MINUTE, now * MINUTE);
  const from = clock.steps[passed - 1]?.lsn ?? 0;
  const count = [...stamps, Infinity].findIndex((one, i) => i >= from && one * MINUTE > stamp);
  const { steps, latest } = clockAfter(count);
  const newest = newestTime(steps, latest, now * MINUTE) / MINUTE;
  const warning = clockWarning(clock, time * MINUTE, now * MINUTE);
  if (warning === null) return [count, newest];
  return [count, newest, /are included|are left out|may be left out/.exec(warning)![0]];
}

describe('the clock of the WAL', () => {
  it('finds the commits after a clock that was ahead, and those of its time', () => {
    const stamps = [600, 630, 751, 755, 760, 641, 650, 752, 770];
    assert.deepEqual(asOf(stamps, 620), [1, 600]);
    assert.deepEqual(asOf(stamps, 637), [4, 755, 'may be left out']);
    assert.deepEqual(asOf(stamps, 645), [6, 641, 'are included']);
    assert.deepEqual(asOf(stamps, 756), [8, 752, 'are included']);
    assert.deepEqual(asOf(stamps, 765), [8, 752]);
  });

  it('follows a clock that is set right in two steps', () => {
    assert.deepEqual(asOf([600, 721, 662, 603, 610], 605), [4, 603, 'are included']);
  });

  it('includes no later commits of a clock that was behind, once or twice', () => {
    const stamps = [500, 505, 512, 560, 600, 630, 511, 520, 641, 645, 526, 650];
    assert.deepEqual(asOf(stamps, 615), [5, 600, 'are left out']);
    assert.deepEqual(asOf(stamps, 642), [9, 641, 'are left out']);
    assert.deepEqual(asOf(stamps, 647), [11, 645]);
  });

  it('detects a clock that was always ahead by times in the future', () => {
    assert.deepEqual(asOf([750, 760, 641, 650], 645, 655), [3, 641, 'are included']);
    assert.deepEqual(asOf([600, 750], 645, 655), [1, 600, 'may be left out']);
  });

  it('gives no warning for a step back from a time in the future', () => {
    const clock = new LogClock(750 * MINUTE);
    clock.observe(641 * MINUTE, lsn(8));
    assert.equal(clockWarning(clock, 645 * MINUTE, 650 * MINUTE, true), null);
    assert.match(clockWarning(clock, 645 * MINUTE, 800 * MINUTE, true)!, /went back from .* at 0\/8/);
  });

  it('does not mistake commits that overtake each other for a clock step', () => {
    assert.deepEqual(asOf([600, 630.02, 630], 630.01), [1, 600]);
  });
});
