/** The size of RocksDB's files follows that of the store where a process may have few files open. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { memtableBudget } from '../../../src/engine/pages/rows/memtables.js';

const MIB = 1024 ** 2;

describe("the size of the page store's files", () => {
  let dir: string;
  beforeEach(() => (dir = mkdtempSync(path.join(os.tmpdir(), 'oa-files-'))));
  afterEach(() => rmSync(dir, { recursive: true, force: true }));

  it('is the default where they are few, and up to four times that where they would be too many', async () => {
    const budget = (maxFiles: number): Promise<number> => memtableBudget(dir, 128 * MIB, maxFiles);
    assert.equal(await memtableBudget(path.join(dir, 'none'), 128 * MIB, 1000), 128 * MIB);
    // 1000 files of 16 MiB.
    writeFileSync(path.join(dir, '000012.sst'), '');
    truncateSync(path.join(dir, '000012.sst'), 16000 * MIB);
    writeFileSync(path.join(dir, '000013.log'), Buffer.alloc(9));
    assert.equal(await budget(Infinity), 128 * MIB);
    assert.equal(await budget(4000), 128 * MIB);
    assert.equal(await budget(3999), 256 * MIB);
    assert.equal(await budget(1999), 512 * MIB);
    assert.equal(await budget(100), 512 * MIB);
  });
});
