/**
 * Another program takes all space or all inodes of a compute's disk, under a writer whose sessions stay open. The
 * compute waits, says why, and comes back by itself.
 */
import { strict as assert } from 'node:assert';
import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, statfsSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { auditBank, createBank, runBank, type BankResult } from '../helpers/bank.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes } from '../helpers/computes.js';
import { SmallDisk } from '../helpers/small-disk.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { thorough } from '../helpers/thorough.js';
import { printOnFailure } from '../helpers/fixture.js';

const DISK_MIB = 200;
const INODES = 3000;
const WAITS = /(starts again when|may wait until) the disk can be written/;
/** More attempts than a crash loop has. */
const ATTEMPTS = 6;
/** More than there are segments in reserve. */
const SWITCHES = 3;

interface Shortage {
  /** Takes whatever is free now. */
  take(): void;
  end(): void;
}

describe("e2e: a compute's full disk", function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let computes: Computes;
  let disk: SmallDisk;
  const books: BankResult[] = [];

  before(async () => {
    cluster = await TestCluster.create({ storageNodes: 1 });
    computes = new Computes(cluster);
    const scratch = path.join(cluster.root, 'disk');
    for (const dir of [scratch, cluster.computeDir]) mkdirSync(dir, { recursive: true });
    disk = await SmallDisk.create(cluster.computeDir, scratch, DISK_MIB);
    await withEnvironment(disk.environment, () => cluster.start());
    await createBank(await computes.client('primary'));
  });
  printOnFailure(() => cluster.logs(12));
  after(async () => {
    await computes?.close();
    disk?.destroy();
    await cluster?.destroy();
  });

  const space = (): Shortage => ({ take: () => disk.fill(), end: () => disk.empty() });

  function inodes(): Shortage {
    execFileSync('mount', ['-o', `remount,nr_inodes=${INODES}`, cluster.computeDir]);
    const ballast = path.join(cluster.computeDir, 'files');
    mkdirSync(ballast);
    let count = 0;
    return {
      take: () => {
        try {
          while (statfsSync(ballast).ffree > 0) writeFileSync(path.join(ballast, String(count++)), '');
        } catch (err) {
          if ((err as NodeJS.ErrnoException).code !== 'ENOSPC') throw err;
        }
      },
      end: () => rmSync(ballast, { recursive: true }),
    };
  }

  /** The other program keeps taking what the compute frees, until `isEnough`. */
  async function comesBack(
    shortage: Shortage,
    writer: string,
    isEnough: () => Promise<boolean>,
  ): Promise<void> {
    const pid = computes.pid('primary');
    const stop = new AbortController();
    const load = runBank([await computes.client(writer)], (books.length + 1) * 1_000_000, stop.signal, 20);
    const session = await computes.client(writer);
    const taking = setInterval(() => shortage.take(), 20);
    try {
      shortage.take();
      // A new segment needs both space and an inode.
      for (let i = 0; i < SWITCHES; i++)
        await Promise.allSettled([session.query('select pg_current_xact_id(), pg_switch_wal()')]);
      await eventually(
        'the compute waits for its disk',
        async () => WAITS.test((await computes.report('primary')).problem ?? '') && isEnough(),
      );
    } finally {
      clearInterval(taking);
      shortage.end();
      stop.abort();
    }
    books.push(await load);
    assert.equal(computes.pid('primary'), pid, 'the daemon has not given up');
  }

  /** True once the compute has had time for so many starts. */
  function afterAttempts(count: number): () => Promise<boolean> {
    let sinceMs: number | undefined;
    return () => Promise.resolve(performance.now() - (sinceMs ??= performance.now()) >= count * 1000);
  }

  async function audit(role: string): Promise<void> {
    await eventually('no problem is left', async () => (await computes.is('primary', role)).problem === null);
    const client = await computes.client('primary');
    if (role === 'replica') await caughtUp(await computes.client('r1'), client);
    const all = (which: 'acknowledged' | 'unknown'): Set<number> =>
      new Set(books.flatMap((one) => [...one[which]]));
    await auditBank(client, all('acknowledged'), all('unknown'));
  }

  it('keeps a primary down only until there is space', async () => {
    await comesBack(space(), 'primary', afterAttempts(ATTEMPTS));
    await audit('primary');
  });

  thorough('keeps a primary down only until there are inodes', async function () {
    if (!disk.isInMemory) this.skip();
    await comesBack(inodes(), 'primary', afterAttempts(ATTEMPTS));
    await audit('primary');
  });

  it('makes a primary hand over, and come back as a replica', async () => {
    await computes.add('r1', { failover: true });
    await comesBack(space(), 'primary', async () => (await computes.report('primary')).role === 'replica');
    await computes.is('r1', 'primary');
    await audit('replica');
  });

  thorough('keeps a replica down only until there is space, or there are inodes', async () => {
    for (const shortage of disk.isInMemory ? [space, inodes] : [space]) {
      await comesBack(shortage(), 'r1', afterAttempts(ATTEMPTS));
      await audit('replica');
    }
  });
});
