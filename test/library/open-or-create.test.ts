/** A development script's cluster: opened or created in one call, also after an interrupted creation. */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { openOrCreateCluster, type BranchOptions, type LocalCluster } from '../../src/index.js';
import { useDirectory } from '../helpers/fixture.js';

async function value(url: string, text: string): Promise<unknown> {
  const client = new pg.Client(url);
  await client.connect();
  return (await client.query<unknown[]>({ text, rowMode: 'array' }).finally(() => client.end())).rows[0]?.[0];
}

describe('openOrCreateCluster', function () {
  this.timeout(120_000);
  const temporary = useDirectory();
  let cluster: LocalCluster;

  after(() => cluster?.stop());

  it('replaces what a killed creation has left, once for two callers, with UTF-8 in any locale', async () => {
    const directory = temporary.path('db');
    await fs.mkdir(path.join(directory, 'run'), { recursive: true });
    await fs.writeFile(path.join(directory, 'run/initdb.pid'), `${spawnSync('true').pid}\n`);
    await fs.writeFile(path.join(directory, 'secret'), '');
    const options = { directory, storageNodes: 1, initdbArgs: ['--locale=C'] };
    const [first, second] = await Promise.all([openOrCreateCluster(options), openOrCreateCluster(options)]);
    cluster = first;
    await second.close();
    assert.equal(await value((await cluster.branch('main')).url, "select length('größe')"), 5);
  });

  it('takes a plain name for a branch, and warns of an unknown option', async () => {
    const { url } = await cluster.createBranch('trial');
    const warned = once(process, 'warning') as Promise<[Error]>;
    const again = await cluster.createBranch({
      name: 'trial',
      ifNotExists: true,
      parnet: 'x',
    } as BranchOptions);
    assert.equal(again.url, url);
    assert.match((await warned)[0].message, /unknown option "parnet" of createBranch/);
  });

  it("takes a branch as the parent, whose database the child's URL keeps, and settings", async () => {
    await value(cluster.url(), 'create database shop');
    await using parent = await cluster.createBranch({ database: 'shop' });
    await value(parent.url, 'create table item as select 7 as id');
    await using child = await cluster.createBranch({ parent, settings: { work_mem: '7MB' } });
    assert.equal(await value(child.url, "select id || current_setting('work_mem') from item"), '77MB');
    await assert.rejects(cluster.createBranch({ parent: 5 } as never), { code: 'USAGE_BRANCH_NAME' });
  });
});
