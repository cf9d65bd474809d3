/** The contract of `Rocks`. */
import assert from 'node:assert/strict';
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeSync,
} from 'node:fs';
import path from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { isDbError } from '../../../src/base/errors.js';
import { AFTER_LAST_KEY, FIRST_KEY } from '../../../src/engine/pages/rocksdb/binding.js';
import { loadAddon } from '../../../src/engine/pages/rocksdb/addon.js';
import { Family } from '../../../src/engine/pages/rocksdb/family.js';
import { writtenBytes } from '../../../src/engine/pages/rocksdb/written-bytes.js';
import type { Rocks } from '../../../src/engine/pages/rows/rocks.js';
import { finish } from '../../../src/engine/pages/rows/scan.js';
import { eventually, PATIENCE_MS } from '../../helpers/cluster.js';
import { watchGuards } from '../../helpers/guards.js';
import { unpack } from '../../helpers/stored-cluster.js';
import { THOROUGH } from '../../helpers/thorough.js';
import { content, fill, key, numbers, rethrow, scratchForEach, value, writeAndBeKilled } from './bindings.js';

const isDamage = (err: unknown): boolean => isDbError(err, 'PAGE_STORE_DAMAGED');

/** The files with rows, the largest first. */
const dataFiles = (dir: string): string[] =>
  readdirSync(dir)
    .filter((name) => /\.(sst|blob)$/.test(name))
    .map((name) => path.join(dir, name))
    .sort((a, b) => statSync(b).size - statSync(a).size);

function overwriteMiddle(file: string): void {
  const fd = openSync(file, 'r+');
  writeSync(fd, Buffer.alloc(200, 0xa5), 0, 200, statSync(file).size >> 2);
  closeSync(fd);
}

/** Closes `held` while the next handle is open, so that only the closing of that one ends RocksDB. */
function closeWithNextHandle(held: Family): void {
  const addon = loadAddon();
  const { Database } = addon;
  addon.Database = class extends Database {
    override close(): void {
      addon.Database = Database;
      held.db.close();
      super.close();
    }
  };
}

describe('RocksDB', () => {
  const assertReached = watchGuards();
  const scratch = scratchForEach();
  const open = (): Promise<Rocks> => scratch.open();

  it('reads ranges within their bounds and limits', async () => {
    const db = await open();
    fill(db, 0, 20);
    const pairs = (...all: number[]): Buffer[] => all.flatMap((n) => [key(n), value(n)]);
    assert.deepEqual(db.range(key(4), key(7)), pairs(4, 5, 6));
    assert.deepEqual(db.range(key(4), key(7), 2), pairs(4, 5));
    assert.deepEqual(db.range(key(1), key(20), 10, 0), pairs(1));
    assert.deepEqual(db.range(key(1), key(20), 10, 96), pairs(1, 2, 3));
    assert.deepEqual(db.range(key(7), key(7)), []);
    assert.deepEqual(db.keys(key(18), AFTER_LAST_KEY, 5), [key(18), key(19)]);
    assert.deepEqual([db.get(key(5)), db.get(key(20))], [value(5), null]);
    let bytes = 0;
    for (let next: Buffer | null = FIRST_KEY; next;) {
      const step = db.verify(next, AFTER_LAST_KEY, 100);
      bytes += step.bytes;
      next = step.next;
    }
    assert.equal(bytes, Buffer.concat(pairs(...numbers(0, 20))).length);
  });

  it('copies what it is given and what it returns, from empty values to large ones', async () => {
    const db = await open();
    const batch = db.batch();
    const reused = Buffer.alloc(300_000);
    const lengths = [0, 1, 2047, 2048, 65_536, 65_537, 300_000];
    for (const [n, length] of lengths.entries()) batch.put(key(n), reused.fill(n).subarray(0, length));
    batch.write(false);
    const expected = lengths.flatMap((length, n) => [key(n), Buffer.alloc(length, n)]);
    const before = db.range(FIRST_KEY, AFTER_LAST_KEY);
    await db.openAgain(null);
    assert.deepEqual([before, db.range(FIRST_KEY, AFTER_LAST_KEY)], [expected, expected]);
    assert.deepEqual(db.get(key(0)), Buffer.alloc(0));
  });

  it('applies batches in the order of their writes, also with the same keys', async () => {
    const db = await open();
    const [first, second] = [db.batch(), db.batch()];
    second.put(key(1), value(1));
    second.put(key(2), value(2));
    second.delete(key(2));
    first.put(key(1), value(9));
    first.put(key(2), value(9));
    assert.deepEqual([second.length, content(db)], [3, []]);
    first.write(false);
    second.write(true);
    first.put(key(3), value(3));
    first.clear();
    first.write(true);
    assert.deepEqual([second.length, content(db)], [0, [1]]);
  });

  it('agrees with a model under writes, range deletions and reopening', async () => {
    const db = await open();
    const step = fc.record({
      does: fc.constantFrom('fill', 'fill', 'put', 'delete', 'delete', 'delete', 'wait', 'reopen'),
      from: fc.nat(1500),
      length: fc.oneof(fc.nat(10), fc.nat(1000)),
    });
    const model = new Set<number>();
    for (const { does, from, length } of await fc.sample(step, { seed: 1, numRuns: THOROUGH ? 3000 : 100 })) {
      const to = from + (does === 'put' ? 1 : length);
      if (does === 'reopen') await db.openAgain(null);
      else if (does === 'wait') for (let turn = 0; turn < 3; turn++) await nextTurn();
      else if (does === 'delete') {
        db.deleteRange(key(from), key(to));
        for (const n of numbers(from, to)) model.delete(n);
      } else {
        fill(db, from, to);
        for (const n of numbers(from, to)) model.add(n);
      }
      const expected = [...model].sort((a, b) => a - b);
      assert.deepEqual(content(db), expected, `${does} ${from} ${to}`);
      assert.deepEqual(db.get(key(from)), model.has(from) ? value(from) : null);
      const start = Math.max(0, from - 3);
      const some = expected.filter((n) => n >= start).slice(0, 7);
      assert.deepEqual(db.keys(key(start), AFTER_LAST_KEY, 7), some.map(key));
      assert.deepEqual(db.range(key(start), AFTER_LAST_KEY, 7).length, 2 * some.length);
    }
    assert.deepEqual(scratch.faults, []);
  }).timeout(600_000);

  for (const how of ['deleted', 'purged'])
    it(`frees the space of ${how} rows although it was closed before their compaction`, async () => {
      const db = await open();
      const bytes = (): number => Number(db.property('rocksdb.live-blob-file-size'));
      fill(db, 0, 10_000);
      await db.flush();
      const before = bytes();
      if (how === 'purged') db.reclaimPurged(finish(db.purgeInSteps(key(10), key(10_000))));
      else {
        db.deleteRange(key(10), key(10_000));
        // Most of the rows, so that the rest would not be worth a compaction.
        for (let turn = 0; turn < 70; turn++) await nextTurn();
      }
      await db.openAgain(null);
      await eventually('the space is free', () => bytes() < before / 10);
      assert.deepEqual(content(db), numbers(0, 10));
      assert.deepEqual(scratch.faults, []);
    }).timeout(2 * PATIENCE_MS);

  it('counts the bytes of flushes and of compactions apart', async () => {
    const db = await open();
    const [flushed, compacted] = [writtenBytes('flush')!, writtenBytes('compaction')!];
    fill(db, 0, 10_000);
    await db.flush();
    const bytes = dataFiles(scratch.dir).reduce((sum, file) => sum + statSync(file).size, 0);
    const share = (writtenBytes('flush')! - flushed) / bytes;
    assert.ok(share >= 1 && share < 1.1, `${share} of the files' size`);
    assert.ok(writtenBytes('compaction')! - compacted < bytes / 100);
    db.reclaimPurged(finish(db.purgeInSteps(key(2000), key(10_000))));
    await eventually('the rest is rewritten', () => writtenBytes('compaction')! - compacted > bytes / 6);
  }).timeout(2 * PATIENCE_MS);

  it('is emptied but for its first keys, and filled again', async () => {
    const db = await open();
    fill(db, 0, 2000);
    const batch = db.batch();
    batch.put(key(7), value(7));
    db.deleteAllFrom(key(2), rethrow);
    batch.write(false);
    fill(db, 500, 600);
    const expected = [0, 1, 7, ...numbers(500, 600)];
    assert.deepEqual(content(db), expected);
    await db.openAgain(null);
    assert.deepEqual(content(db), expected);
    assert.deepEqual(readdirSync(path.dirname(scratch.dir)), ['pages']);
  });

  it('is emptied and closed even while a thread of RocksDB refers to it', async () => {
    // That happens for a moment at the end of a flush. A further handle has the same effect for longer.
    const refer = (): Family =>
      new Family(loadAddon(), scratch.dir, { name: 'default', mode: 'optimistic', disableWAL: true });
    const db = await open();
    fill(db, 0, 2000);
    closeWithNextHandle(refer());
    db.deleteAllFrom(key(2), rethrow);
    assert.deepEqual(content(db), [0, 1]);
    assertReached('RocksDB stays open after its last handle');

    fill(db, 500, 600);
    // This reference lasts, so RocksDB is forced to close.
    const second = refer();
    const aside = `${scratch.dir}-aside`;
    await db.openAgain(aside);
    second.db.close();
    assert.deepEqual(content(db), []);
    assert.deepEqual(content(await scratch.open(aside)), [0, 1, ...numbers(500, 600)]);
    assert.deepEqual(scratch.faults, []);
  });

  it('keeps its flushed writes and range deletions when its process is killed', async () => {
    const expected = writeAndBeKilled(scratch.dir);
    assert.deepEqual(content(await open()), expected);
  });

  it('finds its store after a crash while it forced RocksDB to close', async () => {
    const expected = writeAndBeKilled(scratch.dir);
    renameSync(scratch.dir, `${scratch.dir}.closing`);
    assert.deepEqual(content(await open()), expected);
  });

  it('refuses writes after a flush has failed, and has only the flushed ones when it is reopened', async () => {
    const db = await open();
    fill(db, 0, 10);
    await db.flush();
    fill(db, 10, 20);
    renameSync(scratch.dir, `${scratch.dir}-away`);
    await assert.rejects(db.flush(), isDamage);
    assert.throws(() => fill(db, 20, 21), isDamage);
    await db.close();
    renameSync(`${scratch.dir}-away`, scratch.dir);
    await db.openAgain(null);
    assert.deepEqual(content(db), numbers(0, 10));
  });

  it('keeps a store behind a symbolic link when it forces RocksDB to close, and after a crash meanwhile', async () => {
    const target = `${scratch.dir}-target`;
    mkdirSync(target);
    symlinkSync(path.basename(target), scratch.dir);
    const db = await open();
    fill(db, 0, 10);
    await db.flush();
    fill(db, 10, 20);
    renameSync(target, `${target}-away`);
    await assert.rejects(db.flush(), isDamage);
    renameSync(`${target}-away`, target);
    await db.openAgain(null);
    assert.deepEqual(content(db), numbers(0, 10));

    await db.close();
    renameSync(target, `${target}.closing`);
    await db.openAgain(null);
    assert.deepEqual(content(db), numbers(0, 10));
  });

  for (const binding of ['nxtedition', 'harper'])
    it(`opens a store that 2d4df45c wrote with ${binding} and did not close, and continues it`, async () => {
      const dir = await unpack(path.join(import.meta.dirname, 'stored', binding), path.dirname(scratch.dir));
      const db = await scratch.open(dir);
      const expected = [...numbers(0, 100), ...numbers(4000, 5000), ...numbers(9000, 10_100)];
      assert.deepEqual(content(db), expected);
      fill(db, 10_100, 12_000);
      await db.openAgain(null);
      assert.deepEqual(content(db), [...expected, ...numbers(10_100, 12_000)]);
      assert.deepEqual(scratch.faults, []);
    });

  it('cannot be opened twice', async () => {
    const db = await open();
    await assert.rejects(open(), (err) => isDbError(err, 'NODE_STORE_OPEN'));
    fill(db, 0, 3);
    assert.deepEqual(content(db), [0, 1, 2]);
  });

  it('reports damage in any file with rows, and never mistakes it for the end of a range', async () => {
    for (let place = 0; place === 0 || place < dataFiles(scratch.dir).length; place++) {
      rmSync(scratch.dir, { recursive: true, force: true });
      const db = await open();
      fill(db, 0, 100);
      await db.openAgain(null);
      await db.close();
      overwriteMiddle(dataFiles(scratch.dir)[place]!);
      const damaged = await open();
      scratch.faults.length = 0;
      assert.throws(() => content(damaged), isDamage);
      assert.throws(() => damaged.verify(FIRST_KEY, AFTER_LAST_KEY, 1 << 30), isDamage);
      assert.deepEqual(scratch.faults, ['damage', 'damage']);
      await damaged.close();
    }
  });

  it('reports a lost file', async () => {
    const db = await open();
    fill(db, 0, 100);
    await db.openAgain(null);
    await db.close();
    rmSync(dataFiles(scratch.dir)[0]!);
    await assert.rejects(async () => content(await open()), isDamage);
  });

  it('is set aside with its files after a compaction has met damage, and starts empty', async () => {
    const db = await open();
    fill(db, 0, 100);
    await db.openAgain(null);
    const table = dataFiles(scratch.dir).find((file) => file.endsWith('.sst'))!;
    overwriteMiddle(table);
    await db.openAgain(null);
    // Writes stall until the compaction that they cause has run.
    assert.throws(() => {
      for (let round = 0; round < 5000; round++) fill(db, 0, 100);
    }, isDamage);
    const aside = `${scratch.dir}-aside`;
    await db.openAgain(aside);
    assert.ok(existsSync(path.join(aside, path.basename(table))));
    fill(db, 5, 7);
    assert.deepEqual(content(db), [5, 6]);
  });
});
