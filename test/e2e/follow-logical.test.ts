/**
 * A cluster follows one database of an imitated managed service by logical replication, from the checks to the promotion.
 * SOURCE_MAJOR chooses the source's version, as test/logical/versions.ts does.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { PRIMARY } from '../../lab/servers/cluster-driver.js';
import type { FollowStatus } from '../../src/compute/control/status.js';
import { freePort } from '../../src/cluster/ports.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { aurora } from '../commands/cli.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { contentsOf, inBranch } from '../logical/contents.js';
import { DATABASE, env, sourceMajor, startManagedSource, type ManagedSource } from '../logical/source.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

const SCHEMA = `
  create extension citext;
  create role app login; create role reader; grant reader to app; grant app to replicator;
  alter role app set work_mem = '7MB'; alter database shop set search_path = public, "Odd ""name"".*";
  grant create on schema public to app;
  create schema "Odd ""name"".*"; create table "Odd ""name"".*"."a b" (id int primary key, mail citext);
  create type mood as enum ('sad', 'glad');
  create table orders (id serial primary key, scan oid, total int, mood mood, doubled int generated always as (total * 2) stored);
  create table customer (id int generated always as identity primary key, name text unique, note text, other text);
  create table visits (page text, order_id int references orders, extra json);
  create table whole_rows (n int); alter table whole_rows replica identity full;
  create table deferred (id int primary key deferrable);
  create table parts (id int primary key, n int) partition by range (id); create index on parts (n);
  create table low partition of parts for values from (0) to (10);
  create unlogged table carts (id int generated always as identity primary key);
  create table audit (id serial primary key);
  create function audit() returns trigger language plpgsql as 'begin insert into public.audit default values; return null; end';
  create trigger audit after insert on orders for each row execute function audit();
  alter table orders enable always trigger audit;
  insert into "Odd ""name"".*"."a b" values (1, 'Ä@example.org');
  insert into orders (scan, total) select lo_from_bytea(0, 'paper'), g from generate_series(1, 5) g;
  select lo_put(min(scan), 2500000, 'end') from orders;
  insert into customer (name, note) select g, 'note' from generate_series(1, 1000) g;
  insert into visits values ('home', 1, '{}'), ('home', 1, '{}'); insert into whole_rows values (1), (1);
  insert into deferred values (1); insert into parts values (1); insert into carts default values;
  create materialized view totals as select sum(total) from orders; create materialized view a_total as table totals;
  create view names as select name from customer;
  alter table orders owner to app; grant select on customer to reader, rds_superuser; comment on table orders is 'it''s';
  create schema unfollowed; create table unfollowed.secret (id int primary key);
  create table token (id int primary key);
  create table tenant (id int primary key); insert into tenant values (1);
  alter table tenant enable row level security, force row level security`;

describe('a cluster that follows a database by logical replication', function () {
  this.timeout(300_000);
  this.bail(true);
  let source: ManagedSource;
  let cluster: TestCluster;
  let slot: string;
  const main = (text: string): Promise<Record<string, unknown>[]> => cluster.sql(text, DATABASE);
  const command = (...args: string[]): ReturnType<typeof aurora> =>
    aurora([...args, '-D', cluster.layout.root], { env });
  const status = (): Promise<FollowStatus> => cluster.manager.follow.status();
  const oidOf = async (table: string): Promise<unknown> =>
    (await main(`select '${table}'::regclass::oid`))[0]!['oid'];
  const leftAtSource = (): Promise<unknown[]> =>
    source.sql(`select slot_name from pg_replication_slots union all select pubname from pg_publication
      union all select evtname from pg_event_trigger union all select nspname from pg_namespace where nspname ~ 'aurora'`);

  /** Waits without a command that would make the follower look. */
  async function caughtUp(): Promise<void> {
    const now = new Date().toISOString();
    await eventually('main has caught up', async () => {
      const { state, logical } = await status();
      return state === 'streaming' && logical!.consistentAt! > now;
    });
  }

  async function assertEqual(copy = main): Promise<void> {
    const expected = Object.entries(await contentsOf(source.sql)).filter(
      ([key]) => !key.includes('public.token'),
    );
    assert.deepEqual(await contentsOf(copy), Object.fromEntries(expected));
  }

  before(async () => {
    source = await startManagedSource('rds', sourceMajor());
    await source.sql(SCHEMA);
    cluster = await TestCluster.place();
  });

  printOnFailure(() => (cluster.port ? cluster.logs(40) : ''));

  after(async () => {
    await cluster?.destroy();
    await source?.server.destroy();
  });

  it('says what to change, in the words of the service, and creates nothing', async () => {
    await source.server.sql('alter role replicator noreplication');
    const refused = await command(
      'follow',
      'start',
      '--logical',
      source.url,
      '--check',
      '--exclude-table',
      'tokne',
    );
    assert.notEqual(refused.status, 0);
    assert.match(refused.stderr, /GRANT rds_replication TO "replicator"/);
    assert.match(refused.stderr, /row security would hide rows of public\.tenant/);
    assert.match(refused.stderr, /"tokne" matches nothing/);
    assert.deepEqual(await leftAtSource(), []);
    await source.server.sql('alter role replicator replication bypassrls');
  });

  it('names the risks, and copies the schema, roles and rows', async () => {
    const said: string[] = [];
    const started = await cluster.manager.follow.start(`${source.url}&channel_binding=require`, {
      env,
      isLogical: true,
      excludedSchemas: ['unfoll*'],
      excludedTables: ['token'],
      port: await freePort(),
      storageNodes: 1,
      computeName: PRIMARY,
      warn: (line) => said.push(line),
    });
    cluster.poll();
    slot = started.slot!;
    for (const risk of [
      /may not create event triggers/,
      /max_slot_wal_keep_size in the parameter group/,
      /left out.*rdsadmin/,
      /copied for the rights.*rds_superuser/,
    ])
      assert.match(said.join('\n'), risk);
    assert.match(started.warning!, /event triggers/);
    assert.deepEqual(started.logical!.leftOut, [
      'schema unfoll*: it is excluded',
      'table token: it is excluded',
    ]);
    await source.allowGuard(slot);
    await assertEqual();
    assert.deepEqual(await main(`select to_regnamespace('unfollowed') as found`), [{ found: null }]);
    const roles = `select rolname, rolsuper, rolconfig, pg_has_role(oid, 'reader', 'usage') and rolname = 'app' as reads
      from pg_roles where rolname ~ '^(app|reader|replicator)' order by 1`;
    assert.deepEqual(await main(roles), await source.sql(roles));
    assert.deepEqual(
      await main(
        `select rolname, rolcanlogin or rolsuper as may from pg_roles where rolname ~ '^rds' order by 1`,
      ),
      [
        { rolname: 'rds_replication', may: false },
        { rolname: 'rds_superuser', may: false },
      ],
    );
    assert.deepEqual(await main('show search_path'), await source.sql('show search_path'));
  });

  it('lets no application write to main', async () => {
    for (const text of [
      'insert into audit default values',
      'begin read write; create table t ()',
      'select lo_create(0)',
    ])
      await assert.rejects(main(text), /read-only transaction/);
    await assert.rejects(cluster.manager.computes.suspend(PRIMARY), { code: 'VOLUME_FOLLOWING' });
  });

  it('streams changes, and makes branches that are complete', async () => {
    await source.sql(`insert into orders (total, mood) values (10, 'glad'); update whole_rows set n = 2;
      truncate audit restart identity; insert into audit select from generate_series(1, 20);
      update customer set note = 'new' where id < 10; delete from customer where id = 20; insert into parts values (2)`);
    await caughtUp();
    assert.equal((await status()).warning, null);
    await inBranch(
      cluster,
      async (sql, said) => {
        assert.doesNotMatch(said, /subscription|does not carry/);
        assert.match(
          String((await status()).logical!.refreshed),
          /^large objects,public\.a_total,public\.carts,public\.deferred/,
        );
        assert.match(said, /table token: it is excluded/);
        await assertEqual(sql);
        const objects = 'select md5(lo_get(scan)) from orders order by id';
        assert.deepEqual(await sql(objects), await source.sql(objects));
        assert.equal((await sql('table a_total')).length, 1);
        for (const table of ['orders', 'customer', 'audit', 'carts'])
          await sql(`insert into ${table} default values`);
        assert.deepEqual(await sql('select from pg_subscription'), []);
        assert.deepEqual(await sql('select from pg_roles where rolreplication and not rolsuper'), []);
        assert.deepEqual(await sql(`select tgenabled from pg_trigger where tgname = 'audit'`), [
          { tgenabled: 'A' },
        ]);
      },
      'update customer set note = note',
    );
    const holders = spawnSync('grep', ['-rlF', 'secret:7', cluster.root], { encoding: 'utf8' }).stdout;
    assert.deepEqual(holders.trim().split('\n'), [`${cluster.layout.follow}/logical.json`]);
  });

  it('follows migrations, and copies only the tables that they change', async () => {
    const before = await oidOf('customer');
    await source.sql(`alter table orders add paid bool default true; insert into orders (total) values (1);
      create table gone (id int primary key); insert into gone values (1); drop table gone;
      alter table "Odd ""name"".*"."a b" rename to renamed; alter type mood add value 'calm';
      create table high partition of parts default; insert into parts values (11);
      create index on customer (note); revoke select on customer from reader; grant insert on customer to reader;
      comment on table orders is null; create role later; grant select on names to later;
      create table child (id serial primary key, customer int references customer);
      insert into customer (name) values ('parent'); insert into child (customer) select max(id) from customer;
      alter table customer drop constraint customer_name_key; insert into customer (name) values ('parent')`);
    await caughtUp();
    await assertEqual();
    assert.equal(await oidOf('customer'), before);
  });

  it('notices changes that leave the definition as it was, and guards tables that lose their key', async () => {
    await source.sql(`alter table customer alter note type text using note || '!';
      alter table child drop constraint child_pkey;
      update child set customer = 1; alter table child add primary key (id);
      alter table tenant drop constraint tenant_pkey; update tenant set id = 2;
      alter table whole_rows set /* for speed */ unlogged; delete from whole_rows`);
    await caughtUp();
    await assertEqual();
  });

  it('lets migrations drop keys side by side, and in a snapshot that is older than the publication', async () => {
    const [one, two] = [await source.server.client(DATABASE), await source.server.client(DATABASE)];
    await two.query('begin isolation level repeatable read; select');
    await source.sql(`create table one (id int primary key); insert into one values (1);
      create table two (id int primary key); insert into two values (1)`);
    await caughtUp();
    await one.query('begin; alter table one drop constraint one_pkey; update one set id = 2');
    await two.query(
      `set lock_timeout = '1s'; alter table two drop constraint two_pkey; update two set id = 2; commit`,
    );
    await one.query('commit');
    await Promise.all([one.end(), two.end()]);
    await caughtUp();
    await assertEqual();
  });

  thorough('tells rows apart that are equal but not identical, and compares generated columns', async () => {
    const rate = (n: number): string =>
      `create or replace function public.rate() returns int immutable language sql as 'select ${n}'`;
    await source.sql(`create table amounts (n numeric); alter table amounts replica identity full;
      insert into amounts values (1.0), (1.00); ${rate(1)};
      create table taxed (id int primary key, tax int generated always as (id * public.rate()) stored);
      insert into taxed values (1)`);
    await caughtUp();
    await source.sql(`delete from amounts where scale(n) = 2; ${rate(2)}; alter table taxed add note text`);
    const found = await command('follow', 'verify');
    assert.deepEqual(found.stdout.match(/^DIFFERS .*/gm), ['DIFFERS  public.taxed: its generated columns']);
    assert.deepEqual(await main('table amounts'), [{ n: '1.0' }]);
    await assert.rejects(cluster.manager.follow.promote(), { hint: /UPDATE those rows there/ });
    await source.sql('update taxed set id = id');
    assert.equal((await cluster.manager.follow.verify()).isEqual, true);
  });

  thorough('begins a branch at the last consistent moment while tables are copied', async () => {
    const expected = await contentsOf(main);
    const reader = await cluster.client(DATABASE);
    await reader.query('begin; select from child');
    await source.sql(
      `alter table child add n int default 7; insert into customer (name) values ('meanwhile')`,
    );
    await eventually('main is being changed', async () => (await status()).state === 'copying');
    assert.equal((await command('status', '--check')).status, 1);
    await inBranch(cluster, async (sql, said) => {
      assert.match(said, /tables are being copied .* so this is its state of/);
      assert.deepEqual(await contentsOf(sql), expected);
    });
    await cluster.killCompute();
    await cluster.startPrimary({});
    await caughtUp();
    await assertEqual();
  });

  thorough('gives way to statements of the source that wait for a copy', async () => {
    // The copy cannot go on, so it keeps its lock and its snapshot.
    const client = await cluster.client(DATABASE);
    await client.query('set session_replication_role = replica');
    await client.query('begin; lock visits');
    const verified = cluster.manager.follow.verify();
    const locks = `select from pg_locks where relation = 'visits'::regclass`;
    await eventually('the copy waits', async () => (await main(`${locks} and not granted`)).length > 0);
    assert.notDeepEqual(await source.sql(locks), []);
    const migration = await source.server.client(DATABASE);
    for (const text of [
      `set lock_timeout = '20s'`,
      'truncate visits',
      'create index concurrently on customer (other)',
    ])
      await migration.query(text);
    await Promise.all([migration.end(), client.end()]);
    assert.equal((await verified).isEqual, true);
  });

  it('finds a difference, and repairs it', async () => {
    const client = await cluster.client(DATABASE);
    await client.query('set session_replication_role = replica');
    await client.query(`update customer set note = 'wrong' where id = 1`);
    await client.end();
    const found = await command('follow', 'verify');
    assert.equal(found.status, 1, found.stderr);
    assert.deepEqual(found.stdout.match(/^DIFFERS .*?:/gm), ['DIFFERS  public.customer:']);
    assert.equal((await cluster.manager.follow.verify()).isEqual, true);
  });

  thorough('copies the tables of a transaction that cannot be applied', async () => {
    const client = await cluster.client(DATABASE);
    await client.query('set session_replication_role = replica');
    await client.query('insert into parts values (5, 0)');
    await client.end();
    await source.sql('insert into parts values (5, 1)');
    await caughtUp();
    await assertEqual();
  });

  it('leaves a table out rather than let row security hide rows, and follows the others', async () => {
    await source.server.sql('alter role replicator nobypassrls');
    await source.sql('insert into parts values (6)');
    await caughtUp();
    assert.match((await status()).logical!.leftOut[0]!, /^table public\.tenant: row security would hide/);
    await assert.rejects(main('table tenant'), /does not exist/);
    assert.deepEqual(await main('select id from parts where id = 6'), [{ id: 6 }]);
    await assert.rejects(cluster.manager.follow.promote(), /differs .* table public\.tenant/);
    await source.server.sql('alter role replicator bypassrls');
    await caughtUp();
    await assertEqual();
  });

  it('removes all that it has created at a stop, and copies again at the next start', async () => {
    await cluster.manager.follow.stop();
    assert.deepEqual(await leftAtSource(), []);
    assert.equal((await status()).state, 'stopped');
    await assert.rejects(main('delete from audit'), /read-only transaction/);
    await source.sql('delete from audit; drop table token');
    const again = succeeded(await command('follow', 'start', '--logical', source.url));
    assert.match(again.stderr, /warning: --exclude-table "token" matches nothing/);
    await assertEqual();
    await source.sql('drop table unfollowed.secret');
    await command('follow', 'start', '--logical', source.url, '--exclude-nothing');
    assert.deepEqual((await status()).logical!.leftOut, []);
    assert.deepEqual(await main(`select to_regnamespace('unfollowed') as found`), [{ found: 'unfollowed' }]);
  });

  it('is promoted only when the source is no longer written', async () => {
    const writer = await source.server.client(DATABASE);
    await writer.query(
      `begin; insert into visits values ('last'); select setval('audit_id_seq', 3), lo_unlink(scan) from orders`,
    );
    await assert.rejects(cluster.manager.follow.promote(), /still being written/);
    await writer.query('commit');
    await writer.end();
    const end = (await source.sql('select pg_current_wal_lsn() as lsn'))[0]!['lsn'] as string;
    const promoted = succeeded(await command('follow', 'promote', '--json'));
    assert.ok(parseLsn((JSON.parse(promoted.stdout) as { lsn: string }).lsn) >= parseLsn(end));
    await assertEqual();
    assert.deepEqual(await leftAtSource(), []);
    assert.deepEqual(await main('select from pg_largeobject_metadata'), []);
    assert.deepEqual(await main('insert into audit default values returning id'), [{ id: 4 }]);
    await assert.rejects(status(), { code: 'VOLUME_NOT_FOLLOWING' });
  });
});
