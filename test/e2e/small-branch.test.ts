/** What a small branch does without, and that it gets it when it is needed. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import { createCluster, type LocalCluster } from '../../src/index.js';
import { processesWith } from '../commands/cli.js';
import { eventually } from '../helpers/cluster.js';

const WORKERS = "select count(*)::int from pg_stat_activity where backend_type = 'io worker'";
/** Far more reads than make a worker busy. */
const SCAN = `set io_combine_limit = 1; select count(*) from item;
  select pg_buffercache_evict_relation('item'); select pg_sleep(0.1)`;

async function value(url: string, text: string): Promise<unknown> {
  const client = new pg.Client(url);
  await client.connect();
  const result = await client.query<unknown[]>({ text, rowMode: 'array' }).finally(() => client.end());
  return result.rows?.[0]?.[0];
}

describe('a small branch', function () {
  this.timeout(180_000);
  let cluster: LocalCluster;

  before(async () => {
    cluster = await createCluster({ storageNodes: 1, postgresMajor: 18 });
    await value(
      cluster.url(),
      `create extension pg_buffercache;
       create table item with (fillfactor = 10) as select repeat('x', 500) from generate_series(1, 500)`,
    );
  });
  after(() => cluster?.close());

  it('has one I/O worker until that is busy, and the settings files of its parent', async () => {
    const { url } = await cluster.createBranch();
    assert.deepEqual([await value(cluster.url(), WORKERS), await value(url, WORKERS)], [16, 1]);
    const file = "select pg_read_file('postgresql.conf')";
    assert.equal(await value(url, file), await value(cluster.url(), file));
    await eventually('the other workers run', async () => {
      await value(url, SCAN);
      return (await value(url, WORKERS)) === 16;
    });
  });

  it("takes changed settings only at the user's reload, and ends its sessions in order when it is deleted", async () => {
    const branch = await cluster.createBranch();
    const { url } = branch;
    await value(url, 'alter system set io_workers = 5');
    // The daemon checks the worker twice a second.
    for (let i = 0; i < 15; i++) await value(url, SCAN);
    assert.equal(await value(url, WORKERS), 1);
    await value(url, 'select pg_reload_conf()');
    await eventually('the setting applies', async () => (await value(url, WORKERS)) === 5);

    const client = new pg.Client(url);
    await client.connect();
    const ended = once(client, 'error') as Promise<[pg.DatabaseError]>;
    client.on('error', () => undefined); // the end of the connection follows
    await branch.delete();
    assert.equal((await ended)[0].code, '57P01');
  });

  it('leaves no process when its creation ends before the start', async () => {
    const branches = path.join(cluster.directory, 'branches');
    const state = async (): Promise<unknown> => [
      await fs.readdir(branches),
      (await processesWith(branches)).length,
    ];
    const before = await state();
    const onDirectory = (): Promise<void> => Promise.reject(new Error('not wanted'));
    const { branches: manager } = new ClusterManager(cluster.directory);
    await assert.rejects(manager.create('unused', { onDirectory }), /not wanted/);
    await manager.delete('unused');
    assert.deepEqual(await state(), before);
  });
});
