/** The follower's decisions that need no server: the age of its data, and the fork of two histories. */
import assert from 'node:assert/strict';
import { DataAge } from '../../src/compute/follow/data-age.js';
import { forkBetween, timelineAt, type Timeline } from '../../src/engine/copies/timeline.js';
import { lsn } from '../../src/engine/lsn.js';

/** `ends`: pairs of a timeline and the LSN at which it was left. */
const timeline = (id: number, ...ends: [number, number][]): Timeline => ({
  id,
  ancestors: ends.map(([former, end]) => ({ timeline: former, end: lsn(end), reason: '' })),
});

describe("the age of a follower's data", () => {
  it('is 0 beside an idle source, and grows once that is silent or gone', () => {
    const age = new DataAge(1000);
    assert.equal(age.ms(50_000), 49_000);
    age.complete(lsn(80), 50_000);
    age.committed(lsn(80));
    assert.equal(age.ms(51_000), 0);
    assert.equal(age.ms(60_000), 10_000);
    age.disconnected();
    assert.equal(age.ms(51_000), 1000);
  });

  it('counts only what a write quorum has, from the time of its last commit', () => {
    const age = new DataAge(1000);
    age.received(lsn(80), 20_000, 50_000);
    age.received(lsn(160), 30_000, 50_000);
    assert.equal(age.ms(50_000), 49_000);
    age.committed(lsn(100));
    assert.equal(age.ms(50_000), 30_000);
  });
});

describe('the fork of two histories', () => {
  it('is where the first of them has left their last common timeline', () => {
    assert.equal(forkBetween(timeline(2, [1, 80]), timeline(2, [1, 80])), null);
    assert.equal(forkBetween(timeline(1), timeline(3, [1, 80], [2, 160])), 80);
    assert.equal(forkBetween(timeline(2, [1, 80]), timeline(3, [1, 80], [2, 160])), 160);
    assert.equal(forkBetween(timeline(2, [1, 240]), timeline(2, [1, 80])), 80);
    assert.equal(forkBetween(timeline(2), timeline(3, [1, 80], [2, 160])), 160, 'without a history file');
  });

  it('belongs to the new timeline', () => {
    assert.deepEqual(
      [72, 80].map((at) => timelineAt(timeline(2, [1, 80]), lsn(at))),
      [1, 2],
    );
  });
});
