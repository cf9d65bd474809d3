// Runs of pages: each page is right wherever a range read or a turn ends, and short runs do not wait for long ones.
import assert from 'node:assert/strict';
import type { Lsn } from '../../src/engine/lsn.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { heapItems } from '../../src/engine/page/heap.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import { PageRuns } from '../../src/storage/volume/pages/page-runs.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { importNothing, rel, WrittenLog } from '../engine/pages/written-log.js';

const PAGES = 40;
const ROUNDS = 12;
const NEVER_WRITTEN = 5;
/** It begins again in each round, so it has more hidden history than a range read fetches. */
const REWRITTEN = 9;

describe('runs of pages', () => {
  let directory: StoreDirectory;
  let store: PageStore;
  let runs: PageRuns;
  /** The end of each round, in which every page gets one more tuple. */
  const ends: Lsn[] = [];

  const text = (blkno: number, round: number): string => `${blkno}/${round}.`.padEnd(600, 'x');

  before(async () => {
    directory = await StoreDirectory.create();
    store = await directory.store('pages', { pageCachePages: 0, coalesce: { kind: 'lazy' } });
    importNothing(store);
    const log = new WrittenLog(new Ingester(store, { secret: null }));
    log.create(rel);
    for (let round = 0; round < ROUNDS; round++) {
      for (let i = 0; i < 10; i++) log.insert(rel, REWRITTEN, 1, 'y'.repeat(8000));
      log.insert(rel, REWRITTEN, 1, text(REWRITTEN, round));
      for (let blkno = 0; blkno < PAGES; blkno++)
        if (blkno !== NEVER_WRITTEN && blkno !== REWRITTEN)
          log.insert(rel, blkno, round + 1, text(blkno, round));
      ends.push(log.records.at(-1)!.endLsn);
      if (round % 3 === 2) log.flush();
    }
    runs = new PageRuns(store);
  });
  after(() => directory.destroy());

  function expected(blkno: number, round: number): string[] {
    if (blkno === NEVER_WRITTEN || blkno >= PAGES) return [];
    if (blkno === REWRITTEN) return [text(blkno, round)];
    return Array.from({ length: round + 1 }, (_, i) => text(blkno, i));
  }

  async function read(blkno: number, count: number, round: number, onBuilt?: () => void): Promise<void> {
    await runs.build({ ...rel, fork: 0, blkno, count, lsn: ends[round]! }, false, (bytes) => {
      assert.equal(bytes.length, count * BLCKSZ);
      for (let i = 0; i < count; i++) {
        const items = heapItems(bytes.subarray(i * BLCKSZ, (i + 1) * BLCKSZ));
        const found = items.map(({ tuple }) => tuple!.data.toString());
        assert.deepEqual(found, expected(blkno + i, round), `block ${blkno + i} in round ${round}`);
      }
      onBuilt?.();
    });
  }

  it('have the right pages at every LSN, when many are read at once', async () => {
    const reads = ends.flatMap((_, round) => [
      read(0, PAGES + 3, round),
      read(round, 1, round),
      read(round, 2, round),
      read(round, 9, round),
      read(REWRITTEN + 1, 300, round),
    ]);
    await Promise.all(reads);
  });

  it('are built in their order, except that a short one does not wait', async () => {
    const order: string[] = [];
    await Promise.all([
      read(0, PAGES, ROUNDS - 1, () => order.push('first')),
      read(0, 9, 0, () => order.push('second')),
      read(0, 1, 0, () => order.push('short')),
    ]);
    assert.deepEqual(order, ['short', 'first', 'second']);
  });

  it('fail one by one', async () => {
    const absent = { ...rel, relNumber: 1, fork: 0, blkno: 0, count: 16, lsn: ends[0]! };
    const failing = Promise.resolve(runs.build(absent, false, () => assert.fail('there are no such pages')));
    await Promise.all([assert.rejects(failing, { code: 'PAGE_NO_RELATION' }), read(0, 16, 0)]);
  });

  it('end early when the time is up, but not without a page', () => {
    const out = Buffer.alloc(4 * BLCKSZ);
    assert.equal(
      store.readPages(rel, 0, 0, 4, ends[0]!, out, () => true),
      1,
    );
  });

  it('are served from behind the horizon only if none of their pages has changed', async () => {
    store.raiseHorizon(ends[1]!);
    await read(NEVER_WRITTEN, 1, 0);
    await assert.rejects(read(NEVER_WRITTEN, 2, 0), { code: 'PAGE_GONE_BY_GC' });
    await assert.rejects(read(NEVER_WRITTEN, 16, 0), { code: 'PAGE_GONE_BY_GC' });
  });
});
