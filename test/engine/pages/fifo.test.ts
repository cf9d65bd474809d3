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

  it('reads only a few slots for each entry, however many are waiting', () => {
    const entries = 100_000;
    const line = new Fifo<number>();
    for (let i = 0; i < entries; i++) line.push(i);
    let slots = line['waiting'];
    let reads = 0;
    const get = (array: typeof slots, key: string | symbol): unknown => {
      if (/^\d/.test(String(key))) reads++;
      return Reflect.get(array, key);
    };
    Object.defineProperty(line, 'waiting', {
      get: () => new Proxy(slots, { get }),
      set(next: typeof slots) {
        slots = next;
      },
    });
    for (let i = 0; i < entries; i++) {
      assert.equal(line.shift(), i);
      assert.ok(reads > i && reads <= 3 * entries, `${reads} reads for ${i + 1} entries`);
    }
  });
});
