/** A page store flushes by itself: a small one early, and a large one seldom. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { BLCKSZ } from '../../../src/engine/page/constants.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { flushSize, isBulkWrite } from '../../../src/engine/pages/rows/memtables.js';
import { eventually } from '../../helpers/cluster.js';
import { StoreDirectory } from './recorded-log.js';
import { importNothing, rel, START, WrittenLog } from './written-log.js';

const MIB = 1024 * 1024;

describe('the flushes of a page store', () => {
  let directory: StoreDirectory;
  before(async () => (directory = await StoreDirectory.create()));
  after(() => directory.destroy());

  it('grow with the store up to the budget, unless the disk is nearly full', () => {
    const mib = (stored: number, free: number): number =>
      flushSize(128 * MIB, stored * MIB, free * MIB) / MIB;
    assert.deepEqual(
      [0, 128, 256, 512, 50_000].map((stored) => mib(stored, 50_000)),
      [32, 32, 64, 128, 128],
    );
    assert.deepEqual(
      [1024, 512, 256, 0].map((free) => mib(50_000, free)),
      [128, 64, 32, 32],
    );
  });

  it('are as large as possible during a bulk write, and shrink again after it', async () => {
    assert.deepEqual(
      [isBulkWrite(32 * MIB, 4000), isBulkWrite(32 * MIB, 4100), isBulkWrite(15 * MIB, 1)],
      [true, false, false],
    );
    const { db } = (await directory.store('bulk', { memtableBytes: 128 * MIB })).parts;
    assert.equal(db.flushBytes, 32 * MIB);
    const [batch, value] = [db.batch(), Buffer.alloc(MIB)];
    for (let i = 0; i < 100; i++) batch.put(Buffer.from([0xf0, i]), value);
    db.onFull = null;
    batch.write(false);
    await db.flush();
    assert.equal(db.flushBytes, 128 * MIB);
    await db.flush();
    assert.equal(db.flushBytes, 32 * MIB);
  });

  it('come at those sizes, and what is flushed survives a crash', async () => {
    const store = await directory.store('growing', { memtableBytes: MIB });
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    log.create(rel);
    const { db } = store.parts;
    /** The WAL of each flush. */
    const sizes: number[] = [];
    for (let blkno = 0; sizes.length < 14; blkno++) {
      log.image(rel, 0, blkno, randomBytes(BLCKSZ).fill(0, 0, 24));
      log.flush();
      if (Number(db.property('rocksdb.cur-size-active-mem-table')) < db.flushBytes) continue;
      sizes.push(store.appliedLsn - store.flushed.appliedLsn);
      await eventually('the flush', () => store.flushed.appliedLsn === store.appliedLsn);
    }
    assert.ok(sizes[0]! <= MIB / 4 && sizes.at(-1)! > (MIB * 3) / 4, `flushes of ${sizes.join(', ')} bytes`);
    assert.ok(Math.max(...sizes) <= MIB);
    assert.equal((await directory.crashed(store, 'crashed')).appliedLsn, store.appliedLsn);
  });

  it('come at the end of a replay, unless it was short', async () => {
    const store = await directory.store('replaying');
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    store.flushAfterReplay(log.message('other', Buffer.alloc(1024)));
    log.flush();
    assert.equal((await directory.crashed(store, 'short')).appliedLsn, START);
    store.flushAfterReplay(log.message('other', Buffer.alloc(MIB)));
    log.flush();
    const end = store.appliedLsn;
    await eventually('the flush', () => store.flushed.appliedLsn === end);
    log.message('other', Buffer.alloc(MIB));
    log.flush();
    assert.equal((await directory.crashed(store, 'long')).appliedLsn, end);
  });

  it('come after 32 MiB of WAL that leaves no pages here', async () => {
    const store = await directory.store('idle');
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    const write = (mib: number): void => {
      for (let i = 0; i < mib; i++) log.message('other', Buffer.alloc(MIB));
      log.flush();
    };
    write(31);
    assert.equal((await directory.crashed(store, 'early')).appliedLsn, START);
    write(1);
    await eventually('the flush', () => store.flushed.appliedLsn === store.appliedLsn);
    assert.equal((await directory.crashed(store, 'late')).appliedLsn, store.appliedLsn);
  });
});
