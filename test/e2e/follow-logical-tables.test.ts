/**
 * Logical following while the source is written: no table loses a row, the trouble of one stays with it, and main accepts
 * what the source has accepted. SOURCE_MAJOR chooses the source's version.
 */
import assert from 'node:assert/strict';
import { eventually } from '../helpers/cluster.js';
import { inBranch } from '../logical/contents.js';
import { Followed } from '../logical/followed.js';
import { DATABASE } from '../logical/source.js';
import { printOnFailure } from '../helpers/fixture.js';

const SCHEMA = `create table idle (id int primary key); create table staging (id int primary key);
  create function new_id() returns uuid language sql as 'select gen_random_uuid()';
  create table orders (id uuid primary key default new_id(), note text, other text); create table journal (what text)`;
const ORDER = `insert into orders (note) values ('new')`;

describe('the tables of a database that is followed by logical replication', function () {
  this.timeout(240_000);
  let followed: Followed;
  const source = (text: string): Promise<Record<string, unknown>[]> => followed.source.sql(text);
  const main = (text: string): Promise<Record<string, unknown>[]> => followed.main(text);
  const assertSame = async (query: string): Promise<void> =>
    assert.deepEqual(await main(query), await source(query));
  const oidsOf = (...tables: string[]): Promise<unknown> =>
    main(`select ${tables.map((name) => `'${name}'::regclass::oid as ${name}`).join()}`);
  const arrives = async (id: number): Promise<void> => {
    await source(`insert into idle values (${id})`);
    await eventually(
      'the row arrives',
      async () => (await main(`select from idle where id = ${id}`)).length > 0,
    );
  };

  before(async () => {
    followed = await Followed.prepare('cloud-sql');
    for (const text of [`alter system set timezone = 'America/New_York'`, 'select pg_reload_conf()'])
      await followed.source.server.sql(text);
    await source(SCHEMA);
    await followed.source.server.sql('create role app login in role cloudsqlsuperuser');
    await followed.start({ refreshMs: 1000 });
  });

  printOnFailure(() => followed.describe());

  after(() => followed?.destroy());

  it('have the rows that are written while one of them is copied', async () => {
    await followed.whileRepeating(ORDER, async () => {
      await source('alter table orders add coupon text');
      await followed.caughtUp();
    });
    await followed.caughtUp();
    await followed.assertEqual('main');
  });

  it('are not copied for a comment, a grant, a storage setting or a function', async () => {
    const oids = await oidsOf('orders', 'staging');
    await followed.whileRepeating(
      `truncate staging; ${ORDER}; update orders set other = 'o' where other is null`,
      async () => {
        await source(`comment on column orders.note is 'n'; grant select (note) on orders to public;
        alter table orders set (fillfactor = 80), alter note set storage main, alter other set statistics 5;
        alter index orders_pkey set (fillfactor = 70); alter function new_id set search_path = ''`);
        await followed.caughtUp();
      },
    );
    await source('alter table orders set (toast.autovacuum_enabled = off)');
    await followed.caughtUp();
    await followed.source.server.sql('revoke all on function pg_sleep_for from public', DATABASE);
    await followed.caughtUp();
    assert.deepEqual(await oidsOf('orders', 'staging'), oids);
    await followed.assertEqual('main');
  });

  it('are copied if their columns had other names for a moment', async () => {
    const swap = ['note to x', 'other to note', 'x to other']
      .map((one) => `alter table orders rename ${one};`)
      .join('');
    await source(`${swap} ${ORDER}; ${swap}`);
    await followed.caughtUp();
    await followed.assertEqual('main');
  });

  it('are followed while another is dropped and created all the time', async () => {
    const replace =
      'drop table if exists scratch; create table scratch (id serial primary key, n int check (n > 0))';
    await followed.whileRepeating(replace, async () => {
      await arrives(1);
      await followed.caughtUp({ notFollowed: 2 });
      assert.match(String((await followed.follow.status()).logical!.leftOut), /table public\.scratch: /);
    });
    await followed.caughtUp();
    await followed.assertEqual('main');
  });

  it('are followed while a snapshot waits for a transaction, which the status names', async () => {
    const load = await followed.source.server.client(DATABASE);
    const { rows } = await load.query<{ pid: number }>('select pg_backend_pid() as pid');
    await load.query('begin; insert into staging values (1)');
    await source('create table later (id int primary key)');
    await arrives(2);
    await eventually('it is named', async () =>
      (await followed.follow.status()).problem?.includes(`process ${rows[0]!.pid} `),
    );
    await load.query('commit').finally(() => load.end());
    await followed.caughtUp();
    await followed.assertEqual('main');
  });

  it('are followed while no slot is free for a snapshot, and computed again after a function has changed', async () => {
    const times = (n: number): string =>
      `create or replace function times(int) returns int immutable language plpgsql as 'begin return $1 * ${n}; end'`;
    await source(`${times(2)}; create function outer_one(int) returns int immutable language plpgsql as 'begin return public.times($1); end';
      create table computed (id int primary key, n int generated always as (times(id)) stored);
      insert into computed values (3); create index indirect on idle (outer_one(id)); insert into idle values (7)`);
    await followed.caughtUp();
    await source(`select pg_create_physical_replication_slot('taken' || g)
      from generate_series(2, current_setting('max_replication_slots')::int) g`);
    await source(`${times(100)}; update computed set id = id; reindex index indirect`);
    await arrives(4);
    await source(
      `select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name ~ 'taken'`,
    );
    await followed.caughtUp();
    assert.deepEqual(await main('table computed'), [{ id: 3, n: 300 }]);
    assert.deepEqual(await main('set enable_seqscan = off; select id from idle where outer_one(id) = 700'), [
      { id: 7 },
    ]);
  });

  it('get rows that their checks would now refuse, and a branch enforces those checks', async () => {
    await source(`create domain positive as int; create table allowed (id int primary key); insert into allowed values (1), (2);
      create function is_allowed(int) returns bool language sql as 'select $1 in (table allowed)';
      create table judged (id int primary key check (is_allowed(id)), p positive, n int);
      insert into judged values (1, -1); insert into journal values (''); delete from allowed where id = 1;
      insert into judged values (2, -2); alter domain positive add check (value > 0) not valid;
      alter table journal add constraint named check (what <> '') not valid`);
    await followed.caughtUp();
    const oids = await oidsOf('judged', 'journal');
    await source(`update judged set n = 1 where id = 2; insert into journal values ('more')`);
    await followed.caughtUp({ isRefreshed: true });
    assert.deepEqual(await oidsOf('judged', 'journal'), oids);
    for (const table of ['judged', 'journal']) await assertSame(`table ${table} order by 1`);
    await inBranch(followed.cluster, async (sql) => {
      const checks = `select pg_get_constraintdef(oid) from pg_constraint where contype = 'c' and oid > 16383 order by 1`;
      assert.deepEqual(await sql(checks), await source(checks));
      for (const text of [
        'insert into judged values (3)',
        'update judged set p = 0',
        `insert into journal values ('')`,
      ])
        await assert.rejects(sql(text), /violates check constraint/);
      // Its right to do so comes from the service's role.
      await sql('set role app; create schema migrated');
    });
    await source('drop table judged');
  });

  it("have what the source's settings compute, and keep naming the same objects", async () => {
    await source(`create function day_of(timestamptz) returns text immutable language sql as 'select $1::date::text';
      create table sale (at timestamptz primary key, day text generated always as (day_of(at)) stored);
      insert into sale values ('2024-03-01 21:00'); create materialized view daily as select at::date::text from sale;
      create table audited (id int primary key, what regclass[], who regrole); create role auditor;
      insert into audited values (1, '{orders,sale_pkey}', 'auditor')`);
    await followed.caughtUp();
    await assertSame('table daily');
    await source(`insert into sale values ('2024-03-02 22:00'); alter table orders drop coupon`);
    await followed.caughtUp();
    for (const table of ['sale', 'audited']) await assertSame(`table ${table} order by 1`);
    await source('alter role auditor rename to checker');
    await followed.caughtUp();
    await assertSame('table audited');
    await source('drop table audited');
  });

  it('are named and left out if main cannot compute them, until the hint is followed', async () => {
    await source(`create function one() returns int immutable language sql as 'select 1';
      create function two() returns int immutable language sql as 'select one() + 1';
      create table hard (id int primary key, n int generated always as (two()) stored); insert into hard values (1);
      create function far() returns int language plpgsql as $$ begin
        if session_user = 'aurora_admin' then raise sqlstate '08001'; end if; return 1; end $$;
      create materialized view remote as select far()`);
    await followed.caughtUp({ notFollowed: 1 });
    assert.match(
      String((await followed.follow.status()).logical!.leftOut),
      /table public\.hard: .*SET search_path.*view public\.remote: error 08001/,
    );
    await arrives(3);
    await source('alter function two set search_path = public; drop materialized view remote');
    await followed.caughtUp();
    await assertSame('table hard');
  });

  it('follow what differs between major versions, and say so', async () => {
    const major = followed.major ?? 18;
    await source(`create table post (id int primary key, body text,
        words tsvector generated always as (to_tsvector('english', body)) stored); insert into post values (1, 'added');
      create table event (id int generated always as identity primary key) partition by range (id);
      create table event_1 (like event including ${major < 17 ? 'all' : 'indexes'});
      alter table event attach partition event_1 default; insert into event default values;
      create type letter as enum ('a', 'b', 'c', 'd', 'e', 'f');
      create table hashed (k letter primary key, "system_user" text check ("system_user" <> 'system_user')) partition by hash (k);
      create table hashed_0 partition of hashed for values with (modulus 2, remainder 0);
      create table hashed_1 partition of hashed for values with (modulus 2, remainder 1);
      insert into hashed select unnest(enum_range(null::letter)), 'me'; create view users as select "system_user" from hashed`);
    const { isEqual, leftOut } = await followed.follow.verify();
    assert.equal(isEqual, true);
    assert.equal(/generated columns of public\.post/.test(String(leftOut)), major < 18);
    assert.equal(/a partition has no identity/.test(String(leftOut)), major < 17);
    for (const table of ['event', 'users', 'hashed_0']) await assertSame(`table ${table} order by 1`);
    await source('drop table event, hashed cascade; alter table orders add last int');
    await followed.caughtUp();
  });

  it('are all compared before a promotion, while the application still writes', async () => {
    assert.ok((await followed.follow.status()).logical!.unverifiedTables! > 0);
    await followed.tamper('delete from orders where id = (select id from orders limit 1)');
    await followed.whileRepeating(ORDER, () =>
      assert.rejects(followed.follow.promote(), /differs .* public\.orders/),
    );
    await followed.follow.checkPromotion();
    assert.equal((await followed.follow.status()).logical!.unverifiedTables, 0);
  });

  it('are not promoted if one without a key is written during the last comparison', async () => {
    // The comparison of this table waits, after the refresh. An exclusive lock of main's index leaves pg_dump alone.
    const holder = await followed.cluster.client(DATABASE);
    await holder.query('set session_replication_role = replica');
    await holder.query('begin; alter index idle_pkey set tablespace pg_default');
    const refused = assert.rejects(followed.follow.promote(), /still being written/);
    await eventually(
      'it waits',
      async () => (await main('select from pg_locks where not granted')).length > 0,
    );
    await source(`insert into journal values ('late')`);
    await holder.end();
    await refused;
    await followed.follow.promote();
    await followed.assertEqual('main');
  });
});
