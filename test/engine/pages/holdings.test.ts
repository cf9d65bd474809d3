/** Fills and drops of groups, in cases that the random histories of holdings-model.test.ts hardly ever reach. */
import assert from 'node:assert/strict';
import { finish } from '../../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import { deleteDroppedInSteps, dropGroups } from '../../../src/engine/pages/upkeep/drop.js';
import { GroupFill } from '../../../src/engine/pages/upkeep/fill.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { branchOf, emptyVolume, imagesFor, type Volume } from './branched-volume.js';
import { StoreDirectory } from './recorded-log.js';
import { rel } from './written-log.js';

const ONE_GROUP = { stripeBlocks: 64, groups: 1 };

function drop(store: PageStore): void {
  store.holdings.divide(ONE_GROUP);
  dropGroups(store, [0]);
  finish(deleteDroppedInSteps(store));
}

function fill(store: PageStore, source: PageStore): void {
  const filling = GroupFill.begin(store, [0]);
  for (let round; (round = finish(filling.roundInSteps()));)
    for (const step of round.steps(64))
      filling.put(step, imagesFor(step, source, step.lsn, filling.known(step)));
  assert.ok(finish(filling.finishInSteps()));
}

const pageOf = (store: PageStore, blkno: number): Buffer =>
  store.getPage({ ...rel, fork: 0, blkno }, store.appliedLsn);

describe('a store whose groups come and go', () => {
  let directory: StoreDirectory;
  beforeEach(async () => {
    directory = await StoreDirectory.create();
  });
  afterEach(() => directory.destroy());

  /** A volume with one row on each of these blocks. */
  async function volumeWith(name: string, ...blocks: number[]): Promise<Volume> {
    const volume = await emptyVolume(directory, name, { coalesce: { kind: 'eager' } });
    volume.log.create(rel);
    for (const blkno of blocks) volume.log.insert(rel, blkno, 1, 'first');
    volume.log.flush();
    return volume;
  }

  it('makes no image from a page that ingest kept in memory before its group was dropped', async () => {
    const [whole, own] = [await volumeWith('whole', 0), await volumeWith('own', 0)];
    drop(own.store);
    for (const { log } of [whole, own]) {
      log.insert(rel, 0, 2, 'missed');
      log.flush();
    }
    fill(own.store, whole.store);
    for (const { log } of [whole, own]) {
      log.visible(rel, 0);
      log.flush();
    }
    assert.ok(pageOf(own.store, 0).equals(pageOf(whole.store, 0)));
  });

  it("does not show the parent's page in a long gap, after a branch has truncated it", async () => {
    const parent = await volumeWith('parent', 700, 1400);
    const whole = await volumeWith('whole', 700, 1400);
    const { store } = await branchOf(parent, directory, 'branch');
    const ingester = new Ingester(store, { secret: null });
    drop(store);
    // Each is too short for a floor, which would hide the page by itself.
    for (const blocks of [700, 1]) whole.log.truncate(rel, blocks);
    whole.log.flush();
    ingester.ingestBatch(whole.log.records);
    fill(store, whole.store);
    whole.log.insert(rel, 1401, 1, 'after the gap');
    ingester.ingestBatch(whole.log.records);
    assert.ok(pageOf(store, 1400).equals(Buffer.alloc(8192)));
  });

  it('refuses an old read of a block that was truncated during its absence, and has come back empty', async () => {
    const [whole, own] = [await volumeWith('whole', 0, 1), await volumeWith('own', 0, 1)];
    const before = own.store.appliedLsn;
    drop(own.store);
    for (const { log } of [whole, own]) {
      log.truncate(rel, 1);
      log.flush();
    }
    fill(own.store, whole.store);
    own.log.insert(rel, 2, 1, 'after the gap');
    own.log.flush();
    own.store.raiseHorizon(own.store.appliedLsn);
    assert.throws(() => own.store.getPage({ ...rel, fork: 0, blkno: 1 }, before), {
      code: 'PAGE_GONE_BY_GC',
    });
  });

  it('ends a fill or a deletion that another has overtaken, even at the same LSN', async () => {
    const [whole, { store }] = [await volumeWith('whole', 0), await volumeWith('own', 0)];
    store.holdings.divide(ONE_GROUP);
    dropGroups(store, [0]);
    const deleting = deleteDroppedInSteps(store);
    deleting.next();
    drop(store);
    const abandoned = GroupFill.begin(store, [0]);
    assert.throws(() => deleting.next(), { code: 'NODE_STORE_BUSY' });
    drop(store);
    GroupFill.begin(store, [0]);
    assert.throws(() => finish(abandoned.roundInSteps()), { code: 'NODE_STORE_BUSY' });
    drop(store);
    fill(store, whole.store);
    assert.ok(pageOf(store, 0).equals(pageOf(whole.store, 0)));
  });
});
