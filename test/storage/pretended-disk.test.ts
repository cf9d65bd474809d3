// The WAL on the disk that the laboratory's switches simulate: slower or faster, and in preallocated files.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { STORAGE_SWITCHES } from '../../src/engine/lab/switches.js';
import { logDisk } from '../../src/storage/volume/log/pretended-disk.js';
import { create, logFiles, open, pattern, put, START } from '../engine/log/helpers.js';
import { withDir } from '../helpers/fixture.js';

const FILE_BYTES = 100_000;

describe('a simulated disk', () => {
  it('has WAL files that do not grow, and are read like any others', () =>
    withDir(async (dir) => {
      const options = {
        fileBytes: FILE_BYTES,
        fs: logDisk({ ...STORAGE_SWITCHES, logInPlace: true }, FILE_BYTES),
      };
      const store = await create(dir, options);
      for (let i = 0; i < 25; i++) await put(store, 10_001);
      const { endLsn } = store;
      const files = logFiles(dir);
      assert.ok(files.length > 2);
      assert.equal(fs.statSync(files.at(-1)!).size, FILE_BYTES, 'the newest is as long as it will be');
      // As after a crash: nothing is closed cleanly, and another kind of disk continues.
      const again = await open(dir, { fileBytes: FILE_BYTES });
      assert.deepEqual(again.damages, []);
      assert.equal(again.durableEnd, endLsn);
      await put(again, 10_001);
      assert.deepEqual(again.read(START, again.endLsn), pattern(START, again.endLsn - START));
      assert.deepEqual((await again.scrub()).found, []);
      await again.close();
    }));

  it('takes the configured time for a sync', () =>
    withDir(async (dir) => {
      const store = await create(dir, { fs: logDisk({ ...STORAGE_SWITCHES, syncUs: 5000 }, FILE_BYTES) });
      await put(store, 10); // begins a file
      const begun = performance.now();
      for (let i = 0; i < 10; i++) await put(store, 10);
      assert.ok(performance.now() - begun >= 50);
      await store.close();
    }));
});
