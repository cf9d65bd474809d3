/**
 * A copy of a database that is not deferred: in steps, with a crash after any of them, and in place of one that was there
 * before.
 */
import assert from 'node:assert/strict';
import type { Lsn } from '../../../src/engine/lsn.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import { GarbageCollector } from '../../../src/engine/pages/upkeep/garbage-collector.js';
import { ForkNumber, type WalRecord } from '../../../src/engine/wal/types.js';
import { StoreDirectory } from './recorded-log.js';
import { difference, stateOf, type Questions } from './volume-state.js';
import { importNothing, rel, WrittenLog } from './written-log.js';

const RELATIONS = 3;
const BLOCKS = 8;
const SOURCE = { dbOid: rel.dbOid, spcOid: rel.spcOid };
const TARGET = { dbOid: 77, spcOid: rel.spcOid };
const inDatabase = (database: typeof SOURCE, i: number) => ({ ...database, relNumber: rel.relNumber + i });
/** The target's pages, whether its relations exist or not. */
const QUESTIONS: Questions = {
  forks: Array.from({ length: RELATIONS }, (_, i) => ({
    ...inDatabase(TARGET, i),
    fork: ForkNumber.main,
    blocks: BLOCKS + 1,
  })),
  slru: [],
};
const never = (): boolean => false;

describe('the copy of a database in the page store', function () {
  this.timeout(60_000);
  let directory: StoreDirectory;
  let earlier: WalRecord[];
  let copy: WalRecord;
  let later: WalRecord[];
  /** A store that made the copy in one go. */
  let whole: PageStore;

  async function emptyVolume(name: string): Promise<PageStore> {
    const store = await directory.store(name);
    importNothing(store);
    store.parts.copies.depthMax = 0;
    return store;
  }

  before(async () => {
    directory = await StoreDirectory.create();
    whole = await emptyVolume('whole');
    const log = new WrittenLog(new Ingester(whole, { secret: null }));
    for (const database of [SOURCE, TARGET])
      for (let i = 0; i < RELATIONS; i++) {
        log.create(inDatabase(database, i));
        // One of them is empty, and each has a page that was never written.
        for (let blkno = 0; i > 0 && blkno < BLOCKS; blkno++)
          if (blkno !== i)
            log.insert(inDatabase(database, i), blkno, 1, `of ${database.dbOid}: ${i}, ${blkno}`);
      }
    // The target existed before, with more than it will have: garbage collection must not mistake the new
    // pages for the old ones.
    log.drop(...Array.from({ length: RELATIONS }, (_, i) => inDatabase(TARGET, i)));
    log.flush();
    const copied = log.records.length;
    log.copyDatabase(SOURCE, TARGET);
    log.flush();
    for (const database of [SOURCE, TARGET]) log.insert(inDatabase(database, 1), 0, 2, 'after the copy');
    log.flush();
    earlier = log.records.slice(0, copied);
    copy = log.records[copied]!;
    later = log.records.slice(copied + 1);
  });
  after(() => directory.destroy());

  const same = (store: PageStore, at: Lsn): void =>
    assert.equal(difference(stateOf(whole, at, QUESTIONS), stateOf(store, at, QUESTIONS)), null);

  it('is invisible before its record, and then the same as a copy in one go', async () => {
    const store = await emptyVolume('steps');
    const ingester = new Ingester(store, { secret: null });
    ingester.put(earlier);
    const ahead = ingester.copyAhead(copy)!;
    const begin = store.appliedLsn;
    assert.equal(begin, earlier.at(-1)!.endLsn, 'the earlier records are written');
    let steps = 0;
    for (; !ahead.done; steps++) {
      ahead.step(() => true);
      same(store, begin);
    }
    assert.ok(steps > 2, `${steps} steps`);
    ingester.put([copy]);
    ingester.write();
    same(store, copy.endLsn);
    assert.ok(
      store.getPage({ ...inDatabase(TARGET, 2), fork: 0, blkno: 5 }, copy.endLsn).includes('of 5: 2, 5'),
    );
    assert.equal(ingester.copyAhead(copy), null, 'a record that was put already');
    ingester.ingestBatch(later);
    same(store, later.at(-1)!.endLsn);
  });

  it('survives a crash after any step and garbage collection after it, and is repeated', async () => {
    for (let crashAfter = 0, crashed = true; crashed; crashAfter++) {
      const name = `crash-${crashAfter}`;
      const store = await emptyVolume(name);
      const ingester = new Ingester(store, { secret: null });
      ingester.put(earlier);
      const ahead = ingester.copyAhead(copy)!;
      for (let i = 0; i < crashAfter; i++) ahead.step(() => true);
      crashed = !ahead.done;
      await directory.close(store);

      const again = await directory.store(name);
      // Pages of the interrupted copy are left over, whichever way it is made now.
      again.parts.copies.depthMax = crashAfter % 2;
      same(again, again.appliedLsn);
      const vacuum = new GarbageCollector(again);
      vacuum.begin(again.appliedLsn);
      while (!vacuum.slice(never));
      const newer = new Ingester(again, { secret: null });
      const anew = newer.copyAhead(copy)!;
      while (!anew.done) anew.step(never);
      newer.put([copy]);
      newer.write();
      same(again, copy.endLsn);
      newer.ingestBatch(later);
      same(again, later.at(-1)!.endLsn);
      await directory.close(again);
    }
  });
});
