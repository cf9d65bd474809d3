/** A storage node reports its true disk use, although it does not check every file each time. */
import assert from 'node:assert/strict';
import { appendFileSync, mkdirSync, renameSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { DirectoryUse, openFilesLimit } from '../../src/storage/volume/disk.js';
import { useDirectory } from '../helpers/fixture.js';

describe('disk use of a storage node', () => {
  const temp = useDirectory('for each test');

  /** A file that nothing has been written to for an hour. */
  function old(name: string, bytes: number): void {
    writeFileSync(temp.path(name), Buffer.alloc(bytes));
    const then = Date.now() / 1000 - 3600;
    utimesSync(temp.path(name), then, then);
  }

  it('counts files that come, grow, go and are replaced', async () => {
    const use = new DirectoryUse(temp.path('pages'));
    assert.equal(await use.bytes(), 0);
    mkdirSync(temp.path('pages/inner'), { recursive: true });
    old('pages/000001.sst', 100);
    old('pages/000002.log', 10);
    old('pages/inner/a', 1);
    assert.deepEqual([await use.bytes(), use.files], [111, 3]);
    appendFileSync(temp.path('pages/000002.log'), Buffer.alloc(5));
    writeFileSync(temp.path('pages/000003.sst'), Buffer.alloc(1000));
    assert.deepEqual([await use.bytes(), use.files], [1116, 4]);
    appendFileSync(temp.path('pages/000003.sst'), Buffer.alloc(1000));
    rmSync(temp.path('pages/inner'), { recursive: true });
    assert.deepEqual([await use.bytes(), use.files], [2115, 3]);
    renameSync(temp.path('pages'), temp.path('aside'));
    mkdirSync(temp.path('pages'));
    old('pages/000001.sst', 7);
    assert.deepEqual([await use.bytes(), use.files], [7, 1]);
  });

  it('knows how many files the process may have open', function () {
    if (process.platform !== 'linux') this.skip();
    assert.ok(openFilesLimit()! >= 256);
  });
});
