/**
 * The saved index of a WAL: a start that uses it finds the same as a start that reads all files, whatever was
 * cut, healed or dropped, and reads the newest files only. An index that does not fit is not used.
 */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import path from 'node:path';
import { lsn } from '../../../src/engine/lsn.js';
import type { LogFs } from '../../../src/engine/log/fs.js';
import { recoverLog, type Recovered } from '../../../src/engine/log/recover.js';
import type { LogStore } from '../../../src/engine/log/store.js';
import { random } from '../../chaos/random.js';
import { OWNER, START, create, flipBit, logFiles, open, pattern, put, unsyncedFs } from './helpers.js';
import { THOROUGH } from '../../helpers/thorough.js';
import { withDir } from '../../helpers/fixture.js';

const FILE_BYTES = 20_000;

/** The result of recovery, without the number of bytes read. */
function known(found: Recovered): unknown {
  const { startLsn, history, lastSequence, files, lastOffset, tornTail, unsettled } = found;
  const { start, end, damages } = found.extents;
  const places = found.extents.plan(start, end);
  return {
    startLsn,
    history,
    lastSequence,
    files,
    lastOffset,
    tornTail,
    unsettled,
    start,
    end,
    damages,
    places,
  };
}

async function sameWithout(dir: string, indexFile: string, when: string): Promise<Recovered> {
  const all = (await recoverLog(unsyncedFs, dir, OWNER))!;
  const some = (await recoverLog(unsyncedFs, dir, OWNER, indexFile))!;
  assert.deepEqual(known(some), known(all), when);
  return some;
}

/**
 * Loses some writes of the index, as a crash does. The others, and removals, end at once, because a store that the test
 * has left behind must not change the files later.
 */
function losingIndexes(seed: number): LogFs {
  const rnd = random(seed);
  return {
    ...unsyncedFs,
    replaceFile: (file, bytes) =>
      Promise.try(() => {
        if (rnd() < 0.7) fs.writeFileSync(file, bytes);
      }),
    unlink: (file) => Promise.try(() => fs.unlinkSync(file)),
  };
}

/** A WAL of several files, closed, and its index. */
async function written(dir: string): Promise<{ log: string; indexFile: string }> {
  const [log, indexFile] = [path.join(dir, 'log'), path.join(dir, 'log.index')];
  const store = await create(log, { indexFile, fileBytes: FILE_BYTES, fs: unsyncedFs });
  for (let i = 0; i < 60; i++) await put(store, 2000);
  await store.close();
  return { log, indexFile };
}

describe('the saved index of a WAL', function () {
  this.timeout(60_000);

  it('stands for all files but the newest', () =>
    withDir(async (dir) => {
      const { log, indexFile } = await written(dir);
      assert.ok(logFiles(log).length > 4);
      const store = await open(log, { indexFile });
      assert.equal(store.report.indexed, true);
      assert.ok(store.report.bytesScanned < 2 * FILE_BYTES, `${store.report.bytesScanned} bytes were read`);
      assert.ok(store.read(START, store.endLsn).equals(pattern(START, 120_000)));
      await store.close();
    }));

  it('yields the same as reading everything, after any cuts, drops, damages and crashes', async () => {
    let used = 0;
    for (let seed = 1; seed <= (THOROUGH ? 12 : 4); seed++)
      await withDir(async (dir) => {
        const rnd = random(seed);
        const below = (n: number): number => Math.floor(rnd() * n);
        const [log, indexFile] = [path.join(dir, 'log'), path.join(dir, 'log.index')];
        const options = {
          indexFile,
          fileBytes: 5000 + below(20_000),
          fs: losingIndexes(seed),
          cacheBytes: 2000,
        };
        let store: LogStore = await create(log, options);
        for (let step = 0; step < 150; step++) {
          const what = below(20);
          if (what < 12) await put(store, 1 + below(3000));
          else if (what < 14) {
            const cutAt = lsn(Math.max(store.startLsn, store.endLsn - below(8000)));
            const epoch = (store.history.at(-1)?.epoch ?? 0) + 1;
            const before = store.history.filter((entry) => entry.startLsn <= cutAt);
            store.setHistory(cutAt, [...before, { epoch, startLsn: cutAt }]);
            await store.sync();
          } else if (what === 14)
            await store.dropBefore(lsn(store.startLsn + below(store.durableEnd - store.startLsn + 1)));
          else if (what === 15 && store.endLsn > store.startLsn) {
            // A block rots, a scrub finds it, and a peer has the right bytes.
            const right = store.read(store.startLsn, store.endLsn);
            const files = logFiles(log);
            const file = files[below(files.length)]!;
            if (fs.statSync(file).size > 1100) flipBit(file, 1030 + below(fs.statSync(file).size - 1030));
            await store.scrub();
            for (const { begin, end } of [...store.damages])
              await store.heal(begin, right.subarray(begin - store.startLsn, end - store.startLsn));
          } else if (what > 17) {
            if (rnd() < 0.5) await store.close(); // else it crashes: memory is gone, and the index as old as it is
            else await new Promise((resolve) => setImmediate(resolve));
            const found = await sameWithout(log, indexFile, `seed ${seed} step ${step}`);
            if (found.indexed) used++;
            store = await open(log, options);
          }
        }
        await store.close();
      });
    assert.ok(used > (THOROUGH ? 20 : 6), `it was used ${used} times`);
  });

  it('is not used when it is damaged, of another WAL, or of files that are not there', () =>
    withDir(async (dir) => {
      const { log, indexFile } = await written(dir);
      const good = fs.readFileSync(indexFile);
      const isUsed = async (): Promise<boolean> => (await sameWithout(log, indexFile, 'no index')).indexed;
      assert.equal(await isUsed(), true);
      for (const offset of [0, 9, 20, good.length >> 1, good.length - 1]) {
        flipBit(indexFile, offset);
        assert.equal(await isUsed(), false, `a bit at ${offset}`);
        fs.writeFileSync(indexFile, good);
      }
      for (const length of [0, 7, 30, good.length - 8]) {
        fs.writeFileSync(indexFile, good.subarray(0, length));
        assert.equal(await isUsed(), false, `${length} bytes`);
      }
      const other = path.join(dir, 'other');
      fs.mkdirSync(other);
      await written(other);
      fs.writeFileSync(indexFile, fs.readFileSync(path.join(other, 'log.index')));
      assert.equal(await isUsed(), true, 'of an equal log');
      fs.writeFileSync(indexFile, good);
      fs.rmSync(logFiles(log)[2]!);
      assert.equal(await isUsed(), false, 'a file is missing');
    }));

  it('skips no check of the newest WAL, nor of WAL that other nodes may not have', () =>
    withDir(async (dir) => {
      const { log, indexFile } = await written(dir);
      const end = START + 120_000;
      flipBit(logFiles(log)[2]!, 5000);
      const found = async (alone: number | undefined, checkedBytes: number): Promise<number> => {
        const options = { indexFile: `${indexFile}.copy`, fs: unsyncedFs, checkedBytes };
        fs.copyFileSync(indexFile, options.indexFile); // damage that is found ends the index
        const store = await open(log, { ...options, ...(alone !== undefined && { alone: lsn(alone) }) });
        assert.equal(store.report.indexed, true);
        await store.close();
        return store.damages.length;
      };
      assert.equal(await found(undefined, 0), 1, 'nothing is known of others');
      assert.equal(await found(START + 30_000, 0), 1, 'others have what is before it');
      assert.equal(await found(end, 100_000), 1, 'it is new');
      assert.equal(await found(end, 20_000), 0, 'others have it');
    }));

  it('is removed when damage is found, and when the WAL starts over', () =>
    withDir(async (dir) => {
      const { log, indexFile } = await written(dir);
      flipBit(logFiles(log)[1]!, 5000);
      const shared = { indexFile, fs: unsyncedFs, alone: lsn(START + 120_000), checkedBytes: 0 };
      const store = await open(log, shared);
      assert.deepEqual(store.damages, [], 'the old files were not checked yet');
      assert.equal((await store.scrub()).found.length, 1);
      await put(store, 100);
      await store.close();
      const again = await open(log, shared);
      assert.equal(again.damages.length, 1, 'known before anything is read');
      await again.close();

      fs.rmSync(log, { recursive: true });
      fs.writeFileSync(indexFile, 'of the log that was here');
      await (await create(log, { indexFile })).close();
      assert.equal(fs.existsSync(indexFile), false);
    }));
});
