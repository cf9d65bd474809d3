/** A real storage node on a slow disk: several reads are in flight, and none of them is on its main thread. */
import assert from 'node:assert/strict';
import { SlowDisk } from '../../lab/slow-disk/slow-disk.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import type { PageRun, StorageClient } from '../../src/net/storage-client.js';
import { eventually } from '../helpers/cluster.js';
import { TestVolume } from './volume.js';

/** Compressed pages share the kernel's pages with their neighbours. */
const STRIDE = 4;
const LONG_RUN = 48;

describe('a storage node on a slow disk', function () {
  this.timeout(120_000);
  let volume: TestVolume;
  let disk: SlowDisk;
  let client: StorageClient;
  /** Single pages that no read has fetched from the slow disk yet, and one long run. */
  const cold: PageRun[] = [];
  let longRun: PageRun;
  const expected = new Map<PageRun, Buffer>();

  before(async () => {
    volume = await TestVolume.create(['1'], []);
    disk = await SlowDisk.create(volume.root);
    Object.assign(process.env, disk.environment);
    try {
      await volume.spawn('1', {
        pages: { pageCachePages: 1 },
        vacuum: { enabled: false },
        scrub: { enabled: false },
      });
    } finally {
      for (const name of Object.keys(disk.environment)) delete process.env[name];
    }
    client = await volume.client('1');
    const lsn = volume.recording.importLsn;
    const { relations } = await client.manifest({ lsn });
    const [largest, ...others] = relations
      .filter(({ nblocks }) => nblocks >= 8)
      .sort((a, b) => b.nblocks - a.nblocks);
    longRun = { ...largest!, blkno: 0, count: LONG_RUN, lsn };
    for (const fork of others)
      for (let blkno = 1; blkno < fork.nblocks - 1; blkno += STRIDE)
        cold.push({ ...fork, blkno, count: 1, lsn });
    for (const run of [...cold, longRun]) expected.set(run, Buffer.from(await client.getPages(run)));
  });
  after(async () => {
    disk?.close();
    await volume?.destroy();
  });

  async function read(run: PageRun): Promise<void> {
    const bytes = await client.getPages(run, 100_000);
    assert.equal(bytes.length, run.count * BLCKSZ);
    assert.ok(bytes.equals(expected.get(run)!), `block ${run.blkno} of ${run.relNumber}`);
  }

  it('answers other requests while several reads wait for the disk', async () => {
    disk.setDelay(20);
    // The node learns from its first reads that the disk is slow.
    for (let { reads, mainReads } = disk.counts; reads - mainReads < 8; { reads, mainReads } = disk.counts) {
      assert.ok(cold.length > 12, `${mainReads} of ${reads} reads were on the main thread`);
      await read(cold.pop()!);
    }
    const before = disk.counts;
    disk.hold(true);
    const runs = [longRun, ...cold.splice(0, 12)];
    const all = Promise.all(runs.map(read));
    try {
      await eventually('six reads in flight', async () => disk.counts.inFlight >= 6);
      assert.equal((await client.status()).appliedLsn, longRun.lsn);
      assert.ok(disk.counts.inFlight >= 6);
    } finally {
      disk.hold(false);
      await all;
    }
    assert.equal(disk.counts.mainReads, before.mainReads);
  });

  it('stops cleanly while its threads have the store open', async () => {
    const reads = Promise.allSettled(cold.splice(0).map(read));
    await eventually(
      'a read',
      async () => (await Promise.race([reads, null])) !== null || disk.counts.inFlight > 0,
    );
    assert.equal(await volume.kill('1', 'SIGTERM'), 0);
    for (const result of await reads)
      if (result.status === 'rejected')
        assert.ok(!(result.reason instanceof assert.AssertionError), String(result.reason));
  });
});
