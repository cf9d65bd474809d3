/** A Fifo keeps its order, frees the slots of removed entries, and costs the same at any length. */
import assert from 'node:assert/strict';
import { Fifo } from '../../../src/engine/pages/writing/image-queue.js';

describe('Fifo', () => {
  it('keeps the order, however pushes and shifts mix', () => {
    const line = new Fifo<number>();
    let [pushed, shifted] = [0, 0];
    for (let round = 0; round < 300; round++) {
      for (let i = 0; i < (round * 7) % 50; i++) line.push(pushed++);
      for (let i = 0; i < (round * 11) % 45 && line.length > 0; i++) assert.equal(line.shift(), shifted++);
      assert.equal(line.length, pushed - shifted);
    }
    while (line.length > 0) assert.equal(line.shift(), shifted++);
    assert.equal(shifted, pushed);
    assert.equal(line.shift(), undefined);
    assert.equal(line.length, 0);
  });

  it('takes no longer for an entry among a million than among a few', () => {
    const line = new Fifo<number>();
    for (let i = 0; i < 1_000_000; i++) line.push(i);
    const begun = performance.now();
    for (let i = 0; i < 1_000_000; i++) line.shift();
    // Moving up a million entries for each would take minutes.
    assert.ok(performance.now() - begun < 5000);
  });
});
