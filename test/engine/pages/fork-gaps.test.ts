/** A missing fork costs one search for many of its neighbours, and an existing one is found. */
import assert from 'node:assert/strict';
import type { Lsn } from '../../../src/engine/lsn.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import type { Fork } from '../../../src/engine/pages/versions/forks.js';
import { ForkNumber, type RelFileLocator } from '../../../src/engine/wal/types.js';
import { random } from '../../chaos/random.js';
import { StoreDirectory } from './recorded-log.js';
import { importNothing, rel, WrittenLog } from './written-log.js';

const TABLES = 300;
const table = (i: number, dbOid = rel.dbOid): RelFileLocator => ({
  ...rel,
  dbOid,
  relNumber: rel.relNumber + i,
});

/** Counts range reads from now on. */
function countReads(store: PageStore): () => number {
  const { db } = store.parts;
  const range = db.range.bind(db);
  let reads = 0;
  db.range = (...given) => (reads++, range(...given));
  return () => reads;
}

describe('the search for forks in the page store', function () {
  this.timeout(60_000);
  let directory: StoreDirectory;
  before(async () => {
    directory = await StoreDirectory.create();
  });
  after(() => directory.destroy());

  it('costs few reads for new tables, and for forks that dropped ones never had', async () => {
    const store = await directory.store('count');
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    const created = countReads(store);
    for (let i = 0; i < TABLES; i++) {
      log.create(table(i));
      log.insert(table(i), 0, 1, 'a row');
      log.flush();
    }
    assert.ok(created() < TABLES / 10, `${created()} reads for ${TABLES} new tables`);
    store.parts.forks.forget();
    const dropped = countReads(store);
    for (let i = 0; i < TABLES; i++) {
      log.drop(table(i));
      log.flush();
    }
    // One read finds the table, one that it has nothing but a main fork; and there is the volume's state.
    assert.ok(dropped() <= 2 * TABLES + 5, `${dropped()} reads for ${TABLES} dropped tables`);
  });

  it('finds a table created in a gap, after the forks in memory were forgotten', async () => {
    const store = await directory.store('forgotten', { relationCacheEntries: 24 });
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    log.create(table(0));
    log.create(table(5));
    log.insert(table(5), 0, 1, 'a row');
    log.flush();
    for (let i = 0; i < 100; i++) {
      log.create(table(i, rel.dbOid + 1));
      log.flush();
    }
    assert.equal(store.relationSize(table(5), ForkNumber.main, store.appliedLsn), 1);
  });

  it('keeps no dropped table in memory, and still finds it as of an earlier LSN', async () => {
    const store = await directory.store('dropped');
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    const { forks } = store.parts;
    const inMemory = (i: number): Fork[] =>
      [ForkNumber.main, ForkNumber.vm].map((fork) => forks.current(table(i), fork));
    for (const i of [0, 1, 2]) {
      log.create(table(i));
      log.insert(table(i), 0, 1, 'a row');
    }
    log.flush();
    const before = store.appliedLsn;
    const [kept, dropped] = [inMemory(0), inMemory(1)];
    log.drop(table(1));
    log.drop(table(2));
    log.create(table(2));
    log.flush();
    const sizes = (at: Lsn): (number | null)[] =>
      [1, 2, 0].map((i) => store.relationSize(table(i), ForkNumber.main, at));
    assert.deepEqual(sizes(before), [1, 1, 1]);
    assert.deepEqual(sizes(store.appliedLsn), [null, 0, 1]);
    assert.ok(
      inMemory(0).every((fork) => kept.includes(fork)),
      'the existing table was evicted',
    );
    assert.ok(
      inMemory(1).every((fork) => !dropped.includes(fork)),
      'the dropped table was kept',
    );
    const { bytes } = kept[0]!.pageKey;
    assert.equal(bytes.buffer.byteLength, bytes.length, "a fork's key keeps no larger buffer alive");
  });

  it('does not keep a dropped table for a page that was waiting for an image', async () => {
    const store = await directory.store('waiting');
    importNothing(store);
    const ingester = new Ingester(store, { secret: null });
    const log = new WrittenLog(ingester);
    log.create(rel);
    for (let offset = 1; offset <= 40; offset++) log.insert(rel, 0, offset, 'a row');
    log.flush();
    store.getPage({ ...rel, fork: ForkNumber.main, blkno: 0 }, store.appliedLsn);
    log.drop(rel);
    log.flush();
    assert.equal(store.parts.counters.coalesceBacklog, 1);
    ingester.coalesce(1);
    const loaded = store.parts.forks.current(rel, ForkNumber.main);
    store.parts.forks.trim();
    assert.ok(store.parts.forks.current(rel, ForkNumber.main) !== loaded);
  });

  it('finds all that was created, dropped and created again, with a small cache of forks', async () => {
    const store = await directory.store('found', { relationCacheEntries: 24 });
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    const next = random(7);
    const pick = (below: number): number => Math.floor(next() * below);
    /** Blocks of the tables that exist. */
    const blocks = new Map<string, number>();
    const nameOf = ({ dbOid, relNumber }: RelFileLocator): string => `${dbOid}/${relNumber}`;
    for (let round = 0; round < 1500; round++) {
      const target = table(pick(TABLES), rel.dbOid + pick(2));
      const before = blocks.get(nameOf(target));
      if (before === undefined) {
        log.create(target);
        blocks.set(nameOf(target), 0);
      } else if (pick(3) > 0) {
        log.insert(target, before, 1, 'a row');
        blocks.set(nameOf(target), before + 1);
      } else {
        log.drop(target);
        blocks.delete(nameOf(target));
      }
      if (pick(4) > 0) continue;
      log.flush();
      for (let i = 0; i < 8; i++) {
        const asked = table(pick(TABLES), rel.dbOid + pick(2));
        const size = store.relationSize(asked, ForkNumber.main, store.appliedLsn);
        assert.equal(size, blocks.get(nameOf(asked)) ?? null, `round ${round}: ${nameOf(asked)}`);
      }
    }
  });
});
