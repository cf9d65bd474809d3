/**
 * Data that PostgreSQL keeps in its files and does not log: free space maps, and the init forks of some
 * extensions' indexes. A new data directory has them all the same, so that tables grow no more than on a plain
 * PostgreSQL, after a clean stop, after a crash, and on a replica that takes over.
 */
import { strict as assert } from 'node:assert';
import { readdirSync } from 'node:fs';
import nodePath from 'node:path';
import type pg from 'pg';
import { promote } from '../../src/cluster/computes/promote.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

const ROWS = THOROUGH ? 20_000 : 8000;
/** VACUUM does not wait for its WAL to be durable; this commit does. */
const DURABLE = `select pg_logical_emit_message(true, 'test', '')`;

describe('e2e: for free space and unlogged indexes,', function () {
  this.timeout(300_000);
  useColdStarts();
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({
      hasTemplates: true,
      storageNodes: 1,
      settings: { max_prepared_transactions: '2' },
    });
    for (const table of ['room', 'hall'])
      await cluster.sql(`create table ${table} (id int, pad text) with (autovacuum_enabled = off);
        insert into ${table} select g, repeat('x', 400) from generate_series(1, ${ROWS}) g`);
    await cluster.sql(`checkpoint`);
  });
  after(() => cluster?.destroy());
  printOnFailure(() => cluster?.logs());

  const pages = async (table: string): Promise<number> =>
    Number((await cluster.sql(`select pg_relation_size('${table}') / 8192 as pages`))[0]!['pages']);
  const empty = (table: string): Promise<unknown> =>
    cluster.sql(`delete from ${table} where id % 2 = 0`).then(() => cluster.sql(`vacuum ${table}`));
  const refill = (table: string): Promise<unknown> =>
    cluster.sql(`insert into ${table} select 2 * g, repeat('y', 400) from generate_series(1, ${ROWS / 2}) g`);

  it('a clean stop keeps free space maps, and what an unlogged index begins with', async () => {
    await cluster.sql(
      'create extension bloom; create unlogged table notes (id int); create index on notes using bloom (id)',
    );
    await empty('room');
    const before = await pages('room');
    await cluster.stopPrimary();
    await cluster.startPrimary({});
    await refill('room');
    assert.equal(await pages('room'), before);
    assert.deepEqual(await cluster.sql('insert into notes values (1) returning id'), [{ id: 1 }]);
  });

  // In CI: the case above, with all nodes.
  thorough('a storage node that is away since the start changes nothing', async () => {
    await using volume = await TestCluster.start();
    const room = async (): Promise<unknown> =>
      (await volume.sql(`select pg_relation_size('room') as bytes`))[0]!['bytes'];
    await volume.sql(`create table room (id int, pad text) with (autovacuum_enabled = off);
        insert into room select g, repeat('x', 400) from generate_series(1, ${ROWS}) g;`);
    await volume.sql('delete from room where id % 4 = 0');
    await volume.sql('vacuum room');
    await volume.stopPrimary();
    await volume.killStorage('3');
    await volume.startPrimary({});
    await volume.sql('delete from room where id % 4 = 1');
    await volume.sql('vacuum room');
    const before = await room();
    await volume.stopPrimary();
    await volume.startPrimary({});
    await volume.sql(
      `insert into room select 2 * g, repeat('y', 400) from generate_series(1, ${ROWS / 2}) g`,
    );
    assert.equal(await room(), before);
  });

  it('a crash right after VACUUM loses next to nothing of the space it freed, as on a plain PostgreSQL', async () => {
    await empty('hall');
    await cluster.sql(DURABLE);
    const before = await pages('hall');
    await cluster.killCompute();
    await cluster.start();
    await refill('hall');
    const after = await pages('hall');
    // Without the free space it would be half as many again.
    assert.ok(after <= before * 1.05, `${before} pages, then ${after}`);
  });

  /**
   * Crashes in the middle of a CREATE DATABASE, whose directory it returns, and starts again. Where the copy
   * had been quicker than the crash, there is twice as much to copy the next time.
   */
  async function crashWhileCopying(): Promise<string> {
    const directories = (): string[] => readdirSync(nodePath.join(cluster.computeDir, 'pgdata/base'));
    const pad = `select repeat('x', 900) from generate_series(1, 6000)`;
    await cluster.sql('create database large');
    await cluster.sql(`create table pages with (fillfactor = 10) as ${pad}`, 'large');
    for (let doublings = 0; doublings < 5; doublings++) {
      const before = directories();
      const copier = await cluster.client();
      copier.query('create database half template large').catch(() => undefined); // it will lose its server
      const begun = await eventually('it has begun', () =>
        directories().find((name) => !before.includes(name)),
      );
      await cluster.sql(DURABLE);
      await cluster.killCompute();
      await cluster.start();
      const ended = await cluster.sql(`select from pg_database where datname = 'half'`);
      if (ended.length === 0) return `base/${begun}`;
      await cluster.sql('drop database half');
      await cluster.sql('insert into pages select * from pages', 'large');
    }
    throw new Error('each copy was quicker than the crash');
  }

  it('files of transactions that a crash ended are gone, and no others', async () => {
    const path = async (client: pg.Client, table: string): Promise<string> =>
      ((await client.query(`select pg_relation_filepath('${table}') as path`)).rows[0] as { path: string })
        .path;
    const [open, prepared, done] = [await cluster.client(), await cluster.client(), await cluster.client()];
    const big = `as select g, repeat('x', 500) as pad from generate_series(1, 2000) g`;
    await open.query(`begin; create table never ${big}; create index on never (g)`);
    await prepared.query(`begin; create table waiting ${big}`);
    const never = await path(open, 'never');
    const waiting = await path(prepared, 'waiting');
    await open.query('savepoint s; truncate hall; insert into hall values (1)');
    const cut = await path(open, 'hall');
    await prepared.query(`prepare transaction 'waiting'`);
    await done.query(`create table done ${big}`);
    const files = { done: await path(done, 'done'), hall: await path(done, 'hall') };
    const copying = await crashWhileCopying();
    const isThere = async (file: string): Promise<boolean> =>
      (await cluster.sql(`select from pg_stat_file('${file}', true) where size is not null`)).length > 0;
    assert.deepEqual(await Promise.all([never, cut, copying].map(isThere)), [false, false, false]);
    assert.deepEqual(await Promise.all([waiting, files.done, files.hall].map(isThere)), [true, true, true]);
    await cluster.sql(`commit prepared 'waiting'`);
    assert.deepEqual(
      await cluster.sql(
        `select (select count(*)::int from waiting) as waiting, (select count(*)::int from done) as done, (select count(*)::int from hall) as hall`,
      ),
      [{ waiting: 2000, done: 2000, hall: ROWS }],
    );
    await cluster.amcheck();
  });

  it('a replica that takes over has them too: after a crash, and in a switchover', async () => {
    const computes = new Computes(cluster);
    const on = async (name: string, text: string): Promise<unknown[]> => {
      const client = await computes.client(name);
      const { rows } = await client.query(text);
      await client.end();
      return rows as unknown[];
    };
    const size = `select pg_relation_size('room') / 8192 as pages`;
    const makeRoom = async (name: string): Promise<unknown[]> => {
      await on(name, 'delete from room where id % 2 = 0');
      // While the replica's latest feedback is older than the DELETE, the rows might still be read there.
      await eventually('VACUUM removes all of them', async () => {
        await on(name, 'vacuum room');
        const [room] = await on(name, `select n_dead_tup from pg_stat_all_tables where relname = 'room'`);
        return (room as { n_dead_tup: string }).n_dead_tup === '0';
      });
      await on(name, DURABLE);
      return on(name, size);
    };
    const fill = `insert into room select 2 * g, repeat('z', 400) from generate_series(1, ${ROWS / 2}) g`;
    await computes.add('heir', { failover: true });

    const before = await makeRoom('primary');
    await computes.kill('primary');
    await computes.is('heir', 'primary');
    await on('heir', fill);
    assert.deepEqual(await on('heir', size), before);

    await computes.start('primary');
    await computes.is('primary', 'replica');
    await makeRoom('heir');
    await promote({ root: cluster.layout.root, name: 'primary', force: false, timeoutMs: PATIENCE_MS });
    await computes.is('primary', 'primary');
    await on('primary', fill);
    assert.deepEqual(await on('primary', size), before);
    await computes.close();
  });
});
