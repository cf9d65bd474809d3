/** The choice of the node that writes the backups, and when it may record a gap. */
import assert from 'node:assert/strict';
import { lsn } from '../../src/engine/lsn.js';
import {
  mayRecordGap,
  queuePosition,
  type Candidate,
} from '../../src/storage/volume/archive/writer-queue.js';

const SEGMENT = 1000;
const NEEDED = lsn(3 * SEGMENT);
const LONG_MS = 30_000;

function node(id: string, logStart: number): Candidate {
  const membership = { configuration: null, settled: 0 };
  const wal = { logStart: lsn(logStart), scl: lsn(3900), lacksLog: logStart > NEEDED || undefined };
  return { id, status: { voter: true, ...wal, backup: null, membership } };
}
const whole = (id: string): Candidate => node(id, NEEDED);
const damaged = (id: string): Candidate => node(id, NEEDED + 500);

describe('the writer of the backups', () => {
  it("is not a node that lacks part of its last segment, even before the archive's end is known", () => {
    for (const needed of [NEEDED, null]) {
      assert.equal(queuePosition(damaged('1'), [whole('2'), whole('3')], needed), 2);
      assert.equal(queuePosition(whole('2'), [damaged('1'), whole('3')], needed), 0);
    }
  });

  const mayAtOnceAndLater = (connected: Candidate[], peerIds = ['2', '3']): boolean[] =>
    [0, LONG_MS].map((stillMs) => mayRecordGap(damaged('1'), connected, peerIds, NEEDED, stillMs));

  it('records a gap at once if no node has the WAL', () => {
    assert.deepEqual(mayAtOnceAndLater([damaged('2'), damaged('3')]), [true, true]);
    assert.deepEqual(mayAtOnceAndLater([], []), [true, true]);
  });

  it('records no gap while a connected node has the WAL', () => {
    assert.deepEqual(mayAtOnceAndLater([damaged('2'), whole('3')]), [false, false]);
  });

  it('waits a while for a node that has not answered', () => {
    assert.deepEqual(mayAtOnceAndLater([damaged('2')]), [false, true]);
  });

  it('records no gap without a majority of the voters', () => {
    assert.deepEqual(mayAtOnceAndLater([]), [false, false]);
  });
});
