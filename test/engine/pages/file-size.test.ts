/** The size of RocksDB's files follows that of the store where a process may have few files open. */
import assert from 'node:assert/strict';
import { truncateSync, writeFileSync } from 'node:fs';
import { memtableBudget } from '../../../src/engine/pages/rows/memtables.js';
import { useDirectory } from '../../helpers/fixture.js';

const MIB = 1024 ** 2;

describe("the size of the page store's files", () => {
  const temp = useDirectory('for each test');

  it('is the default where they are few, and up to four times that where they would be too many', async () => {
    const budget = (maxFiles: number): Promise<number> => memtableBudget(temp.dir, 128 * MIB, maxFiles);
    assert.equal(await memtableBudget(temp.path('none'), 128 * MIB, 1000), 128 * MIB);
    // 1000 files of 16 MiB.
    writeFileSync(temp.path('000012.sst'), '');
    truncateSync(temp.path('000012.sst'), 16000 * MIB);
    writeFileSync(temp.path('000013.log'), Buffer.alloc(9));
    assert.equal(await budget(Infinity), 128 * MIB);
    assert.equal(await budget(4000), 128 * MIB);
    assert.equal(await budget(3999), 256 * MIB);
    assert.equal(await budget(1999), 512 * MIB);
    assert.equal(await budget(100), 512 * MIB);
  });
});
