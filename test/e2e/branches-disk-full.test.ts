/**
 * Many branches on storage nodes whose disks are full: all of them wait, are read, and continue once there is
 * free space; and a branch that cannot be made then leaves nothing behind.
 */
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import path from 'node:path';
import { listBranches } from '../../src/cluster/branches/list/list.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { SmallDisk } from '../helpers/small-disk.js';
import { withEnvironment, withStorageSettings } from '../helpers/storage-settings.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';

const MIB = 1024 * 1024;
const SETTINGS = { disk: { reserveBytes: 8 * MIB, checkMs: 100 }, pages: { memtableBytes: 2 * MIB } };
const IDLE = 10;
const BUSY = 3;

describe('branches on a full disk', function () {
  this.timeout(PATIENCE_MS * 5);
  const disks: SmallDisk[] = [];
  let cluster: TestCluster;
  let busy: TestCluster[] = [];

  before(async function () {
    if (!THOROUGH) return;
    cluster = await TestCluster.create();
    for (const { id, dir } of cluster.storageNodes) {
      const scratch = path.join(cluster.root, `disk-${id}`);
      mkdirSync(scratch);
      disks.push(await SmallDisk.create(dir, scratch, 400));
    }
    for (const [i, { id }] of cluster.storageNodes.entries())
      await withStorageSettings(SETTINGS, () =>
        withEnvironment(disks[i]!.environment, () => cluster.startStorage(id)),
      );
    await cluster.start();
    await cluster.sql('create table item (n int primary key)');
    for (let i = 0; i < BUSY; i++) busy.push(await cluster.branch(`busy${i}`));
    const env = { AURORA_HOME: cluster.layout.root };
    for (let i = 0; i < IDLE; i++) {
      await mustRun(['branch', 'create', `idle${i}`, '--no-compute'], { env });
    }
  });
  after(async () => {
    for (const disk of disks) disk.empty();
    await cluster?.stop('immediate');
    for (const disk of disks) disk.destroy();
    await cluster?.destroy();
    busy = [];
  });

  thorough('wait, are read, and continue with all their committed data', async () => {
    const all = [cluster, ...busy];
    const acknowledged = all.map(() => 0);
    let running = true;
    const writers = all.map(async (each, i) => {
      const client = await each.client();
      while (running) {
        await client.query('insert into item values ($1)', [acknowledged[i]! + 1]);
        acknowledged[i]!++;
      }
    });
    const count = async (each: TestCluster): Promise<number> =>
      (await each.sql('select count(*)::int as n from item'))[0]!['n'] as number;
    const grows = async (by: number): Promise<void> => {
      const before = [...acknowledged];
      await eventually('all writers continue', () => acknowledged.every((n, i) => n >= before[i]! + by));
    };
    await grows(20);
    for (const disk of disks) disk.fill();
    await eventually('all nodes say so', async () =>
      (await cluster.status()).storage.every(({ state }) => state === 'disk-full'),
    );
    const env = { AURORA_HOME: cluster.layout.root };
    const refused = await aurora(['branch', 'create', 'late', '--no-compute'], { env });
    assert.equal(refused.status, 1);
    for (const [i, each] of all.entries()) assert.ok((await count(each)) >= acknowledged[i]!);
    for (const disk of disks) disk.empty();
    await grows(50);
    running = false;
    await Promise.all(writers);
    for (const [i, each] of all.entries()) assert.equal(await count(each), acknowledged[i]);
    const left = await listBranches(cluster.layout.root, (line) => assert.fail(line));
    assert.equal(left.filter(({ state }) => state === 'ready').length, IDLE + BUSY);
  });
});
