/** The disk space of a dropped table, of dropped groups and of replaced pages comes back. */
import assert from 'node:assert/strict';
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises';
import { BLCKSZ } from '../../../src/engine/page/constants.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { deleteDroppedInSteps, dropGroups } from '../../../src/engine/pages/upkeep/drop.js';
import { GarbageCollector } from '../../../src/engine/pages/upkeep/garbage-collector.js';
import { groupOf } from '../../../src/engine/placement/striping.js';
import { DirectoryUse } from '../../../src/storage/volume/disk.js';
import { eventually } from '../../helpers/cluster.js';
import { HEADER_BYTES, pageOf } from './random-page.js';
import { StoreDirectory } from './recorded-log.js';
import { controlAt, importNothing, rel, START, WrittenLog } from './written-log.js';

/** Enough rows for their range to be compacted. */
const BLOCKS = 8200;
/** The table that stays has one page for this many, so that it has some in every file. */
const SPREAD = 32;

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
    // A count misses the files that a flush replaces while it runs.
    for (let attempt = 1; (await use.bytes()) <= BLOCKS * BLCKSZ; attempt++)
      assert.ok(attempt < 10, 'the store is smaller than the table');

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

  it('returns the space of a seventh of its groups, which lies between the others', async () => {
    // The store is several times the memtables' budget, and the dropped part is less than that.
    const store = await directory.store('groups', { memtableBytes: 16 * 1024 * 1024 });
    const striping = { stripeBlocks: 128, groups: 7 };
    const blocks = 7 * striping.groups * striping.stripeBlocks;
    const filling = store.beginImport(START);
    filling.relation(rel, 0, blocks);
    for (let blkno = 0; blkno < blocks; blkno++) filling.page({ ...rel, fork: 0, blkno }, pageOf(blkno));
    const control = controlAt(START);
    filling.finish(control, control.lastRecordLsn);
    store.holdings.divide(striping);
    dropGroups(store, [0]);
    for (const steps = deleteDroppedInSteps(store); !steps.next().done;) await nextTurn();

    const use = new DirectoryUse(store.dir);
    const bytesMax = blocks * BLCKSZ * (1 - 0.8 / striping.groups);
    for (const deadline = Date.now() + 90_000; (await use.bytes()) > bytesMax; await sleep(50))
      assert.ok(Date.now() < deadline, `the store still has ${await use.bytes()} bytes, not ${bytesMax}`);
    for (let blkno = 0; blkno < blocks; blkno += SPREAD) {
      const read = (): Buffer => store.getPage({ ...rel, fork: 0, blkno }, START).subarray(HEADER_BYTES);
      if (groupOf(striping, rel.relNumber, blkno) === 0) assert.throws(read, { code: 'PAGE_NOT_HERE' });
      else assert.ok(pageOf(blkno).subarray(HEADER_BYTES).equals(read()), `block ${blkno}`);
    }
  });
});

describe('a small page store whose pages keep changing', function () {
  this.timeout(120_000);
  let directory: StoreDirectory;

  before(async () => {
    directory = await StoreDirectory.create();
  });
  after(() => directory.destroy());

  it('does not keep the garbage of many flushes', async () => {
    const pages = 1536;
    const store = await directory.store('changing', { memtableBytes: 128 * 1024 * 1024 });
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    log.create(rel);
    const collector = new GarbageCollector(store);
    const count = (property: string): number => Number(store.parts.db.property(`rocksdb.${property}`));
    // Garbage counts once a compaction has found it, and the fourth table starts one. The import has made the first.
    // A further round could come after the rewrite, and would then rightly stay until the next compaction.
    const rounds = 3;
    // One page of each round stays, so no blob file becomes empty by itself.
    for (let round = 0; round < rounds; round++) {
      assert.equal(count('num-files-at-level0'), round + 1);
      for (let blkno = round; blkno < pages; blkno++) log.image(rel, 0, blkno, pageOf(round * pages + blkno));
      log.flush();
      collector.begin(store.appliedLsn);
      while (!collector.slice(() => true)) await nextTurn();
      await store.flush();
    }
    await eventually('the rewrite', async () => {
      await store.flush();
      return count('live-blob-file-size') < 1.5 * pages * BLCKSZ;
    });
    for (let blkno = 0; blkno < pages; blkno++) {
      const page = store.getPage({ ...rel, fork: 0, blkno }, store.appliedLsn);
      const written = pageOf(Math.min(blkno, rounds - 1) * pages + blkno);
      assert.ok(written.subarray(HEADER_BYTES).equals(page.subarray(HEADER_BYTES)), `block ${blkno}`);
    }
  });
});
