/** The list of relations that is kept with each batch equals a scan of all forks, at any LSN. */
import assert from 'node:assert/strict';
import path from 'node:path';
import type { Lsn } from '../../../src/engine/lsn.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { KeySpace, markerKey } from '../../../src/engine/pages/rows/keys.js';
import { unpackForks } from '../../../src/engine/pages/rows/packed-forks.js';
import { finish } from '../../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import type { RelationFork } from '../../../src/engine/pages/types.js';
import { random } from '../../chaos/random.js';
import { RandomHistory, RELATIONS } from './random-history.js';
import { StoreDirectory } from './recorded-log.js';
import { importNothing, rel, START, WrittenLog } from './written-log.js';
import { THOROUGH } from '../../helpers/thorough.js';

/** A marker as a release without the list writes it. */
const OLD_MARKER = 24;

describe('list of relations', function () {
  this.timeout(60_000);
  let directory: StoreDirectory;
  before(async () => {
    directory = await StoreDirectory.create();
  });
  after(() => directory.destroy());

  async function empty(name: string): Promise<{ store: PageStore; log: WrittenLog }> {
    const store = await directory.store(name);
    importNothing(store);
    return { store, log: new WrittenLog(new Ingester(store, { secret: null })) };
  }

  const ofDatabase = (store: PageStore, at: Lsn, { spcOid, dbOid }: typeof rel): RelationFork[] =>
    unpackForks(finish(store.relationsInSteps(at, spcOid, dbOid)));

  function assertSame(store: PageStore, at: Lsn): void {
    const all = finish(store.parts.forks.listInSteps(at));
    assert.deepEqual(store.manifest(at).relations, all);
    for (const dbOid of [5, 6])
      assert.deepEqual(
        ofDatabase(store, at, { ...rel, dbOid }),
        all.filter((fork) => fork.dbOid === dbOid),
      );
  }

  const rows = (store: PageStore): number =>
    store.parts.db.keys(Buffer.from([KeySpace.relations]), Buffer.from([KeySpace.relations + 1]), 1e6).length;

  it('matches the forks after more changes than it remembers', async () => {
    const { store, log } = await empty('many');
    const ends: Lsn[] = [];
    for (let batch = 0; batch < 7; batch++) {
      for (let i = 0; i < 10_000; i++) log.create({ ...rel, relNumber: 20_000 + 10_000 * batch + i });
      log.flush();
      ends.push(store.appliedLsn);
    }
    const [forgotten, remembered] = [ends[0]!, ends[3]!];
    const { since } = store.parts.forks.recent;
    assert.ok(forgotten < since && since < remembered);
    assert.deepEqual(
      [forgotten, remembered].map((at) => ofDatabase(store, at, rel).length),
      [10_000, 40_000],
    );
    await directory.close(store);
  });

  it('matches the forks at each end of a record, across restarts', async () => {
    for (let seed = 1; seed <= (THOROUGH ? 6 : 2); seed++) {
      const { log, ...made } = await empty(`random-${seed}`);
      let { store } = made;
      // In several rows, and in the order of numbers as well as of databases.
      const apart = RELATIONS.map((each, i) => ({ ...each, dbOid: 5 + (i % 2), relNumber: 900 + 700 * i }));
      const history = new RandomHistory(log, random(seed), apart);
      assertSame(store, START);
      for (let batch = 0; batch < 30; batch++) {
        history.grow(12);
        log.flush();
        assertSame(store, store.appliedLsn);
      }
      for (const end of history.ends) assertSame(store, end);
      const known = store.manifest(store.appliedLsn).relations;
      await directory.close(store);
      store = await directory.store(`random-${seed}`);
      assert.ok(store.parts.relations.isWhole, 'nothing is gathered again after a restart');
      assert.deepEqual(store.manifest(store.appliedLsn).relations, known);
      for (const end of history.ends) assertSame(store, end);
      await directory.close(store);
    }
  });

  it('has copies of databases, and loses dropped ones with their rows', async () => {
    const { store, log } = await empty('databases');
    assert.ok(store.parts.relations.isWhole, 'from the import on');
    const relations = Array.from({ length: 3000 }, (_, i) => ({ ...rel, relNumber: 16384 + 3 * i }));
    for (const each of relations) log.create(each);
    log.flush();
    assertSame(store, store.appliedLsn);
    const before = rows(store);
    const [source, target] = [5, 77].map((dbOid) => ({ dbOid, spcOid: rel.spcOid })) as [
      { dbOid: number; spcOid: number },
      { dbOid: number; spcOid: number },
    ];
    log.copyDatabase(source, target);
    log.flush();
    assertSame(store, store.appliedLsn);
    assert.equal(store.manifest(store.appliedLsn).relations.length, 2 * relations.length);
    const copied = store.appliedLsn;
    log.drop(...relations);
    log.flush();
    assertSame(store, store.appliedLsn);
    assertSame(store, copied);
    assert.equal(rows(store), before, 'the rows of the copy are gone');
    await directory.close(store);
  });

  it('is returned for an unchanged database while the horizon moves', async () => {
    const { store, log } = await empty('moving');
    const other = { ...rel, dbOid: 6 };
    for (let i = 0; i < 3000; i++) log.create({ ...other, relNumber: 20_000 + i });
    log.create(rel);
    log.flush();
    const before = store.appliedLsn;
    const known = ofDatabase(store, before, other);
    // First it passes the LSN of the listing, and then the horizon that the listing has begun with.
    for (const item of [1, 2]) {
      const listing = store.relationsInSteps(before, other.spcOid, other.dbOid);
      assert.equal(listing.next().done, false);
      log.insert(rel, 0, item, 'a row');
      log.flush();
      store.raiseHorizon(store.appliedLsn);
      assert.deepEqual(unpackForks(finish(listing)), known);
    }
    await directory.close(store);
  });

  it('is returned for a database before the horizon, if the database has not changed since', async () => {
    const { store, log } = await empty('past');
    const other = { ...rel, dbOid: 6 };
    for (let i = 0; i < 100; i++) log.create({ ...other, relNumber: 20_000 + i });
    log.create(rel);
    log.flush();
    const before = store.appliedLsn;
    const known = ofDatabase(store, before, other);
    assert.equal(known.length, 100);
    log.insert(rel, 0, 1, 'a row');
    log.flush();
    store.raiseHorizon(store.appliedLsn);
    assert.deepEqual(ofDatabase(store, before, other), known);
    assert.throws(() => ofDatabase(store, before, rel), { code: 'PAGE_GONE_BY_GC' });
    await directory.close(store);
  });

  it('is right while ingest continues between the steps in which it is made and read', async () => {
    const { store, log } = await empty('steps');
    const many = Array.from({ length: 20_000 }, (_, i) => ({ ...rel, relNumber: 16384 + 40 * i }));
    for (const each of many) log.create(each);
    log.flush();
    let next = 0;
    const change = (): void => {
      // No reader sees the unwritten half of a batch yet.
      log.drop(many[next]!);
      log.insert(many[19_999 - next]!, 0, 1, 'a row');
      log.flush();
      log.create({ ...rel, dbOid: next % 2 === 0 ? 4 : 9, relNumber: 16384 + 500 * next++ });
      log.ingester.put(log.records.slice(-1));
    };
    for (const what of ['made', 'read']) {
      const at = store.appliedLsn;
      const expected = finish(store.parts.forks.listInSteps(at));
      const steps = store.manifestInSteps(at);
      let step = steps.next();
      let count = 0;
      for (; !step.done; step = steps.next(), count++) if (count < 100) change();
      assert.ok(count > 1, `${count} steps`);
      assert.deepEqual(unpackForks(step.value.relations), expected, what);
      assert.ok(store.parts.relations.isWhole);
      assertSame(store, store.appliedLsn);
      log.flush();
      assertSame(store, store.appliedLsn);
    }
    await directory.close(store);
  });

  it('is rebuilt after a release that does not maintain it', async () => {
    let { store, log } = await empty('older');
    log.create(rel);
    log.flush();
    assertSame(store, store.appliedLsn);
    // As that release does: other forks, the rows as they were, and a marker without the list's flag.
    const { db } = store.parts;
    const key = Buffer.from([KeySpace.relations]);
    const kept = db.range(key, Buffer.from([KeySpace.relations + 1]));
    log.drop(rel);
    log.create({ ...rel, dbOid: 6 });
    log.flush();
    const batch = db.batch();
    for (const each of db.keys(key, Buffer.from([KeySpace.relations + 1]), 100)) batch.delete(each);
    for (let i = 0; i < kept.length; i += 2) batch.put(kept[i]!, kept[i + 1]!);
    batch.put(markerKey(), db.get(markerKey())!.subarray(0, OLD_MARKER));
    batch.write(true);
    await directory.close(store);
    store = await directory.store(path.basename(store.dir));
    assert.ok(!store.parts.relations.isWhole);
    assertSame(store, store.appliedLsn);
    assert.deepEqual(
      store.manifest(store.appliedLsn).relations.map(({ dbOid }) => dbOid),
      [6],
    );
    assert.ok(store.parts.relations.isWhole);
    assert.equal(rows(store), 1);
    log = new WrittenLog(new Ingester(store, { secret: null }), log.records.at(-1));
    log.create(rel);
    log.flush();
    assertSame(store, store.appliedLsn);
    assert.deepEqual(finish(store.parts.forks.listInSteps(store.appliedLsn)).length, 2);
    await directory.close(store);
  });
});
