/** Background work gives way to clients' reads, but not for good; its steps shrink on a slow disk. */
import assert from 'node:assert/strict';
import { StepSize } from '../../src/engine/pages/rocksdb/step-size.js';
import { ClientReads, Rests } from '../../src/storage/volume/giving-way.js';

describe('the rests of background work', () => {
  let nowMs: number;
  let reads: ClientReads;
  let rests: Rests;

  beforeEach(() => {
    nowMs = 0;
    reads = new ClientReads(() => nowMs);
    rests = new Rests(reads);
  });

  function readOften(): void {
    for (let i = 0; i < 8; i++) reads.note();
  }

  /** Works for 2 ms at a time, with a usual rest of 18 ms, while clients read. Returns the share of the time worked. */
  function workFor(ms: number): number {
    let workedMs = 0;
    for (const endMs = nowMs + ms; nowMs < endMs; workedMs += 2) {
      readOften();
      nowMs += 2 + rests.lengthMs(18);
    }
    return workedMs / ms;
  }

  it('are longer only while clients read often', () => {
    reads.note();
    assert.equal(rests.lengthMs(18), 18);
    readOften();
    assert.equal(rests.lengthMs(18), 72);
    nowMs += 200;
    assert.equal(rests.lengthMs(18), 18);
  });

  it('leave the work three quarters of its share if the reads never end', () => {
    assert.ok(workFor(60_000) < 0.03);
    workFor(120_000);
    assert.ok(Math.abs(workFor(600_000) - 0.075) < 0.001);
  });
});

describe('the size of a step', () => {
  it('follows the time that its reads take, within its bounds', () => {
    const step = new StepSize(4, 64);
    const settle = (msEach: number): number => {
      for (let i = 0; i < 5; i++) step.took(step.size * msEach);
      return step.size;
    };
    assert.deepEqual([0.02, 1, 10, 0.02].map(settle), [64, 8, 4, 64]);
  });
});
