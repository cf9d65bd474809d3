/** The applied LSN of a page store goes back when it is reopened. No reader then gets an answer for a later LSN. */
import assert from 'node:assert/strict';
import { lsn, type Lsn } from '../../../src/engine/lsn.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { markerKey } from '../../../src/engine/pages/rows/keys.js';
import { finish } from '../../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import { basePages, baseRowsInSteps, baseSlruPages } from '../../../src/engine/pages/upkeep/base.js';
import { groupBlocksInSteps } from '../../../src/engine/pages/upkeep/group-sizes.js';
import { PageScrub } from '../../../src/engine/pages/upkeep/scrub.js';
import { retainPoint, shareFrom } from '../../../src/engine/pages/upkeep/share.js';
import { StoreDirectory } from './recorded-log.js';
import { controlAt, importNothing, rel, WrittenLog } from './written-log.js';
import { partsInSteps } from '../../helpers/store-parts.js';

const RELATIONS = 40;
const PAGE = { ...rel, fork: 0, blkno: 1 };
const RUN = { kind: 'pages', rel, fork: 0, first: 0, count: 2 } as const;

const READS: Record<string, (store: PageStore, at: Lsn) => unknown> = {
  pages: (store, at) => store.getPages(rel, 0, 0, 2, at),
  'an SLRU page': (store, at) => store.getSlruPage('xact', 0, at),
  'a size': (store, at) => store.relationSize(rel, 0, at),
  'the control state': (store, at) => store.controlSnapshot(at),
  versions: (store, at) => store.versions(PAGE, at),
  'pages for a copy': (store, at) => basePages(store, rel, 0, 0, 2, at),
  'SLRU pages for a copy': (store, at) => baseSlruPages(store, 'xact', 0, 1, at),
  'a digest': (store, at) => new PageScrub(store).digest(RUN, at),
  'the range of a scrub': (store, at) => new PageScrub(store).clip(RUN, at),
  'a repair': (store, at) =>
    new PageScrub(store).replace(RUN, { blkno: 1, version: at, image: Buffer.alloc(0) }, at),
  'a point': (store, at) => retainPoint(store, 'child', at, controlAt(at)),
};

const LONG_READS: Record<string, (store: PageStore, at: Lsn) => Generator<void, unknown>> = {
  'a manifest': (store, at) => store.manifestInSteps(at),
  'the relations of a database': (store, at) => store.relationsInSteps(at, rel.spcOid, rel.dbOid),
  'the rows for a copy': (store, at) => baseRowsInSteps(store, at),
  'the parts of a copy': (store, at) => partsInSteps(store, at),
  'the ranges of a scrub': (store, at) => new PageScrub(store).runsInSteps(at, 16),
  'the digest of the rows': (store, at) => new PageScrub(store).rowsInSteps(at),
};

describe('a page store that is reopened', function () {
  this.timeout(60_000);
  let directory: StoreDirectory;
  let store: PageStore;
  let log: WrittenLog;
  let at: Lsn;
  let copies = 0;

  beforeEach(async () => {
    directory = await StoreDirectory.create();
    store = await directory.store('store');
    importNothing(store);
    log = new WrittenLog(new Ingester(store, { secret: null }));
    for (const blkno of [0, 1]) {
      store.sync();
      for (let i = 0; i < RELATIONS; i++)
        log.insert({ ...rel, relNumber: rel.relNumber + i }, blkno, 1, 'row');
      log.flush();
    }
    at = store.appliedLsn;
  });
  afterEach(() => directory.destroy());

  async function loseUnflushed(): Promise<void> {
    const flushed = await directory.crashed(store, `copy-${copies++}`);
    await directory.close(flushed);
    await store.takeBack(flushed.dir);
    assert.ok(store.appliedLsn < at);
  }

  function replay(): void {
    log.ingester.reload();
    log.ingester.ingestBatch(log.records);
    assert.equal(store.appliedLsn, at);
  }

  function begun(steps: Generator<void, unknown>, name: string): Generator<void, unknown> {
    assert.equal(steps.next().done, false, name);
    return steps;
  }

  it('refuses every read as of an LSN that it has lost', async () => {
    await loseUnflushed();
    const refusal = { code: 'PAGE_NOT_APPLIED' };
    for (const [name, read] of Object.entries(READS)) assert.throws(() => read(store, at), refusal, name);
    for (const [name, read] of Object.entries(LONG_READS))
      assert.throws(() => finish(read(store, at)), refusal, name);
  });

  for (const isReplayed of [false, true])
    it(`ends the long reads in progress${isReplayed ? ', also if it has applied their LSN again' : ''}`, async () => {
      const reads = Object.entries<(typeof LONG_READS)[string]>({
        ...LONG_READS,
        'the sizes of groups': () => groupBlocksInSteps(store, { stripeBlocks: 4, groups: 8 }),
      }).map(([name, read]) => ({
        name,
        read,
        whole: finish(read(store, at)),
        steps: begun(read(store, at), name),
      }));
      await loseUnflushed();
      if (isReplayed) replay();
      const code = isReplayed ? 'NODE_STORE_BUSY' : 'PAGE_NOT_APPLIED';
      for (const { name, steps } of reads) assert.throws(() => finish(steps), { code }, name);
      replay();
      for (const { name, read, whole } of reads) assert.deepEqual(finish(read(store, at)), whole, name);
    });

  it('knows how far it had been applied', async () => {
    await loseUnflushed();
    assert.equal(store.formerLsn, at);
    await store.openAgain();
    assert.equal(store.formerLsn, at);
    store.flushAfterReplay(lsn(2 ** 40));
    assert.ok(store.formerLsn - store.appliedLsn <= 64 << 20, 'no more than fits into memory');
  });

  it('lends no pages to a branch after a crash in the middle of being emptied', async () => {
    retainPoint(store, 'child', at, store.controlSnapshot(at)!.state);
    const child = await directory.store('child', {}, store);
    finish(shareFrom(child, store, 'child', at));
    assert.equal(child.relationSize(rel, 0, at), 2);
    const batch = store.parts.db.batch();
    batch.delete(markerKey());
    batch.write(true);
    await store.openAgain();
    assert.throws(() => child.getPage(PAGE, at), { code: 'PAGE_PARENT_GONE' });
  });
});
