/** Compaction runs only on spare processor time. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { promises as fs } from 'node:fs';
import os from 'node:os';
import pino from 'pino';
import { Rocks } from '../../src/engine/pages/rows/rocks.js';
import { Pace } from '../../src/base/time/pace.js';
import { lowerCompaction } from '../../src/storage/node/compaction-priority.js';
import { useDirectory } from '../helpers/fixture.js';

const MIB = 1024 * 1024;

async function prioritiesOf(name: string): Promise<number[]> {
  const threads = await fs.readdir('/proc/self/task');
  const names = await Promise.all(threads.map((id) => fs.readFile(`/proc/self/task/${id}/comm`, 'utf8')));
  return threads.filter((_, i) => names[i]!.trim() === name).map((id) => os.getPriority(Number(id)));
}

describe("RocksDB's compaction", () => {
  const temp = useDirectory('for each test');

  it('has a lower priority than the rest of the node', async function () {
    if (process.platform !== 'linux') this.skip(); // the product leaves priorities alone elsewhere
    const stop = new AbortController();
    const rocks = await Rocks.open(temp.dir, { blockCacheBytes: 8 * MIB, memtableBytes: 8 * MIB });
    try {
      const lowered = lowerCompaction(new Pace(), stop.signal, pino({ level: 'silent' }));
      const batch = rocks.batch();
      for (let i = 0; i < 40; i++) {
        for (let row = 0; row < 64; row++) batch.put(randomBytes(16), randomBytes(16 * 1024));
        batch.write(false);
      }
      await lowered;
      const compacting = await prioritiesOf('rocksdb:low');
      assert.ok(compacting.length > 0);
      assert.deepEqual(new Set(compacting), new Set([10]));
      assert.equal(os.getPriority(process.pid), 0, 'everything else goes first');
    } finally {
      stop.abort();
      await rocks.close();
    }
  });
});
