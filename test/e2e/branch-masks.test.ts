/** A masked branch shows none of its parent's values: not in statistics, errors, or through an earlier state. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { runInitSql } from '../../src/cluster/branches/init-sql/run.js';
import { updateRegistry } from '../../src/cluster/branches/registry/registry.js';
import { urlsOf } from '../../src/cluster/branches/url.js';
import { defaultServer } from '../../src/cluster/default-server.js';
import type { Branches } from '../../src/cluster/manager/branches.js';
import { ClusterManager } from '../../src/cluster/manager/manager.js';
import type { DbError } from '../../src/base/errors.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { thorough } from '../helpers/thorough.js';

const SECRETS = `select 'secret' || g % 7 as a, 'secret' || g % 5 as b from generate_series(1, 100) g`;
const TABLES = `
  create table emptied as ${SECRETS};
  create index on emptied (lower(a));
  create statistics on a, b, (a || b) from emptied;
  create table changed as ${SECRETS};
  create table stale as ${SECRETS};
  create table parent (a text, b text);
  create table child () inherits (parent);
  insert into child ${SECRETS};
  create table parts (a text, b text) partition by list (a);
  create table part partition of parts default;
  insert into parts ${SECRETS};
  create materialized view copied as select * from changed;
  create table untouched as select g as id from generate_series(1, 5000) g;
  create table failing as select 'secret' as a;
  analyze;
  delete from stale;
  alter table changed alter b set statistics 0;
  create statistics on (a::int) from failing`;
const MASK = `
  do $$ begin perform 'secret salt'; end $$;
  truncate emptied;
  update changed set a = 'masked', b = 'masked';
  drop table child, part;
  refresh materialized view copied with no data;`;
const STATISTICS = `select s::text from pg_stats s where schemaname = 'public'
  union all select s::text from pg_stats_ext s union all select s::text from pg_stats_ext_exprs s`;

async function query(where: string | pg.ClientConfig, text: string): Promise<unknown[]> {
  const client = new pg.Client(where);
  await client.connect();
  try {
    return (await client.query({ text, rowMode: 'array' })).rows?.flat() ?? [];
  } finally {
    await client.end();
  }
}

describe('a masked branch', function () {
  this.timeout(PATIENCE_MS * 4);
  let cluster: TestCluster;
  let manager: ClusterManager;
  let branches: Branches;
  const on = async (name: string, text: string, database = 'postgres'): Promise<unknown[]> =>
    query({ ...defaultServer((await manager.forRunningBranch(name)).root)!, database }, text);
  const run = (script: string): Promise<void> =>
    runInitSql(defaultServer(cluster.layout.root)!, 'postgres', script);

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1, password: 'of main' });
    manager = new ClusterManager(cluster.layout.root);
    ({ branches } = manager);
    await cluster.sql(`create role app login; create table person as select 'secret' as email`);
    await cluster.sql(`alter system set shared_preload_libraries = pg_stat_statements`);
    await manager.restart();
  });
  after(() => cluster?.destroy());

  it('has statistics of the masked rows alone, and no texts of earlier statements', async () => {
    await cluster.sql('create database closed template postgres');
    await on('main', `create table t as ${SECRETS}; analyze t; delete from t`, 'closed');
    await cluster.sql('alter database closed allow_connections false');
    await cluster.sql(`create extension pg_stat_statements; ${TABLES}`);
    assert.match(String(await on('main', STATISTICS)), /secret/);
    // A clean stop stores the texts in the volume.
    await manager.computes.suspend('primary');
    const warnings: string[] = [];
    const warn = (line: string): void => void warnings.push(line);
    await branches.create('masked', { initSql: MASK, password: true, role: 'app', warn });
    await branches.create('unmasked', { password: true, role: 'app' });

    for (const name of ['masked', 'unmasked'])
      assert.doesNotMatch(String(await on(name, 'select query from pg_stat_statements')), /secret/);
    const { stdout } = await aurora([
      'branch',
      'create',
      'bare',
      '--parent',
      'unmasked',
      '-D',
      cluster.layout.root,
    ]);
    assert.match(
      stdout,
      /^password: the URL needs one, .* aurora psql --branch bare -c '\\password' postgres$/m,
    );
    for (const name of ['bare', 'unmasked']) await branches.delete(name);
    const others = `${STATISTICS} except select s::text from pg_stats s where tablename = 'failing'`;
    assert.doesNotMatch(String(await on('masked', others)), /secret/);
    assert.match(String(warnings), /^warning: table public.failing in database "postgres" has no statistics/);
    assert.match(String(await on('masked', `explain select from changed where a = 'masked'`)), /rows=100 /);
    assert.match(
      String(await on('masked', 'explain select from untouched where id <= 1000')),
      /rows=\d{3,4} /,
    );
    await assert.rejects(on('masked', 'select', 'closed'), { code: '55000' });
    await on('masked', 'alter database closed allow_connections true');
    assert.deepEqual(await on('masked', STATISTICS, 'closed'), []);
    await cluster.sql('drop database closed');
  });

  it('has no password of main for other servers, and keeps those that were set in it', async () => {
    await cluster.sql('create database linked template postgres');
    const call = (connection: string): string =>
      `select * from dblink('${connection}', 'select 1') t (n int)`;
    const subscribe = (name: string, connection: string): string =>
      `create subscription ${name} connection '${connection}' publication p with (connect = false)`;
    await on(
      'main',
      `create extension dblink; create foreign data wrapper w options (api_key 'hush', region 'here');
       create server s foreign data wrapper w options (host 'h', url 'mysql://u:hush@h', client_secret 'hush');
       create user mapping for app server s options (user 'u', password 'hush', anything 'hush');
       create foreign table f () server s options (token 'hush', table_name 't');
       create view v with (security_barrier) as ${call('host=h password=hush dbname=d')};
       create function f() returns int language sql as $$ ${call(`password=''hush hush'' host=h`)} $$;
       create function g() returns int language sql as $$ ${call('postgres://u:hush@h/d')} $$;
       create materialized view m as ${call('host=h password=hush')} with no data;
       create function atomic(c text default 'host=h password=hush') returns text set app.own = 'user=u password=hush'
         return 'port=1 ' || 'password=hush';
       create table login (host text, password text);
       create function fired() returns trigger language plpgsql as 'begin return new; end';
       create trigger t after insert on login execute function fired('host=h password=hush');
       create function stays(p text) returns void language sql as 'update login set host=p, password=p';
       alter role app set app.link = 'dbname=d password=hush';
       ${subscribe('a', `host=h password = ''hush \\'' hush'' sslpassword=hush user=u`)};
       ${subscribe('b', 'postgresql://u:hush@h/d?password=hush&sslmode=require')}`,
      'linked',
    );
    const everything = `select concat_ws(' ', (select string_agg(subconninfo, ' ' order by subname) from pg_subscription),
      (select umoptions from pg_user_mapping), (select srvoptions from pg_foreign_server), (select ftoptions from pg_foreign_table),
      (select fdwoptions from pg_foreign_data_wrapper where fdwname = 'w'), (select reloptions from pg_class where relname = 'v'),
      (select string_agg(prosrc, ' ') from pg_proc where oid > 16383), pg_get_viewdef('v'),
      (select string_agg(setconfig::text, ' ') from pg_db_role_setting), pg_get_viewdef('m'), pg_get_functiondef('atomic'::regproc),
      (select pg_get_triggerdef(oid) from pg_trigger), current_setting('app.server'))`;
    await cluster.sql(`alter system set app.server = 'host=h password=hush'`);
    await cluster.sql('select pg_reload_conf()');
    await branches.create('own', { password: true });
    const seen = String(await on('own', everything, 'linked'));
    assert.doesNotMatch(seen, /hush/);
    assert.match(seen, /^host=h +user=u postgresql:\/\/u@h\/d\?sslmode=require \{user=u\} \{host=h\} /);
    assert.match(seen, /\{table_name=t\} \{region=here\} \{security_barrier=true\} .*host=p, password=p/);

    await on('own', `alter user mapping for app server s options (password 'of the branch')`, 'linked');
    await branches.restore('own', `^self@${String(await on('own', 'select pg_current_wal_flush_lsn()'))}`, {
      preserveAs: 'before',
    });
    assert.match(String(await on('own', everything, 'linked')), /password=of the branch/);
    for (const name of ['own', 'before']) await branches.delete(name);
    for (const name of ['a', 'b'])
      await on(
        'main',
        `alter subscription ${name} set (slot_name = none); drop subscription ${name}`,
        'linked',
      );
    await cluster.sql('drop database linked');
    await cluster.sql('alter role app reset all');
    await cluster.sql('alter system reset app.server');
  });

  it('is safe by default: in its URL, its materialized views, copies of its pages, and when it exists already', async () => {
    await cluster.sql('create database shop template postgres owner app');
    await on(
      'main',
      `set role app; create table customer as select 'secret' || g as email from generate_series(1, 2) g;
       create function emails() returns setof text language sql as 'select email from public.customer';
       create materialized view first as select emails();
       create materialized view second as table customer;
       create or replace function emails() returns setof text language sql as 'table public.second';
       create materialized view keyed as table customer; create unique index on keyed (email)`,
      'shop',
    );
    const warnings: string[] = [];
    const wanted = { database: 'shop', password: true, warn: (line: string) => void warnings.push(line) };
    const initSql = `update customer set email = 'masked'`;
    const { url, connection, root } = await branches.create('safe', { ...wanted, initSql });
    assert.equal(connection.role, 'app');
    assert.deepEqual(await query(url, 'table first union table second'), ['masked']);
    await assert.rejects(query(url, 'table keyed'), { code: '55000' });
    assert.match(String(warnings), /materialized view public\.keyed in database "shop" is not populated/);
    assert.equal((await branches.create('safe', { ...wanted, initSql, ifNotExists: true })).url, url);

    const child = { parent: 'safe', start: false };
    const ofSuperuser = { ...child, password: true, database: 'postgres' };
    await assert.rejects(branches.create('child', ofSuperuser), { hint: /--role/ });
    const { role, database } = (await branches.create('heir', { ...child, password: true })).connection;
    assert.deepEqual([role, database], ['app', 'shop']);
    const named = await branches.create('child', { ...child, password: true, role: cluster.superuser });
    assert.equal(named.connection.role, cluster.superuser);
    assert.equal((await branches.create('plain', child)).connection.role, 'app');
    const unowned = await branches.create('unowned', { initSql: 'select', start: false });
    assert.match(unowned.url, /^postgresql:\/\/127\.0\.0\.1:\d+\/postgres$/);

    const place = path.join(path.dirname(cluster.layout.root), 'pages');
    for (const command of [
      ['export', '--branch', 'plain', '-D', place],
      ['pg_basebackup', '--branch', 'safe', '-c', 'fast', '-D', place],
      ['backup', 'configure', '--branch', 'safe', '--to', `file://${path.dirname(place)}`],
    ]) {
      const { status, stderr } = await aurora(command, { env: { AURORA_HOME: cluster.layout.root } });
      assert.match(stderr, /rows from before [^]*pg_dump/);
      assert.deepEqual([status === 0, existsSync(place)], [false, false]);
    }
    assert.deepEqual(await query({ ...defaultServer(root)!, database: 'shop' }, 'select 1'), [1]);

    const open = await branches.create('open', { ...wanted, start: false });
    for (const [name, parent] of [
      ['open', 'safe'],
      ['plain', 'main'],
      ['plain', 'unowned'],
    ] as const)
      await assert.rejects(branches.create(name, { parent, ifNotExists: true }), { code: 'BRANCH_DIFFERS' });
    const { backups } = await manager.forBranch('open');
    mkdirSync(place);
    await backups.configure({ to: `file://${place}` });
    await assert.rejects(branches.restore('open', 'safe'), { code: 'BRANCH_MASKED' });
    await backups.disable();
    await branches.restore('open', 'safe');
    const again = await branches.create('open', { ...wanted, parent: 'safe', ifNotExists: true });
    assert.deepEqual(await query(again.url, 'select distinct current_user, email from customer'), [
      'app',
      'masked',
    ]);
    await assert.rejects(query(open.url, 'select'), { code: '28P01' }, "the superuser's URL has ended");
    for (const name of ['open', 'unowned', 'plain', 'child', 'heir', 'safe']) await branches.delete(name);
    await cluster.sql('drop database shop');
  });

  it('is set up with the settings and libraries that psql would have, but without limits', async () => {
    await cluster.sql(`create table guarded as select 1 as id; alter table guarded owner to app;
      alter table guarded enable row level security, force row level security;
      create policy everyone on guarded using (true);
      alter database postgres set session_preload_libraries = auto_explain;
      alter database postgres set datestyle = 'German, DMY';
      alter database postgres set lock_timeout = 5000`);
    await run(`/* The same again. */\n\\connect postgres
      create table seen as select current_setting('auto_explain.log_level') || ' ' || date '1.2.2000'
        || ' ' || current_setting('lock_timeout') as what;
      set standard_conforming_strings = off;
      insert into seen values ('a\\';');
      copy seen from stdin;\nb\\tc\n\\.
      set role app; update guarded set id = 2`);
    assert.deepEqual(await on('main', 'table seen'), ['log 01.02.2000 0', `a';`, 'b\tc']);
    assert.deepEqual(await on('main', 'table guarded'), [2]);
    await cluster.sql('alter database postgres reset all');
  });

  it('fails with the line and SQLSTATE, and with the message only if that quotes no row', async () => {
    const forRow = (statement: string): string =>
      `do $$ declare v text := email from person; begin ${statement}; end $$`;
    const cases: [statement: string, sqlstate: string, shown?: string][] = [
      ['select email::int from person', '22P02'],
      ['select email::date from person', '22007'],
      ['select email::regclass from person', '42P01'],
      [`select (email || '.a.b.c')::regclass from person`, '42601'],
      [`select (email || ' (')::regtype from person`, '42601'],
      ['select current_setting(email) from person', '42704'],
      [forRow(`raise 'bad %', v`), 'P0001'],
      [forRow(`raise check_violation using message = v`), '23514'],
      [forRow('execute v'), '42601'],
      [forRow(`raise 'not masked' using hint = v`), 'P0001', 'not masked'],
      ['selct', '42601', 'syntax error at or near "selct"'],
      ['update person set mail = 1', '42703', 'column "mail" of relation "person" does not exist'],
      ['truncate Persn', '42P01', 'relation "persn" does not exist'],
      [`alter table person add check (email = '')`, '23514', 'is violated by some row'],
      ['\\c nowhere', '3D000', 'database "nowhere" does not exist'],
    ];
    for (const [statement, sqlstate, shown = 'the message is not shown'] of cases)
      await assert.rejects(run(`select;\n${statement}`), ({ message, hint }: DbError) => {
        for (const part of ['line 2', `SQLSTATE ${sqlstate}`, shown])
          assert.ok(message.includes(part), message);
        assert.doesNotMatch(`${message} ${hint}`, /secret/);
        return true;
      });
  });

  thorough(
    'passes a corrected script on to its previews, and its password does not open the state before',
    async () => {
      const { stdout } = await aurora([
        'branch',
        'create',
        'preview',
        '--parent',
        'masked',
        '-D',
        cluster.layout.root,
      ]);
      assert.match(stdout, /^role: the URL of a masked branch names no superuser; .* preview --role ROLE$/m);
      // As an earlier release has allowed.
      updateRegistry(cluster.layout.root, (registry) => {
        registry.stored = registry.stored.map((one) =>
          one.branch?.name === 'preview' ? { ...one, branch: { ...one.branch, name: 'Main' } } : one,
        );
      });
      const initSql = `update person set email = 'masked'`;
      await assert.rejects(branches.reset('masked', { initSql }), { hint: /--preserve-under-name/ });
      const lines: string[] = [];
      await branches.reset('masked', { initSql, preserveAs: 'former', progress: (line) => lines.push(line) });
      assert.match(lines.at(-1)!, /until they are reset: Main$/);

      assert.deepEqual(await on('former', 'table person'), ['secret']);
      const [masked, former] = [await branches.get('masked'), await branches.get('former')];
      for (const { url } of [masked, former]) assert.deepEqual(await query(url!, 'select 1'), [1]);
      const misdirected = urlsOf({ ...masked.connection!, port: former.port! }).url;
      await assert.rejects(query(misdirected, 'select'), { code: '28P01' });

      assert.equal((await branches.reset('Main')).from, 'masked');
      assert.deepEqual(await on('Main', 'table person'), ['masked']);
      assert.equal((await branches.create('Main', { parent: 'masked', ifNotExists: true })).isNew, false);
      await assert.rejects(branches.rename('Main', 'MAIN'), { code: 'USAGE_BRANCH_NAME' });
      for (const name of ['former', 'Main']) await branches.delete(name);
    },
  );

  thorough(
    'keeps the passwords that were set in it when a restore from its own history is undone',
    async () => {
      await on('masked', `create role clerk login password 'of clerk'`);
      const [lsn] = await on('masked', 'select pg_current_wal_flush_lsn()');
      await branches.restore('masked', `^self@${String(lsn)}`, { preserveAs: 'undone' });
      await branches.restore('masked', 'undone');
      const { url, connection } = await branches.get('masked');
      for (const one of [url!, urlsOf({ ...connection!, role: 'clerk', password: 'of clerk' }).url])
        assert.deepEqual(await query(one, 'select 1'), [1]);
    },
  );

  thorough('stops the init SQL of its reset when it is deleted', async () => {
    const reset = branches.reset('masked', { initSql: 'select pg_sleep(600)' });
    const ended = assert.rejects(reset, { code: 'BRANCH_UNKNOWN' });
    await eventually('it has begun', async () =>
      (await branches.entries()).some(({ state }) => state === 'creating'),
    );
    await branches.delete('masked');
    await ended;
    assert.ok((await branches.entries()).every(({ name }) => !name.startsWith('masked')));
  });
});
