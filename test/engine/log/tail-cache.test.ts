/** The cache of the WAL's end keeps no more memory than its limit. */
import assert from 'node:assert/strict';
import { TailCache } from '../../../src/engine/log/tail-cache.js';
import { lsn } from '../../../src/engine/lsn.js';
import { countCollected } from '../../helpers/collected.js';

describe("the cache of the WAL's end", () => {
  it('releases evicted bytes at once', async () => {
    const size = 8192;
    const cache = new TailCache(lsn(0), 10 * size);
    const appended = Array.from({ length: 100 }, (_, i) => new WeakRef(cache.append(Buffer.alloc(size, i))));
    cache.evict(lsn(100 * size));
    assert.equal(await countCollected(appended), 90);
    assert.equal(cache.begin, 90 * size);
    assert.deepEqual(
      Buffer.concat(cache.views(lsn(91 * size - 1), lsn(91 * size + 1))),
      Buffer.from([90, 91]),
    );
  });
});
