/** A start waits for most storage nodes, and not for one that is cut off. */
import assert from 'node:assert/strict';
import { enoughAnswers } from '../../src/base/time/waiting.js';

const never = new Promise<never>(() => undefined);

describe('requests to all storage nodes', () => {
  it('finish when all have ended, even by failing', async () => {
    const seen: string[] = [];
    const asked = [
      Promise.resolve().then(() => seen.push('a')),
      Promise.reject(new Error('away')),
      Promise.resolve().then(() => seen.push('b')),
    ];
    await enoughAnswers(asked, 3, 60_000);
    assert.deepEqual(seen, ['a', 'b']);
  });

  it('finish soon after enough were answered, although one hangs', async () => {
    assert.deepEqual(await enoughAnswers([Promise.resolve('a'), Promise.resolve('b'), never], 2, 1), [
      'a',
      'b',
    ]);
  });

  it('continue while too few were answered', async () => {
    const isOver = enoughAnswers([Promise.resolve(), Promise.reject(new Error('away')), never], 2, 1).then(
      () => true,
    );
    assert.equal(
      await Promise.race([isOver, new Promise((resolve) => setTimeout(resolve, 30, false))]),
      false,
    );
  });
});
