/** The stores of a node at the limits of the system and of their libraries. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import {
  existsSync,
  mkdirSync,
  readdirSync,
  rmSync,
  statSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { Rocks } from '../../src/engine/pages/rows/rocks.js';
import { openSqlite } from '../../src/base/sqlite.js';
import { StoreTrouble } from '../../src/storage/volume/pages/store-trouble.js';
import { eventually } from '../helpers/cluster.js';
import { useDirectory } from '../helpers/fixture.js';

const SIZES = { blockCacheBytes: 1 << 20, memtableBytes: 1 << 20 };

describe("among a node's stores,", () => {
  const temp = useDirectory('for each test');

  it('RocksDB is reopened after the system refused it a file, and has all that was flushed', async () => {
    const calls: string[] = [];
    const stop = new AbortController();
    const db: Rocks = await Rocks.open(temp.dir, SIZES, (fault, err) => trouble.fault(fault, err));
    const trouble = new StoreTrouble({
      pages: {
        get isWritable(): boolean {
          return db.isWritable;
        },
        resume: () => db.resume(),
        openAgain: () => db.openAgain(null),
      },
      ingest: { suspend: () => calls.push('suspend'), reset: () => calls.push('reset') },
      disk: { full: false, refused: () => calls.push('full') },
      stop: stop.signal,
      logger: { warn: () => calls.push('log') },
      onDamage: () => calls.push('damage'),
    });
    let written = 0;
    const write = (count: number): void => {
      for (const batch = db.batch(); count-- > 0; written++) {
        batch.put(Buffer.from(`k${written}`), Buffer.alloc(8000));
        batch.write(false);
      }
    };
    try {
      write(10);
      await db.flush();
      // Directories in the place of its next tables are refused to root, too.
      const blocked = Array.from({ length: 40 }, (_, i) => temp.path(`0000${10 + i}.sst`)).filter(
        (file) => !existsSync(file),
      );
      for (const directory of blocked) mkdirSync(directory);
      write(10);
      await assert.rejects(db.flush(), { code: 'NODE_STORE_REFUSED' });
      assert.throws(() => write(1), { code: 'NODE_STORE_REFUSED' });
      assert.match(trouble.refusal!, /Is a directory/);
      for (const directory of blocked) rmSync(directory, { recursive: true, force: true });
      await trouble.reopened;
      assert.deepEqual([calls, trouble.refusal], [['suspend', 'log', 'suspend', 'reset', 'log'], null]);
      const rows = (): number => db.keys(Buffer.from('k'), Buffer.from('l'), 10_000).length;
      const left = rows();
      assert.ok(left === 10 || left === 20, `${left} rows are left`);
      write(100);
      assert.equal(rows(), left + 100);
    } finally {
      stop.abort();
      await db.close();
    }
  });

  for (const ending of ['.blob', '.sst'])
    it(`RocksDB reports a ${ending} file that is missing or one byte short`, async () => {
      const faults: string[] = [];
      const db = await Rocks.open(temp.dir, SIZES, (fault, err) => faults.push(`${fault}: ${err.message}`));
      try {
        const batch = db.batch();
        batch.put(Buffer.from('key'), randomBytes(8000));
        batch.write(true);
        assert.equal(await db.hasAllFiles(), true);
        const name = readdirSync(temp.dir).find((one) => one.endsWith(ending))!;
        const file = temp.path(name);
        truncateSync(file, statSync(file).size - 1);
        assert.equal(await db.hasAllFiles(), false);
        rmSync(file);
        assert.equal(await db.hasAllFiles(), false);
        const fault = `damage: the page store in ${temp.dir} is damaged: ${name} is missing or truncated`;
        assert.deepEqual(faults, [fault, fault]);
      } finally {
        await db.close();
      }
    });

  it('RocksDB loses the blob files of work that has failed, but none that the MANIFEST may name', async () => {
    const db = await Rocks.open(temp.dir, SIZES, (_, err) => assert.fail(err));
    const blobs = (): string[] => readdirSync(temp.dir).filter((name) => name.endsWith('.blob'));
    const leave = (name: string, seconds: number): void => {
      writeFileSync(temp.path(name), 'unfinished');
      utimesSync(temp.path(name), 0, Date.now() / 1000 + seconds);
    };
    try {
      const [batch, value] = [db.batch(), randomBytes(8000)];
      batch.put(Buffer.from('key'), value);
      batch.write(true);
      const used = blobs();
      leave('000100.blob', -10);
      leave('000101.blob', 10);
      await eventually('the newer one is gone', () => db.resume() && !blobs().includes('000101.blob'));
      assert.deepEqual(blobs(), [...used, '000100.blob']);
      await eventually('so is the other', () => db.flush().then(() => blobs().length === used.length));
      await db.close();
      leave('000102.blob', -10);
      await db.openAgain(null);
      assert.deepEqual([blobs(), db.get(Buffer.from('key'))], [used, value]);
    } finally {
      await db.close();
    }
  });

  it('RocksDB does not report a file that a compaction deletes during the check', async () => {
    const db = await Rocks.open(temp.dir, SIZES, (_, err) => assert.fail(err));
    const lists = [[{ name: '000009.sst', bytes: 1000 }], []];
    db['native']!.liveFiles = () => lists.shift()!;
    const hasAll = await db.hasAllFiles().finally(() => db.close());
    assert.deepEqual([hasAll, lists], [true, []]);
  });

  it('RocksDB gets a cache of more than 4 GiB', async () => {
    const db = await Rocks.open(temp.dir, { ...SIZES, blockCacheBytes: 5 * 2 ** 30 });
    const capacity = Number(db.property('rocksdb.block-cache-capacity'));
    await db.close();
    assert.equal(capacity, 5 * 2 ** 30);
  });

  it("SQLite syncs through the drive's cache", () => {
    const db = openSqlite(temp.path('any.db'));
    const isFull = db.pragma('fullfsync', { simple: true });
    db.close();
    assert.equal(isFull, 1);
  });
});
