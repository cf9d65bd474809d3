/**
 * Histories that the recorded WAL does not hold: a relation number used twice, truncations large and many,
 * visibility-map clears, SLRU truncation, origins, chains and their images, imports that were interrupted.
 */
import assert from 'node:assert/strict';
import { isDbError } from '../../../src/base/errors.js';
import type { Lsn } from '../../../src/engine/lsn.js';
import { maxAlign, readPageLsn } from '../../../src/engine/lsn.js';
import { BLCKSZ } from '../../../src/engine/page/constants.js';
import { itemCount, pageInit } from '../../../src/engine/page/items.js';
import { VM_HEAPBLOCKS_PER_PAGE, vmBitsOf } from '../../../src/engine/page/vm.js';
import { slruImagesRecord, slruRemovalRecord } from '../../../src/engine/pages/effects/slru-images.js';
import { Ingester } from '../../../src/engine/pages/ingest.js';
import { KeySpace, Kind, versionKind } from '../../../src/engine/pages/rows/keys.js';
import { eachInRun } from '../../../src/engine/pages/rows/values.js';
import type { PageStore } from '../../../src/engine/pages/store.js';
import type { PageStoreOptions } from '../../../src/engine/pages/types.js';
import { GarbageCollector } from '../../../src/engine/pages/upkeep/garbage-collector.js';
import { recordCrc } from '../../../src/engine/wal/crc32c.js';
import { WalStreamDecoder } from '../../../src/engine/wal/stream.js';
import { ForkNumber, Rmgr } from '../../../src/engine/wal/types.js';
import { StoreDirectory } from './recorded-log.js';
import { controlAt, importNothing, rel, START, WrittenLog } from './written-log.js';

const ZERO = Buffer.alloc(BLCKSZ);

describe('the page store, on hand-written histories,', () => {
  let directory: StoreDirectory;
  let count = 0;
  let store: PageStore;
  let log: WrittenLog;

  beforeEach(() => open());
  before(async () => {
    directory = await StoreDirectory.create();
  });
  after(() => directory.destroy());

  async function open(options: PageStoreOptions = {}, nextXid?: number): Promise<void> {
    store = await directory.store(`written-${count++}`, options);
    importNothing(store, nextXid);
    log = new WrittenLog(new Ingester(store, { secret: null }));
  }

  /** As an idle node does. */
  function drain(): void {
    while (log.ingester.coalesce(16) > 0);
  }

  function page(blkno: number, at: Lsn): Buffer {
    return store.getPage({ ...rel, fork: ForkNumber.main, blkno }, at);
  }

  function holds(blkno: number, at: Lsn, text: string): boolean {
    return page(blkno, at).includes(text);
  }

  it('hides the pages of a dropped relation when its number is used again', async () => {
    for (const ingestEach of [true, false]) {
      await open();
      const step = (at: Lsn) => {
        if (ingestEach) log.flush();
        return at;
      };
      const created = step(log.create(rel));
      const first = step(log.insert(rel, 0, 1, 'first life'));
      step(log.insert(rel, 2, 1, 'first life, third block'));
      if (ingestEach) assert.ok(holds(0, first, 'first life'));
      const dropped = step(log.drop(rel));
      const again = step(log.create(rel));
      const second = step(log.insert(rel, 1, 1, 'second life'));
      const last = step(log.insert(rel, 2, 1, 'second life, third block'));
      log.flush();

      assert.equal(store.relationSize(rel, 0, created), 0);
      assert.ok(holds(0, first, 'first life'));
      assert.ok(holds(2, (dropped - 8) as Lsn, 'first life, third block'));
      assert.equal(store.relationSize(rel, 0, dropped), null);
      assert.throws(() => page(0, dropped), { code: 'PAGE_NO_RELATION' });
      assert.equal(store.relationSize(rel, 0, again), 0);
      assert.equal(store.relationSize(rel, 0, second), 2);
      assert.ok(page(0, second).equals(ZERO));
      assert.ok(page(2, second).equals(ZERO));
      assert.ok(holds(2, last, 'second life, third block'));
      assert.ok(page(0, last).equals(ZERO));
      assert.ok(holds(0, first, 'first life'), 'and the past has not changed');
      assert.deepEqual(
        store.manifest(last).relations.map(({ relNumber, nblocks }) => [relNumber, nblocks]),
        [[rel.relNumber, 3]],
      );
      assert.deepEqual(store.manifest(dropped).relations, []);
    }
  });

  it('keeps the relations in use cached when there are more than fit', async () => {
    await open({ relationCacheEntries: 8 });
    const { forks } = store.parts;
    log.create(rel);
    log.flush();
    const inUse = forks.current(rel, ForkNumber.main);
    for (let i = 1; i <= 40; i++) {
      log.create({ ...rel, relNumber: rel.relNumber + i });
      const at = log.insert(rel, i, 1, `with ${i}`);
      log.flush();
      assert.equal(forks.current(rel, ForkNumber.main), inUse, `after ${i}`);
      assert.equal(store.relationSize(rel, 0, at), i + 1);
    }
    const first = { ...rel, relNumber: rel.relNumber + 1 };
    assert.equal(store.relationSize(first, 0, store.appliedLsn), 0, 'read again from the store');
  });

  for (const blocks of [40, 5000]) {
    it(`returns zeros for blocks truncated and extended again (${blocks} blocks)`, () => {
      log.create(rel);
      log.insert(rel, 0, 1, 'stays');
      const before = log.insert(rel, blocks - 1, 1, 'cut off');
      log.flush();
      assert.ok(holds(blocks - 1, before, 'cut off'));
      const cut = log.truncate(rel, 1);
      const grown = log.insert(rel, blocks + 7, 1, 'new end');
      log.flush();
      assert.equal(store.relationSize(rel, 0, cut), 1);
      assert.ok(page(blocks - 1, cut).equals(ZERO));
      assert.equal(store.relationSize(rel, 0, grown), blocks + 8);
      assert.ok(page(blocks - 1, grown).equals(ZERO));
      assert.ok(holds(0, grown, 'stays'));
      assert.ok(holds(blocks + 7, grown, 'new end'));
      const rewritten = log.insert(rel, blocks - 1, 1, 'written again');
      log.flush();
      assert.ok(holds(blocks - 1, rewritten, 'written again'));
      assert.ok(holds(blocks - 1, before, 'cut off'));
    });
  }

  it('keeps many large truncations apart', () => {
    log.create(rel);
    const rounds: { low: number; before: Lsn; cut: Lsn; text: string }[] = [];
    for (let i = 0; i < 24; i++) {
      const low = 10 * i;
      const text = `round ${i}.`;
      log.insert(rel, low, 1, text);
      const before = log.insert(rel, 3000, 1, text);
      rounds.push({ low, before, cut: log.truncate(rel, low + 1), text });
    }
    log.insert(rel, 3000, 1, 'last');
    log.flush();
    for (const { low, before, cut, text } of rounds) {
      assert.ok(holds(3000, before, text), text);
      assert.ok(page(3000, cut).equals(ZERO), text);
      assert.equal(store.relationSize(rel, 0, cut), low + 1);
      for (const other of rounds) {
        assert.equal(holds(other.low, store.appliedLsn, other.text), true);
        assert.equal(page(other.low, cut).equals(ZERO), other.low > low, `${text} sees ${other.text}`);
      }
    }
    assert.ok(holds(3000, store.appliedLsn, 'last'));
  });

  it('clears visibility-map bits without a block reference, and not the page LSN', () => {
    log.create(rel);
    log.insert(rel, 0, 1, 'row');
    log.insert(rel, 1, 1, 'row');
    log.insert(rel, 2, 1, 'row');
    const map = Buffer.alloc(BLCKSZ);
    pageInit(map, 0);
    map.fill(0xff, 24);
    log.create(rel, ForkNumber.vm);
    const set = log.image(rel, ForkNumber.vm, 0, map);
    const cleared = log.insert(rel, 0, 2, 'another row', true);
    const both = log.insert(rel, 5, 1, 'row', true);
    const moved = log.update(rel, 1, 1, 2, 2);
    log.insert(rel, 0, 3, 'yet another row');
    const cut = log.truncate(rel, 5);
    log.flush();
    const bits = (heapBlk: number, at: Lsn) =>
      vmBitsOf(store.getPage({ ...rel, fork: ForkNumber.vm, blkno: 0 }, at), heapBlk);
    assert.deepEqual([bits(0, set), bits(5, set)], [3, 3]);
    assert.deepEqual([bits(0, cleared), bits(5, cleared)], [0, 3]);
    assert.deepEqual([bits(0, both), bits(4, both), bits(5, both)], [0, 3, 0]);
    assert.deepEqual([bits(1, both), bits(2, both), bits(3, both)], [3, 3, 3]);
    assert.deepEqual([bits(1, moved), bits(2, moved), bits(3, moved)], [0, 0, 3], 'one record, two clears');
    assert.deepEqual([bits(3, cut), bits(4, cut), bits(5, cut), bits(400, cut)], [3, 3, 0, 0]);
    assert.equal(readPageLsn(store.getPage({ ...rel, fork: ForkNumber.vm, blkno: 0 }, cut)), set);
    // A clear does not make a map page.
    log.insert(rel, 40_000, 1, 'far away', true);
    log.flush();
    assert.equal(store.relationSize(rel, ForkNumber.vm, store.appliedLsn), 1);
  });

  it('keeps changes of one batch apart that a truncation or a drop lies between', () => {
    const far = 2000;
    const heapBlk = far * VM_HEAPBLOCKS_PER_PAGE;
    const map = { ...rel, fork: ForkNumber.vm, blkno: far };
    const bits = (at: Lsn) => [1, 2, 3, 4].map((i) => vmBitsOf(store.getPage(map, at), heapBlk + i));
    const mark = (...blocks: number[]) => blocks.map((i) => log.visible(rel, heapBlk + i)).at(-1)!;
    log.create(rel);
    const before = mark(1, 2);
    // More map pages are cut off than get a mark each, and the record names no page.
    const cut = log.truncate(rel, 0);
    const grown = mark(3, 4);
    const dropped = log.drop(rel);
    log.create(rel);
    const again = mark(2, 3);
    log.flush();
    assert.deepEqual(bits(before), [1, 1, 0, 0]);
    assert.equal(store.relationSize(rel, ForkNumber.vm, cut), 0);
    assert.deepEqual(bits(grown), [0, 0, 1, 1]);
    assert.equal(store.relationSize(rel, ForkNumber.vm, dropped), null);
    assert.deepEqual(bits(again), [0, 1, 1, 0]);
    assert.deepEqual(bits(before), [1, 1, 0, 0]);
    const vacuum = new GarbageCollector(store);
    vacuum.begin(grown);
    while (!vacuum.slice(() => true));
    assert.deepEqual(bits(grown), [0, 0, 1, 1]);
    assert.deepEqual(bits(again), [0, 1, 1, 0]);
  });

  it("stores a batch's changes of one page as few rows, and returns each version of it", async () => {
    await open({ coalesce: { kind: 'lazy' }, pageCachePages: 100 });
    log.create(rel);
    const long = 'x'.repeat(300);
    const text = (i: number) => `row ${i}.`;
    // Every twentieth record begins the page again; lengths differ; the fork grows meanwhile, which concerns
    // other pages.
    const ends = Array.from({ length: 400 }, (_, i) => {
      if (i % 7 === 0) log.insert(rel, 1 + i / 7, 1, 'elsewhere');
      return log.insert(rel, 0, (i % 20) + 1, text(i) + (i % 3 === 0 ? long : ''));
    });
    const image = Buffer.alloc(BLCKSZ);
    pageInit(image, 0);
    image.write('an image', 200);
    const imaged = log.image(rel, ForkNumber.main, 0, image);
    for (let i = 400; i < 405; i++) ends.push(log.visible(rel, 0));
    log.flush();
    const key = { ...rel, fork: ForkNumber.main, blkno: 0 };
    const rows = store.parts.db.keys(Buffer.from([0x10]), Buffer.from([0x11]), 1e6);
    const runs = rows.filter((row) => versionKind(row) === Kind.run && row[17] === ForkNumber.main);
    assert.equal(runs.length, 21, 'one for each time that the page begins again, and one upon the image');
    // Backwards, so that the cache is of no use; then forwards, so that it is, from the middle of each delta
    // run.
    for (const order of [[...ends].reverse(), ends])
      for (const at of order) {
        const i = ends.indexOf(at);
        if (i >= 400) assert.ok(holds(0, at, 'an image'));
        else {
          assert.ok(holds(0, at, text(i)), text(i));
          assert.ok(!holds(0, at, text(i + 1)), `${text(i)} and what comes after it`);
          assert.equal(readPageLsn(page(0, at)), at);
        }
        const chain = store.versions(key, at);
        assert.equal(chain[0]!.lsn, at);
        assert.equal(chain.length, i < 400 ? (i % 20) + 1 : i - 400 + 2, `record ${i}`);
      }
    assert.ok(holds(0, imaged, 'an image'));
  });

  it('replaces an SLRU by the images of an upgrade, and keeps its past', () => {
    const xact = (pageno: number, at: Lsn): Buffer | null => store.getSlruPage('xact', pageno, at);
    log.clogZero(0);
    log.clogZero(7);
    const before = log.commit(800);
    const removed = log.append(slruRemovalRecord('xact'));
    const images = [1, 2].map((byte) => Buffer.alloc(BLCKSZ, byte));
    const replaced = log.append(slruImagesRecord('xact', 6, Buffer.concat(images)));
    log.flush();
    const pagesAt = (at: Lsn): (Buffer | null)[] => [0, 6, 7].map((pageno) => xact(pageno, at));
    const committed = Buffer.from(ZERO).fill(1, 800 / 4, 800 / 4 + 1);
    assert.deepEqual(pagesAt(before), [committed, null, ZERO]);
    assert.deepEqual(pagesAt(removed), [null, null, null]);
    assert.deepEqual(pagesAt(replaced), [null, ...images]);
  });

  it('keeps the later image if one record has two of a page', () => {
    log.create(rel);
    const blocks = ['earlier', 'later'].map((text, id) => {
      const image = Buffer.alloc(BLCKSZ);
      pageInit(image, 0);
      image.write(text, BLCKSZ - 100);
      return { ...rel, id, fork: ForkNumber.main, blkno: 0, image, imageInfo: 0x02 };
    });
    const at = log.append({ rmid: Rmgr.XLOG, info: 0xb0, mainData: Buffer.alloc(0), blocks });
    log.flush();
    assert.deepEqual([holds(0, at, 'earlier'), holds(0, at, 'later')], [false, true]);
  });

  it('refuses a delta run that has been cut short', () => {
    log.create(rel);
    for (let offset = 1; offset <= 4; offset++) log.insert(rel, 0, offset, 'row');
    log.flush();
    const { db } = store.parts;
    const keys = db.keys(Buffer.of(KeySpace.page), Buffer.of(KeySpace.page + 1), 10);
    const key = keys.find((one) => versionKind(one) === Kind.run)!;
    const value = db.get(key)!;
    const deltasIn = (bytes: Buffer): number => eachInRun(key, bytes, START, store.appliedLsn, () => {});
    assert.ok(deltasIn(value) >= 3);
    for (let length = 0; length < value.length; length++)
      assert.throws(() => deltasIn(value.subarray(0, length)), { code: 'PAGE_BAD_VALUE' });
  });

  it('versions SLRU pages, and removes whole segments', async () => {
    const xidsPerPage = 32768;
    await open({ coalesce: { kind: 'background', pageDeltas: 4, slruDeltas: 4 } }, 70 * xidsPerPage + 100);
    for (let pageno = 60; pageno <= 70; pageno++) log.clogZero(pageno);
    const none = log.clogZero(71);
    const commits = Array.from({ length: 10 }, (_, i) => log.commit(62 * xidsPerPage + 4 * i));
    log.flush();
    drain();
    const cut = log.clogTruncate(66);
    log.flush();
    const statuses = (at: Lsn) => [...store.getSlruPage('xact', 62, at)!.subarray(0, 12)];
    assert.deepEqual(statuses(none), Array<number>(12).fill(0));
    assert.deepEqual(statuses(commits[1]!), [1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]);
    assert.deepEqual(statuses(commits[9]!), [1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 0, 0]);
    assert.equal(store.getSlruPage('xact', 62, cut), null);
    assert.deepEqual(store.manifest(none).slrus[0], { slru: 'xact', ranges: [[60, 71]] });
    assert.deepEqual(store.manifest(cut).slrus[0], { slru: 'xact', ranges: [[64, 71]] });
    assert.ok(store.stats.imagesCoalesced > 0);
    // The number comes round again: nothing of the old page is left.
    const again = log.commit(62 * xidsPerPage + 44);
    log.flush();
    assert.deepEqual(statuses(again), [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);
  });

  it('moves replication origins forward only, unless forced', () => {
    const progress = (at: Lsn) => store.manifest(at).origins.map(({ id, remoteLsn }) => [id, remoteLsn]);
    const first = log.originSet(7, 5000);
    log.flush();
    const second = log.originSet(7, 6000);
    const back = log.originSet(7, 5500);
    log.flush();
    const forced = log.originSet(7, 100, true);
    log.flush();
    assert.deepEqual(progress(first), [[7, 5000]]);
    assert.deepEqual(progress(second), [[7, 6000]]);
    assert.deepEqual(progress(back), [[7, 6000]]);
    assert.deepEqual(progress(forced), [[7, 100]]);
  });

  it('shortens long chains, and shows them', async () => {
    await open({ coalesce: { kind: 'background', pageDeltas: 8, slruDeltas: 8 } });
    log.create(rel);
    const ends: Lsn[] = [];
    for (let offset = 1; offset <= 20; offset++) {
      ends.push(log.insert(rel, 0, offset, `tuple ${offset}`));
      log.flush();
      drain();
    }
    const key = { ...rel, fork: ForkNumber.main, blkno: 0 };
    const kinds = store.versions(key, store.appliedLsn).map(({ kind, record }) => [kind, record]);
    assert.deepEqual(kinds, [...Array<unknown>(4).fill(['delta', 'Heap/INSERT']), ['coalesced', undefined]]);
    const early = store.versions(key, ends[3]!);
    assert.deepEqual(
      early.map(({ lsn }) => lsn),
      ends.slice(0, 4).reverse(),
    );
    assert.deepEqual([early[3]!.kind, early[3]!.record], ['init', 'Heap/INSERT+INIT']);
    for (let i = 0; i < 20; i++) {
      assert.ok(holds(0, ends[i]!, `tuple ${i + 1}`));
      assert.ok(!holds(0, ends[i]!, `tuple ${i + 2}`));
      assert.equal(readPageLsn(page(0, ends[i]!)), ends[i]);
    }
  });

  it("asks a user's own policy when to write an image", async () => {
    const asked: string[] = [];
    await open({
      replay: ({ relNumber, fork, blkno, changes }) => {
        asked.push(`${relNumber} ${fork} ${blkno} ${changes}`);
        return blkno === 0 ? (changes === 4 ? 'now' : 'later') : 'idle';
      },
    });
    log.create(rel);
    for (let offset = 1; offset <= 6; offset++) log.insert(rel, 0, offset, `tuple ${offset}.`);
    log.insert(rel, 1, 1, 'elsewhere');
    const before = log.insert(rel, 1, 2, 'elsewhere, too');
    log.flush();
    const { relNumber } = rel;
    assert.deepEqual(asked, [
      ...[1, 2, 3, 4, 5, 6].map((n) => `${relNumber} 0 0 ${n}`),
      `${relNumber} 0 1 1`,
      `${relNumber} 0 1 2`,
    ]);
    assert.equal(store.stats.imagesCoalesced, 1, 'an image that is due now comes with the batch');
    assert.equal(store.stats.coalesceBacklog, 1);
    drain();
    assert.equal(store.stats.imagesCoalesced, 2);
    log.insert(rel, 0, 7, 'tuple 7.');
    log.flush();
    assert.equal(asked.at(-1), `${relNumber} 0 0 1`, 'an image begins the count again');
    assert.ok(holds(0, store.appliedLsn, 'tuple 7.') && holds(1, before, 'elsewhere, too'));
  });

  it('writes images when it has time, and those of very long chains at once', async () => {
    const [due, overdue] = [8, 64];
    await open({ coalesce: { kind: 'background', pageDeltas: due, slruDeltas: 8 } });
    const other = { ...rel, relNumber: rel.relNumber + 1 };
    log.create(rel);
    log.create(other);
    const kinds = (r: typeof rel) =>
      store.versions({ ...r, fork: ForkNumber.main, blkno: 0 }, store.appliedLsn).map(({ kind }) => kind);
    const add = (r: typeof rel, from: number, to: number): void => {
      for (let offset = from; offset <= to; offset++) log.insert(r, 0, offset, `tuple ${offset}.`);
      log.flush();
    };
    add(other, 1, due);
    assert.equal(store.stats.coalesceBacklog, 1);
    add(rel, 1, overdue - 1);
    assert.equal(store.stats.imagesCoalesced, 0);
    add(rel, overdue, overdue + 2);
    assert.deepEqual(kinds(rel), ['coalesced']);
    assert.equal(kinds(other).length, due);
    const image = Buffer.alloc(BLCKSZ);
    pageInit(image, 0);
    log.image(other, ForkNumber.main, 0, image);
    log.flush();
    drain();
    assert.equal(store.stats.imagesCoalesced, 1, 'a page that has an image by now needs no other');
    add(rel, overdue + 3, overdue + due + 2);
    drain();
    assert.deepEqual(kinds(rel), ['coalesced']);
    assert.ok(holds(0, store.appliedLsn, `tuple ${overdue + due + 2}.`));
    assert.equal(store.stats.coalesceBacklog, 0);
  });

  /** Fills page 0 of `rel` with the tuples `from` to `to`, in one batch. */
  function addTuples(from: number, to: number): Lsn {
    for (let offset = from; offset <= to; offset++) log.insert(rel, 0, offset, `${offset}.`);
    log.flush();
    return store.appliedLsn;
  }

  const chain = (): string[] =>
    store.versions({ ...rel, fork: ForkNumber.main, blkno: 0 }, store.appliedLsn).map(({ kind }) => kind);

  it('makes an image on demand after a read of a long chain, and of a very long one without a read', async () => {
    await open({ coalesce: { kind: 'demand', pageDeltas: 4, slruDeltas: 8 }, pageCachePages: 0 });
    let wanted = 0;
    log.ingester.onImageWanted = () => wanted++;
    log.create(rel);
    assert.ok(holds(0, addTuples(1, 3), '3.'));
    addTuples(4, 20);
    drain();
    assert.deepEqual([wanted, chain().length], [0, 20]);
    log.ingester.reload(); // as after a restart, which forgets the counts
    assert.ok(holds(0, store.appliedLsn, '20.'));
    assert.deepEqual([wanted, store.stats.coalesceBacklog], [1, 1]);
    drain();
    assert.deepEqual(chain(), ['coalesced']);
    addTuples(21, 147);
    drain();
    assert.equal(chain().length, 128);
    assert.ok(holds(0, addTuples(148, 148), '148.'));
    assert.deepEqual(chain(), ['coalesced']);
  });

  it('garbage-collects the long chain of a page that still changes, up to a delta run that spans the horizon', () => {
    const collectGarbageTo = (horizon: Lsn): void => {
      const vacuum = new GarbageCollector(store);
      vacuum.begin(horizon);
      while (!vacuum.slice(() => true));
    };
    log.create(rel);
    addTuples(1, 70);
    const withinRun = log.insert(rel, 0, 71, '71.');
    const endOfRun = addTuples(72, 75);
    addTuples(76, 80);
    const ends = log.records.map(({ endLsn }) => endLsn).filter((end) => end >= endOfRun);
    const before = ends.map((at) => page(0, at));
    collectGarbageTo(withinRun);
    assert.deepEqual(chain(), [...Array<string>(10).fill('delta'), 'coalesced']);
    store.parts.cache.clear();
    assert.deepEqual(
      ends.map((at) => page(0, at)),
      before,
    );
  });

  const badRecords: Record<string, (log: WrittenLog) => void> = {
    REDO_CUSTOM_RMGR: (to) => void to.append({ rmid: 200, info: 0, mainData: Buffer.alloc(4) }),
    WAL_BAD_CRC: (to) => {
      to.insert(rel, 0, 10, '10.');
      const { raw } = to.records.at(-1)!;
      raw[raw.indexOf('10.')]!++;
    },
    WAL_BAD_PREV: (to) => {
      to.insert(rel, 0, 10, '10.');
      const { raw } = to.records.at(-1)!;
      raw[8]!++;
      raw.writeUInt32LE(recordCrc(raw), 20);
    },
  };
  for (const [code, writeBad] of Object.entries(badRecords))
    it(`keeps the fast-path records before one that fails with ${code}`, () => {
      log.create(rel);
      const startLsn = addTuples(1, 1);
      const from = log.records.length;
      const ends = [2, 3, 4].map((offset) => log.insert(rel, 0, offset, `${offset}.`));
      writeBad(log);
      const { lastRecordLsn } = store;
      const decoder = new WalStreamDecoder({ startLsn, lastRecordLsn, segmentSize: 16 << 20 });
      const padded = log.records.slice(from).map(({ raw }) => Buffer.concat([raw], maxAlign(raw.length)));
      decoder.push(Buffer.concat(padded));
      assert.throws(
        () => log.ingester.putFrom(decoder, 100),
        (err) => isDbError(err, code) && err.details?.['lsn'] === ends[2],
      );
      log.ingester.write();
      assert.equal(store.appliedLsn, ends[2]);
      assert.deepEqual(
        ends.map((at) => itemCount(page(0, at))),
        [2, 3, 4],
      );
    });

  it('continues a cached page that was read in the middle of a delta run', () => {
    log.create(rel);
    log.create(rel, ForkNumber.vm);
    const map = Buffer.alloc(BLCKSZ);
    pageInit(map, 0);
    log.image(rel, ForkNumber.vm, 0, map);
    log.insert(rel, 0, 1, 'row');
    const set = log.visible(rel, 0);
    const cleared = log.insert(rel, 0, 2, 'row', true);
    const again = log.visible(rel, 0);
    const next = log.visible(rel, 1);
    log.flush();
    const bits = (at: Lsn) =>
      [0, 1].map((heapBlk) =>
        vmBitsOf(store.getPage({ ...rel, fork: ForkNumber.vm, blkno: 0 }, at), heapBlk),
      );
    // Forwards, so that each read continues from the one before; the clearing must not be done twice.
    for (const [at, expected] of [
      [set, [1, 0]],
      [cleared, [0, 0]],
      [again, [1, 0]],
      [next, [1, 1]],
      [next, [1, 1]],
    ] as const)
      assert.deepEqual(bits(at), expected);
    assert.ok(store.stats.pageCacheHits > 0);
  });

  it("gives a caller its own copy, and keeps a page's cached state apart from its earlier versions", () => {
    log.create(rel);
    const first = log.insert(rel, 0, 1, 'one');
    const second = log.insert(rel, 0, 2, 'two');
    log.flush();
    page(0, second).fill(0xaa);
    const clean = page(0, second);
    assert.ok(clean.includes('two') && !clean.includes(0xaaaaaaaa));
    assert.ok(!holds(0, first, 'two'), 'the past, read from behind the cached version');
    const third = log.insert(rel, 0, 3, 'three');
    log.flush();
    assert.ok(!holds(0, second, 'three'));
    assert.ok(holds(0, third, 'three'));
    assert.ok(holds(0, third, 'two'));
    assert.ok(!holds(0, second, 'three'));
    assert.ok(store.stats.pageCacheHits > 0);
  });

  it('serves a cached page without searching while its fork is unchanged, and sees each change', async () => {
    await open({ relationCacheEntries: 4 });
    const others = Array.from({ length: 8 }, (_, i) => ({ ...rel, relNumber: rel.relNumber + 1 + i }));
    for (const each of [rel, ...others]) log.create(each);
    log.insert(rel, 0, 1, 'row 1.');
    log.visible(rel, 0);
    log.flush();
    const { db } = store.parts;
    const rangePart = db.rangePart.bind(db);
    let searches = 0;
    db.rangePart = (...args) => (searches++, rangePart(...args));
    const isVisible = (): boolean =>
      vmBitsOf(store.getPage({ ...rel, fork: ForkNumber.vm, blkno: 0 }, store.appliedLsn), 0) === 1;
    assert.ok(holds(0, store.appliedLsn, 'row 1.') && isVisible());
    assert.equal(searches, 2);

    log.commit(1000);
    log.flush();
    assert.ok(holds(0, store.appliedLsn, 'row 1.') && isVisible());
    assert.equal(searches, 2);

    log.insert(rel, 0, 2, 'row 2.', true);
    log.flush();
    assert.ok(holds(0, store.appliedLsn, 'row 2.') && !isVisible());

    // The fork leaves the memory between its change and the read.
    log.insert(rel, 0, 3, 'row 3.');
    for (const other of others) {
      log.insert(other, 0, 1, 'elsewhere');
      log.flush();
    }
    assert.ok(holds(0, store.appliedLsn, 'row 3.'));
  });

  it('forgets an import that was not finished', async () => {
    const broken = await directory.store('broken');
    const image = Buffer.alloc(BLCKSZ, 7);
    const begun = broken.beginImport(START);
    for (let blkno = 0; blkno < 600; blkno++) begun.page({ ...rel, fork: 0, blkno }, image);
    assert.equal(broken.appliedLsn, 0);
    await directory.close(broken);

    const store2 = await directory.store('broken');
    assert.equal(store2.appliedLsn, 0);
    assert.throws(() => new Ingester(store2, { secret: null }).controlState, { code: 'PAGE_STORE_EMPTY' });
    const whole = store2.beginImport(START);
    whole.relation(rel, 0, 3);
    whole.page({ ...rel, fork: 0, blkno: 1 }, image);
    whole.file('postgresql.conf', Buffer.from('work_mem = 1MB'));
    whole.database(5, 1663);
    whole.finish(controlAt(START), (START - 120) as Lsn);
    assert.equal(store2.relationSize(rel, 0, START), 3);
    assert.ok(store2.getPage({ ...rel, fork: 0, blkno: 0 }, START).equals(ZERO));
    assert.ok(store2.getPage({ ...rel, fork: 0, blkno: 1 }, START).equals(image));
    await directory.close(store2);

    const reopened = await directory.store('broken');
    const manifest = reopened.manifest(START);
    assert.deepEqual(manifest.databases, [{ dbOid: 5, spcOid: 1663 }]);
    assert.deepEqual(manifest.files, [{ name: 'postgresql.conf', content: Buffer.from('work_mem = 1MB') }]);
    assert.deepEqual(manifest.relations, [{ ...rel, fork: 0, nblocks: 3 }]);
    assert.equal(reopened.controlSnapshot(START)!.state.lastRecordEnd, START);
  });
});
