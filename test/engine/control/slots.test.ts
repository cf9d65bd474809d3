/** The WAL that the volume's file of slots makes storage nodes keep for wal_keep_size. */
import assert from 'node:assert/strict';
import { decodeKept, encodeSlots, heldBySlots, keptForSize } from '../../../src/engine/control/slots.js';
import { lsn } from '../../../src/engine/lsn.js';

const MIB = 1024 ** 2;

describe('WAL kept for wal_keep_size', () => {
  const held = (end: number, keepBytes: number, logStart: number): number | null =>
    heldBySlots(encodeSlots('v', [], MIB, keptForSize(lsn(end), keepBytes, MIB)), 'v', lsn(logStart));

  it('begins with the segment that far back, or with the first one', () => {
    assert.equal(held(100.5 * MIB, 10 * MIB, 0), 90 * MIB);
    assert.equal(held(5.5 * MIB, 10 * MIB, 0), MIB);
    assert.equal(held(100.5 * MIB, 0, 0), null);
  });

  it('is all that a node has, if that is less', () => {
    assert.equal(held(100.5 * MIB, 10 * MIB, 97 * MIB), 97 * MIB);
  });

  it('needs a record of bounded length for any size', () => {
    const [end, keepBytes] = [2 ** 50 + 12345, 2 ** 40];
    const points = keptForSize(lsn(end), keepBytes, MIB);
    assert.ok(points.length <= 258, `${points.length} points`);
    assert.ok(points[0]! <= end - keepBytes && points[0]! > end - 1.01 * keepBytes);
  });

  it('does not apply to a branch', () => {
    const file = encodeSlots('main', [], MIB, [MIB]);
    assert.deepEqual([decodeKept(file, 'main'), decodeKept(file, 'branch')], [[MIB], []]);
  });
});
