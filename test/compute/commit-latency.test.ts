/** Commit latency is counted for each commit record, from the time in it until a write quorum holds it. */
import assert from 'node:assert/strict';
import { COMMIT_BUCKETS_SECONDS, CommitLatency } from '../../src/compute/shipping/commit-latency.js';
import { lsn } from '../../src/engine/lsn.js';
import { RecordBoundaryScanner } from '../../src/engine/wal/boundary.js';
import { Rmgr } from '../../src/engine/wal/types.js';
import { buildLog, SEGMENT } from '../engine/wal/log-builder.js';

const NOW_MS = Date.parse('2026-03-01T10:00:00Z');

function xactData(atMs: number, length = 8): Buffer {
  const data = Buffer.alloc(length);
  data.writeBigInt64LE(BigInt(atMs - Date.parse('2000-01-01T00:00:00Z')) * 1000n);
  return data;
}

describe('commit latency', () => {
  it('reads the time of each commit record, wherever pages and chunks split it', () => {
    const xact = { rmid: Rmgr.Transaction };
    for (let before = 8; before <= 200; before += 8) {
      const start = lsn(SEGMENT + 8192 - before);
      const { bytes, records } = buildLog(start, [
        { ...xact, info: 0x00, mainData: xactData(NOW_MS) },
        { ...xact, info: 0x20, mainData: xactData(NOW_MS + 1) }, // an abort
        { ...xact, info: 0x80, mainData: xactData(NOW_MS + 2, 400), origin: 1 },
        { info: 0x00, mainData: xactData(NOW_MS + 3) }, // of another resource manager
        { ...xact, info: 0xb0, mainData: xactData(NOW_MS + 4, 16) }, // COMMIT PREPARED
      ]);
      for (const size of [1, 7, bytes.length]) {
        const seen: number[][] = [];
        const scanner = new RecordBoundaryScanner(start, SEGMENT, (end, atMs) => seen.push([end, atMs]));
        for (let at = 0; at < bytes.length; at += size)
          scanner.push(lsn(start + at), bytes.subarray(at, at + size));
        assert.deepEqual(
          seen,
          [0, 2, 4].map((i) => [records[i]!.endLsn, NOW_MS + i]),
        );
        assert.equal(scanner.recordEnd, records[4]!.endLsn);
      }
    }
  });

  it('counts a commit once, when it is durable, and is never negative', () => {
    let nowMs = NOW_MS;
    const latency = new CommitLatency(() => nowMs);
    const filled = (): number[] =>
      latency.counts.flatMap((count, i) => Array<number>(count).fill(COMMIT_BUCKETS_SECONDS[i]!));
    for (const [end, atMs] of [
      [100, -4],
      [200, 0],
      [300, 0],
      [400, 99_000],
    ] as const)
      latency.received(lsn(end), NOW_MS + atMs);
    latency.durable(lsn(199));
    assert.deepEqual(filled(), [0.005]);
    nowMs += 2000;
    latency.durable(lsn(300));
    latency.durable(lsn(300));
    latency.durable(lsn(400));
    assert.deepEqual(filled(), [0.0005, 0.005, 2.5, 2.5]);
    assert.equal(latency.sumSeconds.toFixed(3), '4.004');
  });
});
