/**
 * Stores that share pages: the versions that points keep and release, and the errors of reads when the parent
 * no longer keeps their pages. Random histories are in share-model.test.ts.
 */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { lsn } from '../../../src/engine/lsn.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { KeySpace, Kind, PageVersionKey } from '../../../src/engine/pages/rows/keys.js';
import { finish } from '../../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import type { PageStoreOptions } from '../../../src/engine/pages/types.js';
import { basePages, baseRowsInSteps } from '../../../src/engine/pages/upkeep/base.js';
import { PageRebuild } from '../../../src/engine/pages/upkeep/rebuild.js';
import { PageScrub, type ScrubRun } from '../../../src/engine/pages/upkeep/scrub.js';
import {
  pointAgain,
  releasePoint,
  retainedPoints,
  retainPoint,
} from '../../../src/engine/pages/upkeep/share.js';
import { GarbageCollector } from '../../../src/engine/pages/upkeep/garbage-collector.js';
import {
  branchOf,
  emptyVolume,
  imagesFor,
  keysIn,
  NAME,
  retain,
  vacuumed,
  type Volume,
} from './branched-volume.js';
import { XIDS_PER_CLOG_PAGE } from './random-history.js';
import { StoreDirectory } from './recorded-log.js';
import { difference, stateOf } from './volume-state.js';
import { controlAt, importNothing, rel, START, type WrittenLog } from './written-log.js';

describe('stores that share pages', function () {
  this.timeout(60_000);
  let directory: StoreDirectory;
  let count = 0;
  before(async () => {
    directory = await StoreDirectory.create();
  });
  after(() => directory.destroy());

  /** `blocks` pages of one relation, with some rows each. */
  async function filled(blocks: number, options: PageStoreOptions = {}): Promise<Volume> {
    const { store, log } = await emptyVolume(directory, `volume-${count++}`, options);
    log.create(rel);
    for (let blkno = 0; blkno < blocks; blkno++) rows(log, blkno, 1, 3);
    log.flush();
    return { store, log };
  }

  function rows(log: WrittenLog, blkno: number, first: number, last: number): void {
    for (let offset = first; offset <= last; offset++) log.insert(rel, blkno, offset, `row ${offset}`);
  }

  const branch = (parent: Volume, options: PageStoreOptions = {}): Promise<Volume> =>
    branchOf(parent, directory, `volume-${count++}`, options);

  const page = (store: PageStore, blkno: number, at = store.appliedLsn): Buffer =>
    store.getPage({ ...rel, fork: 0, blkno }, at);

  it('accept a point only at an LSN whose state is whole', async () => {
    const { store, log } = await filled(1);
    const first = store.appliedLsn;
    const control = store.controlSnapshot(first)!.state;
    assert.throws(() => retainPoint(store, NAME, lsn(first + 8), control), { code: 'PAGE_NOT_APPLIED' });
    assert.throws(() => retainPoint(store, NAME, first, controlAt(START)), { code: 'PAGE_BAD_IMPORT' });
    retain(store);
    retain(store);
    rows(log, 0, 4, 6);
    log.flush();
    assert.throws(() => retain(store), { code: 'PAGE_POINT_TAKEN' });
    vacuumed(store);
    retainPoint(store, 'one more', first, control);
    releasePoint(store, NAME);
    assert.deepEqual(retainedPoints(store), [{ name: 'one more', lsn: first }]);
    releasePoint(store, 'one more');
    assert.throws(() => retainPoint(store, NAME, first, control), { code: 'PAGE_GONE_BY_GC' });
    await directory.close(store);
  });

  it('keep only changed pages for a point, and free them in as many steps', async () => {
    const blocks = 3000;
    const parent = await filled(blocks);
    const { store, log } = parent;
    vacuumed(store);
    const child = await branch(parent);
    const before = keysIn(store, KeySpace.page);
    assert.equal(keysIn(child.store, KeySpace.page), 0);
    for (const blkno of [5, 6, 2000]) rows(log, blkno, 4, 40);
    log.flush();
    assert.ok(vacuumed(store).keysVisited < 40);
    assert.equal(keysIn(store, KeySpace.page), before + 3, 'three images, and what they were before');
    assert.equal(keysIn(store, KeySpace.held), 3 + 1, 'these pages, and the control state of then');
    await directory.close(child.store);
    releasePoint(store, NAME);
    const { keysVisited, versionsRemoved } = vacuumed(store);
    assert.ok(keysVisited < 40, `${keysVisited} keys visited`);
    assert.ok(versionsRemoved >= 3);
    assert.equal(keysIn(store, KeySpace.held), 0);
    // A dropped relation is visited once, stays, and goes by one range deletion.
    retain(store, 'another');
    log.drop(rel);
    log.flush();
    const kept = keysIn(store, KeySpace.page);
    const { keysVisited: looked } = vacuumed(store);
    assert.ok(looked < kept + 10 && vacuumed(store).keysVisited < 10, `${looked} keys visited`);
    assert.equal(keysIn(store, KeySpace.page), kept);
    releasePoint(store, 'another');
    const dropped = vacuumed(store);
    assert.ok(dropped.keysVisited < 10 && dropped.forksRemoved === 1);
    assert.equal(keysIn(store, KeySpace.page) + keysIn(store, KeySpace.fork), 0);
    await directory.close(store);
  });

  it('remove all of a dropped database that no branch reads', async () => {
    const parent = await filled(100);
    const { store, log } = parent;
    vacuumed(store);
    const before = keysIn(store, KeySpace.page);
    const child = await branch(parent);
    const then = stateOf(child.store, child.store.appliedLsn);
    for (let blkno = 80; blkno < 300; blkno++) rows(log, blkno, 4, 20);
    log.create({ ...rel, relNumber: rel.relNumber + 1 });
    rows(log, 0, 21, 22);
    log.flush();
    vacuumed(store);
    rows(log, 1, 4, 5);
    log.flush();
    assert.ok(keysIn(store, KeySpace.page) >= before + 220);
    log.dropDatabase(rel);
    log.flush();
    vacuumed(store);
    assert.equal(keysIn(store, KeySpace.page), before);
    assert.equal(difference(stateOf(child.store, child.store.appliedLsn), then), null);
    await directory.close(child.store);
    releasePoint(store, NAME);
    vacuumed(store);
    assert.equal(keysIn(store, KeySpace.page) + keysIn(store, KeySpace.fork), 0);
    await directory.close(store);
  });

  it('answer reads from before the branch began exactly, or refuse them', async () => {
    const parent = await filled(2);
    const before = parent.store.appliedLsn;
    const then = page(parent.store, 0);
    rows(parent.log, 1, 4, 5);
    parent.log.flush();
    const { store, log } = await branch(parent);
    assert.ok(page(store, 0, before).equals(then));
    assert.throws(() => page(store, 1, before), { code: 'PAGE_GONE_BY_GC' });
    rows(log, 0, 4, 5);
    log.flush();
    vacuumed(store);
    assert.throws(() => page(store, 0, before), { code: 'PAGE_GONE_BY_GC' });
    await directory.close(store);
    await directory.close(parent.store);
  });

  it('begin an SLRU page that a branch cut off with zeros when it comes back', async () => {
    const parent = await filled(1);
    const first = 62 * XIDS_PER_CLOG_PAGE;
    for (let i = 0; i < 9; i++) parent.log.commit(first + 4 * i);
    parent.log.flush();
    const { store, log } = await branch(parent);
    assert.ok(store.getSlruPage('xact', 62, store.appliedLsn)!.some((byte) => byte !== 0));
    log.commit(97 * XIDS_PER_CLOG_PAGE);
    log.clogTruncate(96);
    log.flush();
    vacuumed(store);
    assert.equal(store.getSlruPage('xact', 62, store.appliedLsn), null);
    log.commit(first + 400);
    log.flush();
    const bytes = store.getSlruPage('xact', 62, store.appliedLsn)!;
    assert.equal(bytes.filter((byte) => byte !== 0).length, 1);
    await directory.close(store);
    await directory.close(parent.store);
  });

  describe('when the parent', () => {
    for (const [what, happens] of [
      ['is emptied', (store: PageStore) => void store.reset(assert.ifError)],
      ['is set aside', (store: PageStore) => store.openAgain(`${store.dir}-aside`)],
      ['is filled again', (store: PageStore) => (store.reset(assert.ifError), importNothing(store))],
      ['gives up the point', (store: PageStore) => releasePoint(store, NAME)],
    ] as const)
      it(`${what}, a branch says so and returns no other page`, async () => {
        const parent = await filled(10);
        const { store, log } = await branch(parent, { pageCachePages: 0 });
        const at = store.appliedLsn;
        rows(log, 1, 4, 5);
        rows(log, 12, 1, 2);
        log.flush();
        const own = page(store, 12);
        await happens(parent.store);
        for (const blkno of [0, 1])
          for (const read of [
            () => page(store, blkno),
            () => store.getPages(rel, 0, blkno, 8, at),
            () => basePages(store, rel, 0, blkno, 1, at),
            () => store.versions({ ...rel, fork: 0, blkno }, at),
            () => store.relationSize(rel, 0, at),
            () => finish(store.relationsInSteps(at, rel.spcOid, rel.dbOid)),
          ])
            assert.throws(read, { code: 'PAGE_PARENT_GONE', reaction: 'retry' });
        assert.ok(page(store, 12).equals(own), 'its own page');
        assert.equal(store.relationSize(rel, 0, store.appliedLsn), 13);
        await directory.close(store);
        await directory.close(parent.store);
      });

    it('is reopened, or taken back, a branch continues', async () => {
      const parent = await filled(3);
      const { store } = await branch(parent, { pageCachePages: 0 });
      const then = stateOf(store, store.appliedLsn);
      const same = (): void => assert.equal(difference(then, stateOf(store, store.appliedLsn)), null);
      await parent.store.openAgain();
      same();
      const aside = `${parent.store.dir}-aside`;
      await parent.store.openAgain(aside);
      assert.throws(same);
      await parent.store.takeBack(aside);
      same();
      await directory.close(store);
      const alone = await directory.store(path.basename(store.dir));
      assert.throws(() => page(alone, 0), { code: 'PAGE_PARENT_GONE' });
      assert.equal(alone.sharedFrom?.lsn, alone.appliedLsn);
      await directory.close(alone);
      await directory.close(parent.store);
    });
  });

  describe('rebuilt from another node when the parent has moved on,', () => {
    const CLOG_PAGE = 61;

    /** A branch and its parent, both changed since, and the beginnings of a copy that shares with that parent. */
    async function changed(): Promise<{ parent: Volume; child: Volume; begin: () => Promise<PageRebuild> }> {
      const parent = await filled(30);
      parent.log.clogZero(CLOG_PAGE);
      parent.log.commit(CLOG_PAGE * XIDS_PER_CLOG_PAGE + 4);
      parent.log.clogZero(CLOG_PAGE + 32);
      parent.log.flush();
      const child = await branch(parent);
      const upTo = child.store.appliedLsn;
      rows(parent.log, 7, 4, 6);
      rows(parent.log, 30, 1, 3);
      parent.log.flush();
      vacuumed(parent.store);
      rows(child.log, 5, 4, 6);
      child.log.truncate(rel, 20);
      child.log.clogTruncate(CLOG_PAGE + 32);
      child.log.flush();
      const at = child.store.appliedLsn;
      const begin = async (): Promise<PageRebuild> => {
        const store = await directory.store(`volume-${count++}`, {}, parent.store);
        const control = child.store.controlSnapshot(at)!.state;
        const shared = pointAgain(parent.store, 'again', upTo);
        return PageRebuild.begin(store, at, finish(baseRowsInSteps(child.store, at)), control, shared);
      };
      return { parent, child, begin };
    }

    /** Returns the blocks that had to be copied. */
    function copy(rebuild: PageRebuild, from: PageStore): number[] {
      const copied: number[] = [];
      for (const step of rebuild.steps(100)) {
        const images = imagesFor(step, from, rebuild.lsn, rebuild.known(step));
        rebuild.put(step, images);
        copied.push(...images.map(({ blkno }) => blkno));
      }
      return copied;
    }

    it('hold only the pages that differ, and bring back none that was cut', async () => {
      const { parent, child, begin } = await changed();
      const rebuild = await begin();
      assert.deepEqual(copy(rebuild, child.store), [5, 7]);
      rebuild.finish();
      const { store } = rebuild;
      const same = (): void => {
        const at = child.store.appliedLsn;
        assert.equal(difference(stateOf(child.store, at), stateOf(store, at)), null);
      };
      same();
      // Pages in between are not written, nor is a page of transactions begun before it is used.
      rows(child.log, 25, 1, 3);
      child.log.commit(CLOG_PAGE * XIDS_PER_CLOG_PAGE + 8);
      child.log.flush();
      new Ingester(store, { secret: null }).ingestBatch(child.log.records.slice(-4));
      assert.ok(page(store, 22).equals(Buffer.alloc(8192)), 'a page that was cut came back');
      same();
      vacuumed(store);
      vacuumed(parent.store);
      same();
      for (const each of [store, child.store, parent.store]) await directory.close(each);
    });

    it('are empty for all readers until all is there, also after a restart', async () => {
      const { parent, child, begin } = await changed();
      let { store } = await begin();
      await directory.close(store);
      store = await directory.store(path.basename(store.dir), {}, parent.store);
      assert.deepEqual([store.appliedLsn, store.horizon], [0, 0]);
      assert.equal(store.controlSnapshot(store.appliedLsn), null);
      const rebuild = finish(PageRebuild.resumeInSteps(store))!;
      copy(rebuild, child.store);
      rebuild.finish();
      assert.deepEqual([store.appliedLsn, store.horizon], [rebuild.lsn, rebuild.lsn]);
      for (const each of [store, child.store, parent.store]) await directory.close(each);
    });

    it('wait for the parent, and start over when it gives up its pages', async () => {
      const { parent, child, begin } = await changed();
      const later = lsn(parent.store.appliedLsn + 8);
      assert.throws(() => pointAgain(parent.store, 'later', later), {
        code: 'PAGE_NOT_APPLIED',
        reaction: 'retry',
      });
      const rebuild = await begin();
      copy(rebuild, child.store);
      assert.equal(rebuild.isOrphan, false);
      releasePoint(parent.store, 'again');
      assert.equal(rebuild.isOrphan, true);
      assert.throws(() => rebuild.finish(), { code: 'PAGE_PARENT_GONE' });
      assert.equal(rebuild.store.appliedLsn, 0);
      for (const each of [rebuild.store, child.store, parent.store]) await directory.close(each);
    });
  });

  it("survive the parent's death at any moment of garbage collection, even after a point is released", async () => {
    // Memtables so large that RocksDB does not flush by itself.
    const parent = await filled(12, { memtableBytes: 256 << 20, coalesce: { kind: 'lazy' } });
    const { store, log } = parent;
    const child = await branch(parent);
    const { dir, appliedLsn: at } = child.store;
    const then = stateOf(child.store, at);
    await directory.close(child.store);
    for (let blkno = 0; blkno < 12; blkno += 2) rows(log, blkno, 4, 14);
    log.truncate(rel, 7);
    log.create({ ...rel, relNumber: 1 });
    log.flush();
    const second = retain(store, 'second');
    log.drop(rel);
    log.flush();
    store.sync();
    let moments = 0;
    const vacuum = new GarbageCollector(store, 5);
    for (const round of ['kept', 'second given up'] as const) {
      if (round !== 'kept') releasePoint(store, 'second');
      vacuum.begin(store.appliedLsn);
      for (let done = false; !done; moments++) {
        done = vacuum.slice(() => true);
        if (moments % 4 !== 0) await store.flush();
        if (moments % 3 !== 0 && !done) continue;
        const survivor = await directory.crashed(store, `died-${moments}`);
        const reader = await directory.store(path.basename(dir), {}, survivor);
        assert.equal(difference(then, stateOf(reader, at)), null, `${round}, moment ${moments}`);
        if (round === 'kept') assert.equal(survivor.relationSize(rel, 0, second), 7);
        // The next pass ends what this one began.
        vacuumed(survivor);
        assert.equal(difference(then, stateOf(reader, at)), null, `${round}, moment ${moments}, cleaned`);
        await directory.close(reader);
        releasePoint(survivor, NAME);
        releasePoint(survivor, 'second');
        vacuumed(survivor);
        assert.equal(keysIn(survivor, KeySpace.page) + keysIn(survivor, KeySpace.held), 0);
        await directory.close(survivor);
        await fs.rm(survivor.dir, { recursive: true });
      }
    }
    assert.ok(moments > 10, `only ${moments} moments`);
    await directory.close(store);
  });

  it('show a repair of the parent in a branch, and keep the page as of its point', async () => {
    const good = await filled(2);
    const bad = await filled(2);
    const run: ScrubRun = { kind: 'pages', rel, fork: 0, first: 0, count: 2 };
    const { db, cache } = bad.store.parts;
    const key = new PageVersionKey().setPage(rel, 0, 0);
    const wrong = (): void => {
      const batch = db.batch();
      batch.put(key.set(bad.store.appliedLsn, Kind.image), Buffer.alloc(8192, 7));
      batch.write(true);
      cache.clear();
    };
    wrong();
    const child = await branch(bad);
    const at = child.store.appliedLsn;
    assert.ok(!page(child.store, 0).equals(page(good.store, 0)));
    new PageScrub(bad.store).replace(run, basePages(good.store, rel, 0, 0, 1, at)[0]!, at);
    assert.ok(page(child.store, 0).equals(page(good.store, 0)));

    for (const { log } of [good, bad]) {
      rows(log, 0, 4, 6);
      log.flush();
    }
    wrong();
    const later = good.store.appliedLsn;
    new PageScrub(bad.store).replace(run, basePages(good.store, rel, 0, 0, 1, later)[0]!, later);
    vacuumed(bad.store);
    assert.ok(page(bad.store, 0).equals(page(good.store, 0)));
    assert.deepEqual(new PageScrub(child.store).digest(run, at), new PageScrub(good.store).digest(run, at));

    // The branch's other nodes say that it was never written.
    new PageScrub(child.store).replace(run, { blkno: 1, version: lsn(0), image: Buffer.alloc(0) }, at);
    assert.ok(page(child.store, 1).equals(Buffer.alloc(8192)));
    for (const { store } of [child, good, bad]) await directory.close(store);
  });
});
