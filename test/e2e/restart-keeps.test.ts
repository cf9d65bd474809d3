/** What a restart keeps besides the database: the files of users and extensions, and a replica's replication slots. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { stopComputeNamed } from '../../src/cluster/computes/computes.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { printOnFailure } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

describe('a restart keeps', function () {
  this.timeout(4 * PATIENCE_MS);
  let cluster: TestCluster;
  let computes: Computes;

  async function ask(name: string, sql: string): Promise<unknown[]> {
    const client = await computes.client(name);
    const result = await client.query<unknown[]>({ text: sql, rowMode: 'array' }).finally(() => client.end());
    return [result].flat().at(-1)!.rows.flat();
  }
  const stop = (name: string): Promise<void> =>
    stopComputeNamed({ root: cluster.layout.root, name, mode: 'fast', timeoutMs: PATIENCE_MS });
  const inData = (name: string): string => path.join(cluster.computeDir, 'pgdata', name);
  const save = (name: string, bytes: number): Promise<unknown> =>
    cluster.sql(`copy (select repeat('x', ${bytes - 1})) to '${inData(name)}'`);
  const sizes = (compute: string, ...names: string[]): Promise<unknown[]> =>
    ask(compute, `select (pg_stat_file(name, true)).size::int from unnest('{${names.join()}}'::text[]) name`);

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1 });
    computes = new Computes(cluster);
    await cluster.sql('alter system set wal_level = logical');
    await cluster.sql('alter system set hot_standby_feedback = on');
    await cluster.sql('create table event (id int primary key)');
  });
  printOnFailure(() => cluster.logs(30));
  after(async () => {
    await computes?.close();
    await cluster?.destroy();
  });

  it('the files in the data directory, and the small ones also on a new disk or compute', async () => {
    const LARGE = 20_000_000;
    const names = ['rates.csv', 'pg_mine/state', 'global/mine.stat', 'large', 'removed'];
    mkdirSync(inData('pg_mine'), { mode: 0o700 });
    writeFileSync(inData('pg_mine/state'), 'xx');
    const inLatin1 = (name: string): Buffer =>
      Buffer.concat([Buffer.from(inData('pg_mine')), Buffer.from(name, 'latin1')]);
    mkdirSync(inLatin1('/café'));
    writeFileSync(inLatin1('/café/crème'), 'y');
    await Promise.all([
      save('rates.csv', 1),
      save('global/mine.stat', 3),
      save('large', LARGE),
      save('removed', 5),
    ]);
    for (let round = 0; round < 2; round++) {
      await stop('primary');
      await computes.start('primary');
    }
    assert.equal(readFileSync(inData('pg_mine/state'), 'utf8'), 'xx');
    assert.equal(readFileSync(inLatin1('/café/crème'), 'utf8'), 'y');
    assert.deepEqual(await sizes('primary', 'rates.csv', ...names.slice(2)), [1, 3, LARGE, 5]);
    rmSync(inData('removed'));
    await save('rates.csv', 7);
    await computes.kill('primary');
    await computes.start('primary');
    assert.deepEqual(await sizes('primary', 'rates.csv', 'large', 'removed'), [7, LARGE, null]);
    await stop('primary');
    await cluster.eraseCompute();
    await computes.start('primary');
    assert.deepEqual(await sizes('primary', ...names), [7, 2, 3, null, null]);
    await computes.add('r1');
    assert.deepEqual(await sizes('r1', 'rates.csv'), [7]);
  });

  it('no included file that the primary has removed meanwhile', async () => {
    const reload = (): Promise<unknown> => aurora(['reload', '-D', cluster.layout.root]);
    writeFileSync(inData('more.conf'), `work_mem = '9MB'\n`);
    writeFileSync(inData('postgresql.conf'), `include_if_exists 'more.conf'\n`, { flag: 'a' });
    await reload();
    await eventually('the replica has the file', async () => (await ask('r1', 'show work_mem'))[0] === '9MB');
    await stop('r1');
    rmSync(inData('more.conf'));
    await reload();
    await computes.start('r1');
    assert.deepEqual(await ask('r1', 'show work_mem'), ['4MB']);
    assert.equal(existsSync(inData('more.conf')), false);
  });

  it("a replica's slots, whose consumers miss nothing that was written meanwhile", async () => {
    const changes = async (): Promise<unknown[]> =>
      ask(
        'r1',
        `select substring(data from '\\d+$')::int from pg_logical_slot_get_changes('reader', null, null) where data like 'table%'`,
      );
    const write = async (id: number): Promise<void> => {
      for (const sql of [`insert into event values (${id})`, 'select pg_switch_wal()', 'checkpoint'])
        await cluster.sql(sql);
    };
    const replayed = (id: number): Promise<unknown> =>
      eventually(
        `row ${id} is on the replica`,
        async () => (await ask('r1', `table event order by 1 desc`))[0] === id,
      );
    await ask('r1', `select pg_create_physical_replication_slot('standby', true)`);
    let isCreated = false;
    const creating = ask(
      'r1',
      `select pg_create_logical_replication_slot('reader', 'test_decoding')`,
    ).finally(() => (isCreated = true));
    await eventually(
      'the slot is created',
      async () => (await cluster.sql('select pg_log_standby_snapshot()')) && isCreated,
    );
    await creating;
    const physical = `select restart_lsn::text, wal_status from pg_replication_slots where slot_name = 'standby'`;
    const before = await ask('r1', physical);
    await write(1);
    await replayed(1);
    assert.deepEqual(await changes(), [1]);
    for (const id of [2, 4]) {
      await write(id);
      await replayed(id);
      await stop('r1');
      await write(id + 1);
      await computes.start('r1');
      assert.equal((await computes.report('r1')).cache!.start, 'warm');
    }
    await computes.kill('r1');
    await write(6);
    await computes.start('r1');
    await replayed(6);
    assert.deepEqual(await changes(), [2, 3, 4, 5, 6]);
    assert.deepEqual(await ask('r1', physical), before);
    const [first] = await cluster.sql(`select pg_walfile_name('${String(before[0])}') as name`);
    assert.deepEqual(await sizes('r1', `pg_wal/${String(first!['name'])}`), [16 * 1024 * 1024]);
  });

  it('those slots also by refusing a switchover, which would drop them', async () => {
    const { status, stderr } = await aurora(['promote', 'r1', '-D', cluster.layout.root]);
    assert.equal(status, 1);
    assert.match(stderr, /a promotion drops the replication slots of compute "r1": .*"reader"/);
  });

  thorough(
    'a logical slot of a replica only as invalidated, if the catalog rows that it needs were removed meanwhile',
    async () => {
      await stop('r1');
      await cluster.sql('create table short_lived ()');
      await cluster.sql('drop table short_lived');
      await eventually('the primary has forgotten the replica', async () => {
        const [row] = await cluster.sql('select count(catalog_xmin)::int as n from pg_replication_slots');
        return row!['n'] === 0;
      });
      await cluster.sql('vacuum pg_class');
      await cluster.sql('checkpoint');
      await computes.start('r1');
      const reasons = 'select invalidation_reason from pg_replication_slots order by slot_name';
      await eventually('the conflict is replayed', async () => (await ask('r1', reasons))[0] !== null);
      assert.deepEqual(await ask('r1', reasons), ['rows_removed', null]);
    },
  );
});
