/** Read threads: when they are used, that they let go of stores, and that reads do not depend on them. */
import assert from 'node:assert/strict';
import { existsSync, rmSync } from 'node:fs';
import { pino } from 'pino';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { loadAddon } from '../../src/engine/pages/rocksdb/addon.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import type { PageRun } from '../../src/net/storage-client.js';
import { PageRuns } from '../../src/storage/volume/pages/page-runs.js';
import type { Job } from '../../src/storage/volume/pages/prefetch/job.js';
import { Prefetcher } from '../../src/storage/volume/pages/prefetch/prefetcher.js';
import { ReadThreads } from '../../src/storage/volume/pages/prefetch/read-threads.js';
import { ReadCost } from '../../src/storage/volume/pages/read-cost.js';
import { branchOf, emptyVolume, type Volume } from '../engine/pages/branched-volume.js';
import { StoreDirectory } from '../engine/pages/recorded-log.js';
import { rel } from '../engine/pages/written-log.js';
import { eventually } from '../helpers/cluster.js';

const PAGES = 40;
const logger = pino({ level: 'silent' });

const runOf = (store: PageStore, blkno: number, count: number): PageRun => ({
  ...rel,
  fork: 0,
  blkno,
  count,
  lsn: store.appliedLsn,
});

/** Returns a prefetcher whose reads have had to wait. */
function slowed(store: PageStore, threads: Pick<ReadThreads, 'run'>): Prefetcher {
  const prefetcher = new Prefetcher(store, threads);
  const word = new Int32Array(new SharedArrayBuffer(4));
  for (let i = 0; i < 8; i++) prefetcher.watch(() => (Atomics.wait(word, 0, 0, 10), 1));
  return prefetcher;
}

async function assertServed(
  store: PageStore,
  prefetcher: Prefetcher,
  blkno: number,
  count: number,
  cost?: ReadCost,
): Promise<void> {
  let served: Buffer | undefined;
  await new PageRuns(store, null, prefetcher).build(
    runOf(store, blkno, count),
    true,
    (bytes) => (served = Buffer.from(bytes)),
    cost,
  );
  assert.equal(served?.length, count * BLCKSZ);
  assert.ok(served.equals(store.getPages(rel, 0, blkno, count, store.appliedLsn)));
}

describe('read threads', function () {
  this.timeout(120_000);
  let directory: StoreDirectory;
  let threads: ReadThreads;
  let made = 0;

  async function filled(): Promise<Volume> {
    const volume = await emptyVolume(directory, `store-${++made}`);
    volume.log.create(rel);
    for (let blkno = 0; blkno < PAGES; blkno++) volume.log.insert(rel, blkno, 1, `block ${blkno}`);
    volume.log.flush();
    await volume.store.flush();
    return volume;
  }

  /** The jobs that a slow disk makes of a run. */
  async function jobsOf(store: PageStore, blkno: number, count: number): Promise<Job[]> {
    const jobs: Job[] = [];
    await slowed(store, { run: async (job) => (jobs.push(job), null) }).fetch(
      runOf(store, blkno, count),
      false,
    );
    return jobs;
  }

  const isOpen = (dir: string): boolean =>
    loadAddon()
      .registryStatus()
      .some((one) => (one as { path: string }).path === dir);

  before(async () => {
    directory = await StoreDirectory.create();
    threads = new ReadThreads(logger);
  });
  after(async () => {
    await threads.stop();
    await directory.destroy();
  });

  it('are not asked until reads have waited, for a cached page, or once they no longer wait', async () => {
    const { store } = await filled();
    let asked = 0;
    const fast = { run: async () => (asked++, 0) };
    await assertServed(store, new Prefetcher(store, fast), 0, 1);
    const prefetcher = slowed(store, fast);
    await assertServed(store, prefetcher, 0, 1);
    assert.equal(asked, 0);
    await prefetcher.fetch(runOf(store, 0, PAGES), true);
    assert.equal(asked, 3);
    assert.equal(prefetcher.fetch(runOf(store, 0, PAGES), true), null);
  });

  it('count as building in a trace', async () => {
    const { store } = await filled();
    const cost = new ReadCost();
    const late = { run: () => new Promise<number>((resolve) => setTimeout(resolve, 30, 30)) };
    await assertServed(store, slowed(store, late), 1, 1, cost);
    assert.ok(cost.times().buildUs >= 25_000);
  });

  it("read a branch's pages in its parent's store too", async () => {
    const parent = await filled();
    const { store, log } = await branchOf(parent, directory, 'branch');
    log.insert(rel, 3, 2, 'of the branch');
    log.flush();
    const [job] = await jobsOf(store, 3, 1);
    assert.deepEqual(
      job!.stores.map(({ dir, at }) => [dir, at]),
      [store, parent.store].map(({ dir, appliedLsn }) => [dir, appliedLsn]),
    );
    const { jobs } = threads;
    await assertServed(store, slowed(store, threads), 3, 1);
    await assertServed(store, slowed(store, threads), 0, PAGES + 5);
    assert.equal(threads.jobs - jobs, 4);
  });

  it('neither keep a closed store open, nor open it again', async () => {
    const { store } = await filled();
    const [job] = await jobsOf(store, 0, 16);
    assert.notEqual(await threads.run(job!, false), null);
    assert.ok(isOpen(store.dir));
    const running = Array.from({ length: 50 }, () => threads.run(job!, false));
    await store.close();
    assert.ok(!isOpen(store.dir));
    rmSync(store.dir, { recursive: true });
    await Promise.all([...running, threads.run(job!, false)]);
    assert.ok(!isOpen(store.dir) && !existsSync(store.dir));
  });

  it('let a store be emptied at once', async () => {
    const { store } = await filled();
    const [job] = await jobsOf(store, 0, 16);
    await threads.run(job!, false);
    store.reset(assert.ifError);
    await threads.run(job!, false);
    assert.ok(store.isWritable);
    assert.deepEqual(store.parts.db.keys(Buffer.from([0x10]), Buffer.from([0x11]), 1), []);
  });

  it('end when they are idle, and start again', async () => {
    const { store } = await filled();
    const own = new ReadThreads(logger, { idleMs: 20 });
    try {
      assert.equal(own.count, 0);
      for (const blkno of [0, 1]) {
        await assertServed(store, slowed(store, own), blkno, 1);
        assert.equal(own.jobs, blkno + 1);
        await eventually('no thread', async () => own.count === 0);
      }
    } finally {
      await own.stop();
    }
  });

  const DIES_INSIDE = `const { parentPort, workerData } = require('node:worker_threads');
    parentPort.on('message', ({ stores }) => { Atomics.or(stores[0].gate, 0, 1 << workerData.thread); throw new Error('a bug'); });
    parentPort.postMessage(null);`;
  for (const [what, source] of Object.entries({
    'cannot start': 'throw new Error("a bug")',
    'die in a store': DIES_INSIDE,
  }))
    it(`fail no read if they ${what}`, async () => {
      const { store } = await filled();
      const errors: string[] = [];
      const failing = new ReadThreads(pino({ level: 'error' }, { write: (line) => errors.push(line) }), {
        source,
      });
      const prefetcher = slowed(store, failing);
      await Promise.all([
        assertServed(store, prefetcher, 0, 1),
        assertServed(store, prefetcher, 1, PAGES - 1),
      ]);
      await assertServed(store, prefetcher, 2, 1);
      assert.match(errors[0]!, /a read thread failed: a bug/);
      await store.close();
      await failing.stop();
    });
});
