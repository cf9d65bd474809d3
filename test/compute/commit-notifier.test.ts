// The commit LSN is sent in a message of its own only when needed.
import assert from 'node:assert/strict';
import { CommitNotifier } from '../../src/compute/shipping/commits.js';

describe('notifications of the commit LSN', () => {
  it('are sent alone only when no append has carried them in time', async () => {
    let told = 0;
    let news!: CommitNotifier;
    const begun = performance.now();
    await new Promise<void>((resolve) => {
      news = new CommitNotifier(() => {
        told++;
        resolve();
      });
      news.withinMs = 30;
      news.moved();
      news.told();
      setTimeout(() => news.moved(), 15);
    });
    const tookMs = performance.now() - begun;
    assert.ok(tookMs >= 43, `the second commit waited for ${tookMs - 15} ms`);
    news.close();
    assert.equal(told, 1);
  });
});
