/** A new branch's pool is filled without pauses only while that spares the branch most of its misses. */
import assert from 'node:assert/strict';
import { FillUrgency } from '../../src/storage/node/volumes/fill-urgency.js';

const rel = { spcOid: 1663, dbOid: 5, relNumber: 20_000 };

/** The answers after each of these misses, which come a millisecond apart. */
const answers = (urgency: FillUrgency, blocks: readonly number[], of = rel): boolean[] =>
  blocks.map((block, atMs) => urgency.update({ rel: of, block, atMs }, atMs));
const repeated = (blocks: readonly number[]): number[] => Array.from({ length: 20 }, () => blocks).flat();

describe("the urgency of a pool's fill", () => {
  let urgency: FillUrgency;
  beforeEach(() => (urgency = new FillUrgency([{ ...rel, first: 100, count: 50 }])));

  it('begins with the first miss, and ends a second after the last', () => {
    const miss = { rel, block: 100, atMs: 0 };
    assert.equal(urgency.update(null, 0), false);
    assert.deepEqual(
      [0, 999, 1000].map((nowMs) => urgency.update(miss, nowMs)),
      [true, true, false],
    );
  });

  it('lasts while most misses are on the list, and returns with them', () => {
    assert.ok(answers(urgency, repeated([100, 149, 7])).every(Boolean));
    assert.ok(
      !answers(urgency, repeated([99, 150, 7, 120]))
        .slice(20)
        .includes(true),
    );
    assert.ok(answers(urgency, repeated([120])).at(-1));
    assert.equal(answers(urgency, repeated([120]), { ...rel, relNumber: 20_001 }).at(-1), false);
  });
});
