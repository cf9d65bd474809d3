/** The comparison of the hosts' clocks in `aurora status`. */
import assert from 'node:assert/strict';
import { withClock, wrongClocks } from '../../src/cluster/status/clocks.js';

const MINUTE = 60_000;

/** The lines that host a prints when the clocks of b, c, ... are ahead of its own by these minutes. */
function linesOf(...minutes: (number | null)[]): string[] {
  const members = minutes.map((ahead, i) => ({
    host: 'bcde'[i]!,
    clockAheadMs: ahead === null ? null : ahead * MINUTE,
  }));
  return wrongClocks('a', members).map(({ host, problem, hint }) => `${host}: ${problem}. ${hint}`);
}

describe('clocks of hosts', () => {
  it('count as agreeing within a minute, or when they are unknown', () => {
    assert.deepEqual([linesOf(), linesOf(1, -1), linesOf(null, 0)], [[], [], []]);
  });

  it('are wrong where they differ from the majority, on this host too', () => {
    assert.deepEqual(linesOf(0, 5), [
      "c: its clock is 5 min ahead of the other hosts'. Set the clock on c: timedatectl set-ntp true",
    ]);
    assert.deepEqual(linesOf(5, 5), [
      "a: its clock is 5 min behind the other hosts'. Set the clock on a: timedatectl set-ntp true",
    ]);
  });

  it('are both in doubt without a majority', () => {
    assert.deepEqual(linesOf(-5, null), [
      "b: its clock is 5 min behind this host's. Set the clock on both: timedatectl set-ntp true",
    ]);
  });

  it("are read from a daemon's status", async () => {
    const ahead = async (clockMs: number): Promise<number | null> =>
      (await withClock(() => Promise.resolve({ clockMs }))).clockAheadMs;
    assert.ok((await ahead(Date.now() + 60 * MINUTE))! > 30 * MINUTE);
    assert.ok((await ahead(Date.now() - 60 * MINUTE))! <= -60 * MINUTE);
    assert.equal((await withClock(() => Promise.resolve({ clockMs: Date.now() }))).clockAheadMs, 0);
  });
});
