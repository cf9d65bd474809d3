/**
 * The bulk load limit: whatever the speed of the nodes that a load outruns, little WAL is in flight to the
 * write quorum and pages lag by the target amount. A load that is not ahead of storage is not slowed.
 */
import assert from 'node:assert/strict';
import { BulkLoadLimit } from '../../src/compute/shipping/back-pressure.js';

const MIB = 1024 * 1024;
const WANTED = 64 * MIB;

interface Load {
  /** MiB per second that the load could write, that the quorum accepts, and that nodes turn into pages. */
  writes: number;
  takes: number | ((second: number) => number);
  applies: number;
  seconds: number;
  /** The least delay of the quorum's acknowledgement. */
  awayMs?: number | ((second: number) => number);
  /** The interval at which the limit is updated, and the load learns of the quorum's progress. */
  everyMs?: number;
  isReadOnly?: (second: number) => boolean;
}

interface Played {
  /** Lags in MiB at the end of each second. */
  undurable: number[];
  lags: number[];
  /** For each second, the longest that WAL had waited which became durable in it: a commit's wait. */
  waitsMs: number[];
  written: number;
  limit: BulkLoadLimit;
  /** Lets the quorum accept the remaining WAL in `lastMs`, and returns the window a minute later. */
  windowAtRest(lastMs: number): number;
}

/** Plays a load that keeps to its rate and its window, in steps of a millisecond. */
function play({ writes, takes, applies, seconds, awayMs = 0, everyMs = 1, isReadOnly }: Load): Played {
  let [rate, window] = [Infinity, Infinity];
  const limit = new BulkLoadLimit(
    { lagBytes: WANTED, bytesPerSecondMin: MIB / 4 },
    { setBulkLoadRate: (told) => (rate = told), setBulkLoadWindow: (told) => (window = told) },
  );
  let [written, taken, durable, known, applied, oldestMs] = [0, 0, 0, 0, 0, 0];
  const windowAtRest = (lastMs: number): number => {
    for (const afterMs of [lastMs, 60_000])
      limit.update(null, { applied: written, lag: 0 }, seconds * 1000 + afterMs);
    return window;
  };
  const played: Played = { undurable: [], lags: [], waitsMs: [], written: 0, limit, windowAtRest };
  const [writtenAt, takenAt]: [number[], number[]] = [[], []];
  for (let ms = 0; ms < seconds * 1000; ms++) {
    const second = Math.floor(ms / 1000);
    const now = (value: number | ((second: number) => number)): number =>
      typeof value === 'number' ? value : value(second);
    written += Math.floor(
      Math.max(0, Math.min(Math.min(writes * MIB, rate) / 1000, known + window - written)),
    );
    taken = Math.min(written, taken + Math.ceil((now(takes) * MIB) / 1000));
    writtenAt.push(written);
    takenAt.push(taken);
    durable = Math.max(durable, takenAt[ms - now(awayMs)] ?? 0);
    applied = Math.min(durable, applied + (applies * MIB) / 1000);
    played.waitsMs[second] = Math.max(played.waitsMs[second] ?? 0, ms - oldestMs);
    while (oldestMs <= ms && writtenAt[oldestMs]! <= durable) oldestMs++;
    if (ms % everyMs === 0) {
      if (isReadOnly) limit.isReadOnly = () => isReadOnly(second);
      known = durable;
      limit.update({ applied, lag: durable - applied }, { applied: durable, lag: written - durable }, ms);
    }
    if (ms % 1000 === 999) {
      played.undurable.push((written - durable) / MIB);
      played.lags.push((durable - applied) / MIB);
    }
  }
  return { ...played, written: written / MIB };
}

describe('the bulk load limit', () => {
  for (const [takes, applies] of [
    [100, 20],
    [40, 30],
    [30, 60],
  ] as const)
    it(`lets a load run at the rate of nodes that accept ${takes} MiB/s and apply ${applies}`, () => {
      const { undurable, lags, written } = play({ writes: 300, takes, applies, seconds: 60 });
      const able = Math.min(takes, applies);
      assert.ok(Math.max(...undurable.slice(12)) < 1, `on the way: ${undurable.join(' ')}`);
      assert.ok(Math.max(...lags) < 100, `pages: ${lags.join(' ')}`);
      assert.ok(written > 0.85 * able * 60, `only ${written} MiB were written`);
    });

  it('allows more WAL in flight to a quorum that is far away or would be idle', () => {
    const { undurable, written } = play({ writes: 300, takes: 60, applies: 90, seconds: 60, awayMs: 8 });
    assert.ok(written > 0.85 * 60 * 60, `only ${written} MiB were written`);
    assert.ok(Math.max(...undurable.slice(5)) < 2.5, `on the way: ${undurable.join(' ')}`);
  });

  for (const everyMs of [1, 20])
    for (const [takes, awayMs, waitMs] of [
      [100, 0, 80],
      [0.5, 0, 800],
      [5, 2, 150],
      [50, 40, 200],
      [5, 300, 800],
    ] as const)
      it(`keeps a quorum of ${takes} MiB/s at ${awayMs} ms busy, and commits within ${waitMs} ms, when updated every ${everyMs} ms`, () => {
        const { waitsMs, written } = play({ writes: 300, takes, applies: 500, seconds: 60, awayMs, everyMs });
        assert.ok(Math.max(...waitsMs) <= waitMs, `waits: ${waitsMs.join(' ')}`);
        assert.ok(written > 0.85 * takes * 60, `only ${written} MiB were written`);
      });

  it('allows a longer queue only while applications cannot write', () => {
    const isReadOnly = (second: number): boolean => second < 10;
    const { waitsMs } = play({ writes: 300, takes: 50, applies: 500, seconds: 20, isReadOnly });
    for (const waitMs of waitsMs.slice(2, 10)) assert.ok(waitMs > 70 && waitMs < 130, waitsMs.join(' '));
    assert.ok(Math.max(...waitsMs.slice(11)) < 20, waitsMs.join(' '));
  });

  it('follows a network that becomes narrow, and wide again', () => {
    const takes = (second: number): number => (second >= 5 && second < 25 ? 0.5 : 100);
    const { waitsMs, written } = play({ writes: 300, takes, applies: 500, seconds: 35 });
    assert.ok(Math.max(...waitsMs.slice(9)) < 1000, `waits: ${waitsMs.join(' ')}`);
    assert.ok(written > 0.9 * 100 * 15, `only ${written} MiB were written`);
  });

  it('follows disks whose syncs become slow, and quick again', () => {
    const awayMs = (second: number): number => (second >= 5 && second < 35 ? 50 : 0);
    const { waitsMs, written } = play({ writes: 300, takes: 40, applies: 500, seconds: 40, awayMs });
    assert.ok(Math.max(...waitsMs) < 200 && waitsMs.at(-1)! < 20, `waits: ${waitsMs.join(' ')}`);
    assert.ok(written > 0.85 * 40 * 40, `only ${written} MiB were written`);
  });

  it('leaves a narrow window behind only for a slow quorum, whenever the load ends', () => {
    for (let ms = 2000; ms < 2100; ms += 1) {
      const load = { writes: 300, applies: 500, seconds: ms / 1000, awayMs: 2 };
      assert.equal(play({ ...load, takes: 30 }).windowAtRest(5), 256 * 1024, `after ${ms} ms`);
    }
    const slow = play({ writes: 300, takes: 0.5, applies: 500, seconds: 30 }).windowAtRest(250);
    assert.ok(slow < 200 * 1024, `${slow} bytes`);
  });

  it('keeps the window of a load that is slower than the quorum, and flushes it in quarters', () => {
    let [window, durable] = [0, 0];
    const limit = new BulkLoadLimit(
      { lagBytes: WANTED, bytesPerSecondMin: MIB / 4 },
      { setBulkLoadRate: () => undefined, setBulkLoadWindow: (told) => (window = told) },
    );
    for (let ms = 0; ms < 20_000; ms += 20) {
      const step = Math.max(32 * 1024, window / 4);
      limit.update(null, { applied: durable, lag: step }, ms);
      limit.update(null, { applied: (durable += step), lag: 0 }, ms + 1);
      // Below this, each session sets a timer at every wait.
      assert.ok(window >= 256 * 1024, `${window} bytes after ${ms} ms`);
    }
  });

  it('does not slow a load that writes less than nodes can accept', () => {
    const { written, limit } = play({ writes: 20, takes: 100, applies: 30, seconds: 10 });
    assert.ok(Math.abs(written - 200) < 0.01);
    assert.equal(limit.isActive(10_000), false);
    assert.equal(limit.slowedMs, 0);
  });

  it('is active while pages lag, and counts that time', () => {
    const { limit } = play({ writes: 300, takes: 100, applies: 10, seconds: 30 });
    assert.ok(limit.isActive(30_000) && limit.slowedMs > 20_000, `${limit.slowedMs} ms`);
    assert.ok(limit.rate < 20 * MIB, `${limit.rate}`);
    assert.equal(limit.isActive(40_000), false, 'it was not updated since');
  });
});
