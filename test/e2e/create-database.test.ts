/**
 * CREATE DATABASE without a strategy copies files: its WAL is short. The copy is there for a new compute and
 * for a replica, a prepared statement can be used again, and a strategy that is named is used.
 */
import { strict as assert } from 'node:assert';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { printOnFailure } from '../helpers/fixture.js';

const KIB = 1024;

describe('e2e: databases are copied', function () {
  this.timeout(180_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({ hasTemplates: true, storageNodes: 1 });
    await cluster.sql('create database shop');
    await cluster.sql(
      'create table item as select g id, md5(g::text) name from generate_series(1, 5000) g',
      'shop',
    );
  });
  after(async () => cluster?.destroy());
  printOnFailure(() => cluster?.logs());

  /** KiB of WAL that a statement writes. */
  async function logOf(sql: string): Promise<number> {
    const end = async (): Promise<string> =>
      (await cluster.sql('select pg_current_wal_insert_lsn()::text lsn'))[0]!['lsn'] as string;
    const begin = await end();
    await cluster.sql(sql);
    const [row] = await cluster.sql(`select pg_wal_lsn_diff('${await end()}', '${begin}')::float8 bytes`);
    return (row!['bytes'] as number) / KIB;
  }

  it('with little WAL, unless a strategy is named', async () => {
    assert.ok((await logOf('create database copy1 template shop')) < 200);
    assert.ok((await logOf('create database copy2 template shop strategy wal_log')) > 2000);
    assert.ok(
      (await logOf('create database copy3 template = shop encoding = utf8 strategy = file_copy')) < 200,
    );
  });

  it('by a prepared statement, too, as often as it is used', async () => {
    const client = await cluster.client();
    for (let i = 0; i < 3; i++) {
      await client.query({ name: 'copy', text: 'create database again template shop' });
      await client.query('drop database again');
    }
  });

  it('as the template was, whatever becomes of it, with exact sequences and unlogged rows', async () => {
    await cluster.sql('create database pattern');
    await cluster.sql(
      `create table logged (id serial, n int); create unlogged table unlogged (id serial, n int);
       insert into logged (n) values (1); insert into unlogged (n) values (1)`,
      'pattern',
    );
    const add = `with a as (insert into logged (n) values (2) returning id), b as (insert into unlogged (n) values (2) returning id)
      select a.id + b.id + (select sum(n)::int from (table logged union all table unlogged) both_tables) total from a, b`;
    for (const name of ['early', 'late']) await cluster.sql(`create database ${name} template pattern`);
    await cluster.sql('update logged set n = 100; update unlogged set n = 100; checkpoint', 'pattern');
    assert.deepEqual(await cluster.sql(add, 'early'), [{ total: 6 }]);
    await cluster.sql('drop database pattern');
    assert.deepEqual(await cluster.sql(add, 'late'), [{ total: 6 }]);
  });

  it('for replicas and for the next compute', async () => {
    const digest = async (run: (sql: string) => Promise<unknown>): Promise<unknown> =>
      run('select count(*)::int n, sum(hashtext(name))::text h from item');
    const expected = await digest((sql) => cluster.sql(sql, 'shop'));
    const computes = new Computes(cluster);
    try {
      await computes.add('reader', {});
      await cluster.sql('create database copy4 template shop');
      await eventually('the replica has the copy', async () => {
        const client = await computes.client('reader', 'copy4').catch(() => null);
        if (!client) return false;
        assert.deepEqual(await digest(async (sql) => (await client.query(sql)).rows), expected);
        return true;
      });
    } finally {
      await computes.close();
    }
    await cluster.killCompute();
    await cluster.eraseCompute();
    await cluster.start();
    for (const name of ['copy1', 'copy2', 'copy4'])
      assert.deepEqual(await digest((sql) => cluster.sql(sql, name)), expected);
  });
});
