/**
 * No work of a storage node holds its event loop for a time that grows with the number of relations. A turn of the
 * loop is measured in rows of the store and in the thread's processor time, which a busy machine does not change.
 * RELATIONS=100000 shows the real size, and prints the longest turns.
 */
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { setImmediate as turn } from 'node:timers/promises';
import { BaseWriter } from '../../src/archive/base/base-writer.js';
import type { BaseManifest } from '../../src/archive/base/page-index.js';
import { VolumeStore } from '../../src/archive/format/volume.js';
import { openStore } from '../../src/archive/stores/open.js';
import type { Lsn } from '../../src/engine/lsn.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { KeySpace, spaceKey } from '../../src/engine/pages/rows/keys.js';
import { ForkCursor } from '../../src/engine/pages/rows/packed-forks.js';
import { Rocks, RocksBatch } from '../../src/engine/pages/rows/rocks.js';
import { finish } from '../../src/engine/pages/rows/scan.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import type { DatabaseEntry } from '../../src/engine/pages/types.js';
import { PageRebuild } from '../../src/engine/pages/upkeep/rebuild.js';
import { digestOfExistingInSteps, PageScrub } from '../../src/engine/pages/upkeep/scrub.js';
import { retainPoint, shareFrom } from '../../src/engine/pages/upkeep/share.js';
import { GarbageCollector } from '../../src/engine/pages/upkeep/garbage-collector.js';
import { databasePrefix } from '../../src/engine/pages/versions/forks.js';
import type { WalRecord } from '../../src/engine/wal/types.js';
import { decodeBaseRows, encodeBaseRows, encodeManifest } from '../../src/net/codecs.js';
import { NodeState } from '../../src/storage/volume/archive/node-state.js';
import type { IngestLoop } from '../../src/storage/volume/pages/ingest-loop.js';
import { BaseService, PageService } from '../../src/storage/volume/pages/page-service.js';
import { takeSteps } from '../../src/storage/volume/take-steps.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { importNothing, rel, WrittenLog } from '../engine/pages/written-log.js';

const RELATIONS = Number(process.env['RELATIONS'] ?? 6000);
const ROWS_PER_TURN_MAX = 3000;
/** Far above the aim of 10 ms, because V8's garbage collection falls into some turns. */
const TURN_MS_MAX = 250;
const SOURCE = { spcOid: rel.spcOid, dbOid: rel.dbOid };
const COPY = { spcOid: rel.spcOid, dbOid: 77 };
const APPLIED = { waitApplied: () => Promise.resolve() } as unknown as IngestLoop;

const relation = (database: DatabaseEntry, i: number) => ({ ...database, relNumber: rel.relNumber + i });
const threadMs = (): number => parseInt(readFileSync('/proc/thread-self/schedstat', 'latin1'), 10) / 1e6;

/** Rows that any store has read or written. */
let rows = 0;

/** Counts the calls of a method in `rows`; returns the function that ends that. */
function counting<T extends object>(
  owner: T,
  name: keyof T,
  rowsOf: (result: unknown) => number,
): () => void {
  const original = owner[name] as (...args: unknown[]) => unknown;
  const counted = function (this: T, ...args: unknown[]): unknown {
    const result = original.apply(this, args);
    rows += rowsOf(result);
    return result;
  };
  Object.assign(owner, { [name]: counted });
  return () => Object.assign(owner, { [name]: original });
}

/** Runs the work, and checks each turn of the event loop meanwhile. */
async function inShortTurns<T>(what: string, work: () => Promise<T>): Promise<T> {
  const turns: number[] = [];
  let [mostRows, isOver] = [0, false];
  const watch = async (): Promise<void> => {
    while (!isOver) {
      const [rowsBefore, msBefore] = [rows, threadMs()];
      await turn();
      mostRows = Math.max(mostRows, rows - rowsBefore);
      const ms = threadMs() - msBefore;
      if (ms > 0) turns.push(ms);
    }
  };
  const watching = watch();
  const result = await work().finally(() => (isOver = true));
  await watching;
  const [longest = 0] = turns.sort((a, b) => b - a);
  const over = turns.filter((ms) => ms > 10).length;
  const total = Math.round(turns.reduce((sum, ms) => sum + ms, 0));
  const text = `${what}: ${total} ms in all, ${over} turns over 10 ms, the longest ${Math.round(longest)} ms, ${Math.round(mostRows)} rows at most`;
  if (process.env['RELATIONS']) console.log(`      ${text}`);
  assert.ok(mostRows <= ROWS_PER_TURN_MAX && longest <= TURN_MS_MAX, text);
  return result;
}

/** The number of forks in a list, and of their blocks. */
function sizeOf(packed: Buffer): [forks: number, blocks: number] {
  let [forks, blocks] = [0, 0];
  for (const fork = new ForkCursor(packed); fork.next(); forks++) blocks += fork.nblocks;
  return [forks, blocks];
}

describe(`a page store with ${RELATIONS} relations`, function () {
  this.timeout(60_000 + 10 * RELATIONS);
  /** Every second relation has a page. */
  const ALL = [RELATIONS, RELATIONS / 2];
  let directory: StoreDirectory;
  let store: PageStore;
  let log: WrittenLog;
  let earlier: Lsn;
  let undo: (() => void)[];

  const list = (of: PageStore, database: DatabaseEntry, lsn = of.appliedLsn): Promise<Buffer> =>
    new PageService(of, APPLIED, 0).relations({ ...database, lsn });

  /** The sizes in the list of relations, which must agree with the forks' versions. */
  async function listed(of: PageStore, database: DatabaseEntry, lsn = of.appliedLsn): Promise<number[]> {
    const forks = finish(of.parts.forks.listInSteps(lsn, database.spcOid, database.dbOid));
    const size = sizeOf(await inShortTurns('list', () => list(of, database, lsn)));
    assert.deepEqual(size, [forks.length, forks.reduce((sum, { nblocks }) => sum + nblocks, 0)]);
    return size;
  }

  /**
   * Ingests a record as IngestLoop does, but with one step in each turn. IngestLoop takes steps for 2 ms, in
   * which a fast machine reads more rows than a slow one.
   */
  async function ingest(ingester: Ingester, rec: WalRecord): Promise<void> {
    const long = ingester.copyAhead(rec)!;
    while (!long.done) {
      long.step(() => true);
      await turn();
    }
    ingester.put([rec]);
    ingester.write();
  }

  async function collectGarbage(): Promise<void> {
    const vacuum = new GarbageCollector(store);
    vacuum.begin(store.appliedLsn);
    while (!vacuum.slice(() => true)) await turn();
  }

  const keysOf = (space: number, database: DatabaseEntry): number => {
    const next = { ...database, dbOid: database.dbOid + 1 };
    return store.parts.db.keys(databasePrefix(space, database), databasePrefix(space, next), RELATIONS * 4)
      .length;
  };

  before(async () => {
    directory = await StoreDirectory.create();
    store = await directory.store('main', { memtableBytes: 128 << 20 });
    importNothing(store);
    log = new WrittenLog(new Ingester(store, { secret: null }));
    for (let i = 0; i < RELATIONS; i++) {
      const end = log.create(relation(SOURCE, i));
      if (i % 2 === 0) log.insert(relation(SOURCE, i), 0, 1, `row of ${i}`);
      if (i === RELATIONS * 0.8 - 1) earlier = end;
      if (i % 1000 === 999) log.flush();
    }
    log.flush();
    log.records.length = 0; // they would lengthen V8's garbage collection
    const length = (result: unknown): number => 1 + (result as unknown[]).length;
    undo = [
      counting(Rocks.prototype, 'range', (result) => length(result) / 2),
      counting(Rocks.prototype, 'keys', length),
      counting(Rocks.prototype, 'get', () => 1),
      counting(RocksBatch.prototype, 'put', () => 1),
      counting(RocksBatch.prototype, 'delete', () => 1),
      // Each makes all later reads slower, so a turn can afford few.
      counting(Rocks.prototype, 'deleteRange', () => ROWS_PER_TURN_MAX / 2),
    ];
  });
  after(async () => {
    for (const step of undo) step();
    await directory.destroy();
  });

  it('lists them, also as of an LSN before many changes, and before the horizon', async () => {
    assert.deepEqual(await listed(store, SOURCE), ALL);
    assert.deepEqual(await listed(store, SOURCE, earlier), [RELATIONS * 0.8, RELATIONS * 0.4]);
    const before = store.appliedLsn;
    await inShortTurns('start bundle', async () =>
      encodeManifest(await new PageService(store, APPLIED, 0).manifest(before)),
    );
    log.create(relation({ ...SOURCE, dbOid: 1 }, 0));
    log.ingester.ingestBatch(log.records.slice(-1));
    await inShortTurns('garbage collection', collectGarbage);
    assert.deepEqual(await listed(store, SOURCE, before), ALL);
  });

  it('serves them to a scrub and to a rebuild', async () => {
    const at = store.appliedLsn;
    const scrub = new PageScrub(store);
    const base = new BaseService(store, APPLIED, 0);
    const digest = await inShortTurns('digest', () => takeSteps(scrub.rowsInSteps(at, true)));
    await inShortTurns('runs of a scrub', () => takeSteps(scrub.runsInSteps(at, 64)));
    const sent = await inShortTurns('rows for a peer', async () =>
      decodeBaseRows(await encodeBaseRows(await base.rows(at))),
    );
    assert.deepEqual(
      await inShortTurns('their digest', () => takeSteps(digestOfExistingInSteps(sent))),
      digest,
    );
    const copy = await directory.store('rebuilt');
    const control = store.controlSnapshot(at)!.state;
    const rebuild = await inShortTurns('rebuild', () =>
      takeSteps(PageRebuild.beginInSteps(copy, at, sent, control)),
    );
    assert.equal(rebuild.pagesTotal, RELATIONS / 2);
  });

  it('makes a base backup, and one on top of it', async () => {
    const place = new VolumeStore(
      openStore({ url: `file://${directory.root}`, access: null }),
      'volume',
      null,
    );
    const options = {
      committedAt: 0,
      fileSecret: null,
      holders: { fetch: () => assert.fail('this store holds every page') },
      archived: () => Promise.resolve(),
      onStep: () => undefined,
    };
    const source = new NodeState(store, new BaseService(store, APPLIED, 0), store.appliedLsn, options);
    const write = (previous: BaseManifest | null): Promise<BaseManifest> =>
      inShortTurns('base backup', () => new BaseWriter(place, source, previous).write());
    const first = await write(null);
    const second = await write(first);
    assert.deepEqual([first.newPages, second.pages, second.newPages], [RELATIONS / 2, RELATIONS / 2, 0]);
  });

  it('copies their database, also after a crash in the middle', async () => {
    const before = store.appliedLsn;
    log.copyDatabase(SOURCE, COPY);
    const rec = log.records.at(-1)!;
    const interrupted = log.ingester.copyAhead(rec)!;
    while (!interrupted.done) interrupted.step(() => false);
    await directory.close(store);
    store = await directory.store('main', { memtableBytes: 128 << 20 });
    assert.deepEqual(await listed(store, COPY), [0, 0]);
    assert.equal(store.relationSize(relation(COPY, 0), 0, before), null);
    log = new WrittenLog(new Ingester(store, { secret: null }), rec);
    await inShortTurns('copy', () => ingest(log.ingester, rec));
    assert.deepEqual(await listed(store, COPY), ALL);
    assert.deepEqual(await listed(store, COPY, before), [0, 0]);
    log.insert(relation(COPY, 0), 0, 2, 'after the copy');
    log.flush();
    const page = store.getPage({ ...relation(COPY, 0), fork: 0, blkno: 0 }, store.appliedLsn);
    assert.ok(page.includes('row of 0') && page.includes('after the copy'));
  });

  it('drops many in one transaction, and their database, and removes what they leave', async () => {
    const before = store.appliedLsn;
    const some = Math.min(RELATIONS / 2, 10_000);
    log.drop(...Array.from({ length: some }, (_, i) => relation(COPY, i)));
    await inShortTurns('drop of tables', () => ingest(log.ingester, log.records.at(-1)!));
    const left = RELATIONS - some;
    assert.deepEqual(await listed(store, COPY), [left, left / 2]);
    assert.deepEqual(await listed(store, COPY, before), ALL);
    await inShortTurns('garbage collection', collectGarbage);
    assert.deepEqual([keysOf(KeySpace.fork, COPY), keysOf(KeySpace.page, COPY)], [left, left / 2]);

    log.dropDatabase(COPY);
    await inShortTurns('drop of the database', () => ingest(log.ingester, log.records.at(-1)!));
    assert.equal(store.relationSize(relation(COPY, RELATIONS - 1), 0, store.appliedLsn), null);
    await inShortTurns('garbage collection', collectGarbage);
    assert.deepEqual(await listed(store, COPY), [0, 0]);
    assert.deepEqual([keysOf(KeySpace.fork, COPY), keysOf(KeySpace.page, COPY)], [0, 0]);
    assert.deepEqual(
      store.parts.db.keys(spaceKey(KeySpace.changes), spaceKey(KeySpace.changes + 1), 9).length,
      1,
    );
    assert.deepEqual(await listed(store, SOURCE), ALL);
  });

  it('makes a branch, in which they are listed and dropped', async () => {
    const at = store.appliedLsn;
    retainPoint(store, 'branch', at, store.controlSnapshot(at)!.state);
    const branch = await directory.store('branch', {}, store);
    await inShortTurns('branch', () => takeSteps(shareFrom(branch, store, 'branch', at)));
    assert.deepEqual(await listed(branch, SOURCE), ALL);
    const own = new WrittenLog(new Ingester(branch, { secret: null }), log.records.at(-1));
    own.drop(...Array.from({ length: 2000 }, (_, i) => relation(SOURCE, 2 * i)));
    await inShortTurns('drop of tables', () => ingest(own.ingester, own.records.at(-1)!));
    assert.deepEqual(await listed(branch, SOURCE), [RELATIONS - 2000, RELATIONS / 2 - 2000]);
    own.dropDatabase(SOURCE);
    await inShortTurns('drop of the database', () => ingest(own.ingester, own.records.at(-1)!));
    assert.deepEqual(await listed(branch, SOURCE), [0, 0]);
    assert.deepEqual(await listed(store, SOURCE), ALL);
  });
});
