// The record of where a WAL should begin: lost first files are damage, and a WAL of an earlier release gets one.
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { lsn } from '../../../src/engine/lsn.js';
import type { LogStore } from '../../../src/engine/log/index.js';
import { START, copyLog, create, flipBit, logFiles, open, pattern, put, unsyncedFs } from './helpers.js';
import { withDir } from '../../helpers/fixture.js';

/** Written by 0.12.12: the bytes from 500 to 2000 after START, in three files. */
const STORED = path.join(import.meta.dirname, '../../cluster/stored/wal-4017c42c');
const SMALL = { fileBytes: 1500, cacheBytes: 0, fs: unsyncedFs };
const at = (offset: number): ReturnType<typeof lsn> => lsn(START + offset);
const lacking = ({ damages }: LogStore): number[][] =>
  damages.map(({ begin, end }) => [begin - START, end - START]);

async function reopened(store: LogStore, dir: string, meanwhile = (): void => undefined): Promise<LogStore> {
  await store.close();
  meanwhile();
  return open(dir, SMALL);
}

describe('the recorded start of a WAL', () => {
  it('is the first file in a WAL of 0.12.12, whose loss is damage after the next write', () =>
    withDir(async (dir) => {
      let store = await open(copyLog(STORED, dir), SMALL);
      assert.deepEqual([store.startLsn, store.endLsn, lacking(store)], [at(500), at(2000), []]);
      await put(store, 500);
      for (const lostUpTo of [1000, 1500]) {
        store = await reopened(store, dir, () => fs.rmSync(logFiles(dir)[0]!));
        assert.deepEqual(lacking(store), [[lostUpTo - 500, lostUpTo]]);
        await store.heal(at(lostUpTo - 500), pattern(at(lostUpTo - 500), 500));
        store = await reopened(store, dir);
        assert.deepEqual([lacking(store), store.read(at(500), at(2500))], [[], pattern(at(500), 2000)]);
      }
      await store.close();
    }));

  it('holds against a saved index that begins at the first file, as 0.12.12 writes it', () =>
    withDir(async (root) => {
      const [dir, indexFile] = [path.join(root, 'log'), path.join(root, 'log.index')];
      const record = (): string =>
        path.join(
          dir,
          fs.readdirSync(dir).find((name) => /^start\./.test(name))!,
        );
      let store = await create(dir, SMALL);
      for (let i = 0; i < 3; i++) await put(store, 500);
      store = await reopened(store, dir, () => fs.rmSync(logFiles(dir)[0]!));
      await store.heal(at(0), pattern(at(0), 500));
      await store.close();

      // That release does not read the record, and leaves it as it is.
      const kept = record();
      fs.rmSync(kept);
      store = await open(dir, { ...SMALL, indexFile });
      for (let i = 0; i < 2; i++) await put(store, 500);
      assert.equal(store.startLsn, at(500));
      await store.close();
      fs.renameSync(record(), kept);

      assert.ok(fs.existsSync(indexFile));
      store = await open(dir, { ...SMALL, indexFile });
      assert.deepEqual([lacking(store), store.read(at(0), at(2500))], [[], pattern(at(0), 2500)]);
      await store.close();
    }));

  it('can move past damage, and back again', () =>
    withDir(async (dir) => {
      let store = await create(dir, { ...SMALL, fileBytes: 10_000 });
      for (let i = 0; i < 4; i++) await put(store, 500);
      store = await reopened(store, dir, () => flipBit(logFiles(dir)[0]!, 2200));
      assert.deepEqual(lacking(store), [[500, 1000]]);
      await store.beginAt(at(1000));
      store = await reopened(store, dir);
      await store.scrub();
      assert.deepEqual([store.startLsn, lacking(store)], [at(1000), []]);
      await store.beginAt(at(0));
      assert.deepEqual(lacking(store), [[0, 1000]]);
      await store.heal(at(0), pattern(at(0), 1000));
      store = await reopened(store, dir);
      assert.deepEqual(store.read(at(0), at(2000)), pattern(at(0), 2000));
      await store.close();
    }));

  it('has a counterpart for the newest file, whose loss would otherwise look like an earlier end', () =>
    withDir(async (dir) => {
      let store = await create(dir, SMALL);
      for (const lose of [fs.rmSync, fs.truncateSync]) {
        for (let i = 0; i < 2; i++) await put(store, 500);
        store = await reopened(store, dir);
        assert.equal(store.hasLostEnd, false);
        store = await reopened(store, dir, () => lose(logFiles(dir).at(-1)!));
        assert.equal(store.hasLostEnd, true);
        store = await reopened(store, dir);
        assert.equal(store.hasLostEnd, true, 'until it writes again');
      }
      await store.close();
    }));

  it('is written before any file is removed', () =>
    withDir(async (dir) => {
      const rename = (from: string, to: string): Promise<void> =>
        path.basename(to).startsWith('start.')
          ? Promise.reject(new Error('EIO: injected'))
          : unsyncedFs.rename(from, to);
      const store = await create(dir, { ...SMALL, fs: { ...unsyncedFs, rename } });
      for (let i = 0; i < 4; i++) await put(store, 500);
      const before = logFiles(dir);
      await assert.rejects(store.dropBefore(at(1000)), { code: 'LOG_DROP_FAILED' });
      assert.deepEqual(logFiles(dir), before);
      await store.close();
    }));
});
