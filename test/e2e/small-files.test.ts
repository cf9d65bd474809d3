/** Small new files, whose maps wait in shared memory. lost-files.test.ts and borrowing.test.ts have cases too. */
import { strict as assert } from 'node:assert';
import fs from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { startComputeNamed, stopComputeNamed } from '../../src/cluster/computes/computes.js';
import { BLCKSZ } from '../../src/engine/page/constants.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { caughtUp, Computes } from '../helpers/computes.js';
import { flipBit } from '../helpers/damage-file.js';
import { printOnFailure } from '../helpers/fixture.js';
import { withEnvironment } from '../helpers/storage-settings.js';

/** Nothing but the test writes a buffer. */
const SETTINGS = { autovacuum: 'off', bgwriter_lru_maxpages: '0', checkpoint_timeout: '1h' };
/** In pd_lower: the page stays valid for PostgreSQL, with another number of rows. */
const ROW_COUNT_AT = 13;
const MIB = 1024 * 1024;

/** Each row fills a block. */
const table = (name: string, blocks: number): string =>
  `create table ${name} (n int, pad char(1000) default '') with (fillfactor = 10);
   insert into ${name} select generate_series(1, ${blocks});`;

describe('e2e: a small new file', function () {
  this.timeout(PATIENCE_MS * 2);
  let cluster: TestCluster;
  let computes: Computes;
  let client: pg.Client;

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1, settings: SETTINGS });
    computes = new Computes(cluster);
    client = await computes.client('primary');
    await client.query('create extension pg_buffercache');
  });
  printOnFailure(() => cluster.logs(25));
  after(async () => {
    await computes?.close();
    await cluster?.destroy();
  });

  const value = async (sql: string, on = client): Promise<unknown> =>
    (await on.query({ text: sql, rowMode: 'array' })).rows[0]![0];
  const sum = (name: string, on = client): Promise<unknown> => value(`select sum(n)::int from ${name}`, on);
  const repairs = async (name = 'primary'): Promise<number> =>
    (await computes.report(name)).pages!.blocksRepaired;

  /** Moves a relation's pages from the buffers to its file. */
  async function evict(name: string, on = client): Promise<{ file: string; map: string; hasMap: boolean }> {
    await on.query(
      `select pg_buffercache_evict(bufferid) from pg_buffercache where relfilenode = pg_relation_filenode('${name}')`,
    );
    const data = fs.realpathSync(String(await value('show data_directory', on)));
    const relative = String(await value(`select pg_relation_filepath('${name}')`, on));
    const map = path.join(data, '../maps', relative);
    return { file: path.join(data, relative), map, hasMap: fs.existsSync(map) };
  }
  const hasMap = async (name: string, on = client): Promise<boolean> => (await evict(name, on)).hasMap;

  async function restart(mode: 'fast' | 'immediate', daemon: object = {}): Promise<void> {
    const primary = { root: cluster.layout.root, name: 'primary', timeoutMs: PATIENCE_MS };
    await stopComputeNamed({ ...primary, mode });
    await withEnvironment({ AURORA_COMPUTE_SETTINGS: JSON.stringify(daemon) }, () =>
      startComputeNamed({ ...primary, settings: SETTINGS }),
    );
    client = await computes.client('primary');
  }

  it('gets its map when it grows, also for a session that has it open, and keeps its checksums', async () => {
    const other = await computes.client('primary');
    await client.query(table('growing', 4));
    assert.equal(await hasMap('growing'), false);
    assert.equal(await sum('growing', other), 10);
    await client.query('insert into growing values (5)');
    assert.equal(await hasMap('growing'), true);
    await other.query('update growing set n = 101 where n = 1');
    await evict('growing', other);
    assert.equal(await sum('growing'), 115);
    assert.equal(await repairs(), 0);
  });

  it('can be shortened and filled again, and gets its map at a checkpoint unless it is empty', async () => {
    await client.query(`${table('refilled', 3)} ${table('emptied', 2)} delete from emptied`);
    await evict('refilled');
    await client.query('delete from refilled where n > 1');
    await client.query('vacuum refilled, emptied');
    assert.equal(await value("select pg_relation_size('refilled')::int"), BLCKSZ);
    assert.equal(await hasMap('refilled'), false);
    await client.query('checkpoint');
    assert.deepEqual([await hasMap('refilled'), await hasMap('emptied')], [true, false]);
    await client.query('insert into refilled values (2), (3); insert into emptied values (7)');
    for (const name of ['refilled', 'emptied']) await evict(name);
    assert.deepEqual([await sum('refilled'), await sum('emptied'), await repairs()], [6, 7, 0]);
  });

  it('is repaired after a bit has flipped, on the primary and on a replica', async () => {
    await computes.add('r1', { settings: SETTINGS });
    const replica = await computes.client('r1');
    await client.query(table('damaged', 2));
    await caughtUp(client, replica);
    for (const [name, on] of [['r1', replica] as const, ['primary', client] as const]) {
      const found = await evict('damaged', on);
      assert.equal(found.hasMap, false);
      flipBit(found.file, BLCKSZ + ROW_COUNT_AT);
      assert.equal(await sum('damaged', on), 3);
      assert.equal(await repairs(name), 1);
    }
    await cluster.manager.computes.stop('r1', { mode: 'fast', timeoutMs: PATIENCE_MS });
  });

  it('has a map at once if it is unlogged, and a clean stop keeps its rows and the values of sequences', async () => {
    await client.query(`create unlogged table loose (n int primary key); insert into loose values (3);
      create sequence counter; select nextval('counter')`);
    assert.deepEqual([await hasMap('loose'), await hasMap('loose_pkey')], [true, true]);
    assert.equal(await hasMap('counter'), false);
    await restart('fast');
    assert.deepEqual([await sum('loose'), await value("select nextval('counter')::int")], [3, 2]);
  });

  it('is adopted after a sudden end', async () => {
    await client.query(table('adopted', 2));
    assert.equal(await hasMap('adopted'), false);
    await client.query('create table later ()');
    await restart('immediate', { prewarmBytes: 0 });
    await value("select pg_relation_size('adopted'), (select 1 from adopted where ctid = '(9,1)')");
    const { map } = await evict('adopted');
    assert.deepEqual([...fs.readFileSync(map).subarray(0, 2)], [2, 2]);
    assert.deepEqual([await sum('adopted'), await repairs()], [3, 0]);
  });

  it('can be evicted if it was filled after the first sweep', async () => {
    await restart('fast', { cacheBytes: 8 * MIB, prewarmBytes: 0 });
    await client.query(table('large', 1200));
    const { file } = await evict('large');
    await eventually('blocks have been evicted', () => fs.statSync(file).blocks * 512 < 8 * MIB);
    await client.query(table('pressed', 0));
    assert.equal(await hasMap('pressed'), false);
    await client.query('insert into pressed values (1)');
    assert.equal(await hasMap('pressed'), true);
  });
});
