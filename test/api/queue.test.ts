/** The queue in which the API's requests take turns. */
import assert from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { WorkQueue } from '../../src/api/project/queue.js';

describe("the API's queue", () => {
  it('runs a few requests at once, in order, one for each branch, and drops those whose client has gone', async () => {
    const queue = new WorkQueue(2, 3);
    const begun: string[] = [];
    const ends = new Map<string, (result: Promise<string> | string) => void>();
    const add = (name: string, signal = new AbortController().signal): Promise<string> =>
      queue.run(name[0]!, signal, () => {
        begun.push(name);
        return new Promise((resolve) => ends.set(name, resolve));
      });
    const gone = new AbortController();
    const [a1, a2, b, c, d] = [add('a1'), add('a2'), add('b'), add('c', gone.signal), add('d')];
    await assert.rejects(add('e'), { code: 'API_QUEUE_FULL' });
    await turn();
    assert.deepEqual(begun, ['a1', 'b']);

    gone.abort(new Error('gone'));
    await assert.rejects(c, /gone/);
    ends.get('b')!(Promise.reject(new Error('failed')));
    await assert.rejects(b, /failed/);
    await turn();
    assert.deepEqual(begun, ['a1', 'b', 'd'], 'a2 waits for a1');

    let isIdle = false;
    const idle = queue.idle().then(() => (isIdle = true));
    for (const name of ['a1', 'd', 'a2']) {
      assert.equal(isIdle, false);
      ends.get(name)!(name);
      await turn();
    }
    await idle;
    assert.deepEqual(await Promise.all([a1, a2, d]), ['a1', 'a2', 'd']);
  });
});
