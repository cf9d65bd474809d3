/** The disk space of a dropped table comes back after garbage collection, even if nothing more is written. */
import assert from 'node:assert/strict';
import { createCipheriv } from 'node:crypto';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { BLCKSZ } from '../../../src/engine/page/constants.js';
import { pageInit } from '../../../src/engine/page/items.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { GarbageCollector } from '../../../src/engine/pages/upkeep/garbage-collector.js';
import { DirectoryUse } from '../../../src/storage/volume/disk.js';
import { StoreDirectory } from './recorded-log.js';
import { controlAt, rel, START, WrittenLog } from './written-log.js';

/** Enough rows for the binding harper to compact their range. */
const BLOCKS = 8200;
/** The table that stays has one page for this many, so that it has some in every file. */
const SPREAD = 32;
const HEADER_BYTES = 24;

/** A page that does not compress. */
function pageOf(blkno: number): Buffer {
  const key = Buffer.alloc(16);
  key.writeUInt32BE(blkno);
  const page = Buffer.alloc(BLCKSZ);
  pageInit(page, 0);
  page.writeUInt16LE(HEADER_BYTES, 14); // pd_upper: the page has no hole
  createCipheriv('aes-128-ctr', key, key).update(page.subarray(HEADER_BYTES)).copy(page, HEADER_BYTES);
  return page;
}

describe('a page store without writes', function () {
  this.timeout(120_000);
  let directory: StoreDirectory;

  before(async () => {
    directory = await StoreDirectory.create();
  });
  after(() => directory.destroy());

  it('returns the space of a dropped table, and keeps the other pages', async () => {
    const store = await directory.store('dropped', { memtableBytes: 16 * 1024 * 1024 });
    const kept = { ...rel, relNumber: rel.relNumber + 1 };
    const filling = store.beginImport(START);
    filling.relation(rel, 0, BLOCKS);
    filling.relation(kept, 0, Math.ceil(BLOCKS / SPREAD));
    for (let blkno = 0; blkno < BLOCKS; blkno++) {
      filling.page({ ...rel, fork: 0, blkno }, pageOf(blkno));
      if (blkno % SPREAD === 0) filling.page({ ...kept, fork: 0, blkno: blkno / SPREAD }, pageOf(blkno));
    }
    const control = controlAt(START);
    filling.finish(control, control.lastRecordLsn);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    log.drop(rel);
    log.flush();
    const use = new DirectoryUse(store.dir);
    assert.ok((await use.bytes()) > BLOCKS * BLCKSZ);

    const collector = new GarbageCollector(store);
    collector.begin(store.appliedLsn);
    while (!collector.slice(() => true)) await nextTurn();
    for (const deadline = Date.now() + 90_000; (await use.bytes()) > (BLOCKS * BLCKSZ) / 5; await sleep(50))
      assert.ok(Date.now() < deadline, `the store still has ${await use.bytes()} bytes`);
    for (let blkno = 0; blkno < BLOCKS; blkno += SPREAD) {
      const page = store.getPage({ ...kept, fork: 0, blkno: blkno / SPREAD }, store.appliedLsn);
      assert.ok(pageOf(blkno).subarray(HEADER_BYTES).equals(page.subarray(HEADER_BYTES)), `block ${blkno}`);
    }
  });
});
