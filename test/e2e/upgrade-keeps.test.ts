/** An upgrade keeps what a cluster has, or names it. Commands work on the old version, and across the change. */
import assert from 'node:assert/strict';
import { writeFile } from 'node:fs/promises';
import type pg from 'pg';
import type { Upgraded } from '../../src/cluster/upgrade/upgrade.js';
import { aurora } from '../commands/cli.js';
import { catalogQueries, catalogRows } from '../helpers/catalog-rows.js';
import { PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { MembersRig } from '../helpers/members-rig.js';
import { runStep, schemaSteps } from '../helpers/sql-schema.js';
import { NEW, OLD, UPGRADE, valueOn } from '../helpers/upgrade.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

/** All that is lost has "lost" in its name, or is built in. */
const ODD = String.raw`
alter role all set timezone = 'Asia/Tokyo';
alter role all set search_path = "$user", public, "a, b";
alter role all set app.motto = E'ça, it''s\n\\';
select pg_replication_origin_create(name) from unnest('{gone,feed,unused}'::text[]) name;
select pg_replication_origin_drop('gone'), pg_replication_origin_advance('feed', '1/1234');
grant pg_signal_backend to pg_monitor;
create unlogged table cart (id serial); insert into cart default values;
create table twice as select 1 as a, 1 as b from generate_series(1, 2);
create statistics lost_data on a, b from twice;
analyze twice;
create table one (id int primary key);
create table many (id int constraint lost_state references one);
alter table many disable trigger all;
create function pg_catalog.lost_function() returns int return 1;
create view information_schema.lost_view as select 1 as n;
alter text search configuration german alter mapping for word with simple;
alter function pg_catalog.texticlike leakproof;
revoke select on information_schema.routines from public;
revoke execute on function pg_sleep from public;
revoke usage on language sql from public;
update pg_cast set castcontext = 'a' where castsource = 'int'::regtype and casttarget = 'bool'::regtype;
alter database template0 set application_name = 'lost_setting';
comment on database template0 is 'lost_comment';
create role "granting é"; create role granted; create role owning;
alter tablespace pg_default set (random_page_cost = 1.1);
grant create on tablespace pg_default to "granting é" with grant option;
set role "granting é"; grant create on tablespace pg_default to granted; reset role;
alter tablespace pg_global owner to owning;
comment on tablespace pg_global is 'it''s shared';
select lo_create(5000);
comment on large object 5000 is 'kept';
grant select on large object 5000 to granted;
create table item (id int generated always as identity, name text not null, note text);
insert into item (name) values ('pen');
create table parent (id int not null, own int not null);
create table child () inherits (parent);
alter table child alter own drop not null;
insert into child values (1, null)`;

const WORDS = `create extension pg_trgm; create extension ltree;
create table city (name text, words tsvector, place ltree);
insert into city select md5(g::text) from generate_series(1, 300) g;
insert into city values ('Москва'), ('ÉVRY');
create index by_trigram on city using gin (name gin_trgm_ops);
create index by_word on city using gin (to_tsvector('simple', name));
create index by_place on city using gist (place);
create index if_word on city (name) where to_tsvector('simple', name) @@ 'x';
create index by_name on city (name);
create function words_of(text) returns text[] immutable language plpgsql
  as $$ begin return tsvector_to_array(to_tsvector('simple', $1)); end $$;
create operator !!! (function = words_of, rightarg = text);
create index by_function on city using gin (words_of(name));
create index if_operator on city (name) where !!! name <> '{}';
create extension fuzzystrmatch;
create index by_sound on city (soundex(name), length(name));
create domain vector as tsvector;
create type pair as (n int, queries tsquery[]);
create table nested (name text, domain vector, list vector[], pair pair,
  own text[] generated always as (words_of(name)) stored,
  built_in int generated always as (length(to_tsvector('simple', name))) stored,
  unaffected int generated always as (length(name)) stored)`;

const FOUND = `set enable_seqscan = off; select (select count(*) from city where name like '%Москва%'),
  (select count(*) from city where to_tsvector('simple', name) @@ to_tsquery('simple', 'ÉVRY')),
  (select count(*) from city where words_of(name) @> words_of('ÉVRY'))`;

const CAUTIONS = {
  'predefined-role': ['pg_signal_backend to pg_monitor'],
  'system-change': ['database template0'],
  'postgres invalid-index': ['public.lost_index'],
  'postgres disabled-trigger': ['lost_state on public.many'],
  'postgres extended-statistics': ['public.twice'],
  'postgres system-object': ['function pg_catalog.lost_function()', 'view information_schema.lost_view'],
  'postgres system-change': [
    'cast (integer AS boolean)',
    'function pg_catalog.texticlike(pg_catalog.text,pg_catalog.text)',
    'language sql',
    'text search configuration pg_catalog.german',
    'view information_schema.routines',
  ],
  'words reindex': ['by_function', 'by_place', 'by_trigram', 'by_word', 'if_operator', 'if_word'].map(
    (name) => `public.${name}`,
  ),
  'words text-search-values': [
    'public.city.words',
    ...['built_in', 'domain', 'list', 'own', 'pair'].map((name) => `public.nested.${name}`),
  ],
};
/** The catalog rows of the objects above. */
const NAMED =
  /lost_|texticlike|pg_catalog\.german|^pg_class: routines|pg_signal_backend|^pg_language: sql|^pg_cast: integer . boolean/;

const NOT_NULL = (table: string): string =>
  `select string_agg(attname, ' ' order by attnum) from pg_attribute where attrelid = '${table}'::regclass and attnum > 0 and attnotnull`;

describe(`e2e: a varied cluster of PostgreSQL ${OLD}`, function () {
  this.timeout(PATIENCE_MS * 20);
  let cluster: TestCluster;
  let rig: MembersRig;
  let firstXid: number;
  let early: string;

  const run = (...args: string[]): ReturnType<typeof aurora> =>
    aurora(args, { env: { AURORA_HOME: cluster.layout.root } });
  const now = (): Promise<string> => valueOn(cluster, 'select pg_current_wal_flush_lsn()');

  async function inDatabase<T>(database: string, work: (client: pg.Client) => Promise<T>): Promise<T> {
    const client = await cluster.client(database);
    return work(client).finally(() => client.end());
  }

  /** Returns the columns of the new table that are NOT NULL, and what the command has said. */
  async function restored(table: string, asOf: string, as: string): Promise<[string, string]> {
    const { stdout, stderr } = succeeded(
      await run('table', 'restore', 'postgres', table, '--as-of', asOf, '--as', as),
    );
    return [await valueOn(cluster, NOT_NULL(as)), stdout + stderr];
  }

  before(async () => {
    const initdbArgs = [
      '--locale=C',
      '--encoding=LATIN1',
      '-c',
      'max_replication_slots=12',
      '-c',
      'autovacuum=off',
    ];
    cluster = await TestCluster.start({ postgresMajor: OLD, storageNodes: 1, initdbArgs });
    rig = await MembersRig.of(cluster);
    firstXid = Number(await valueOn(cluster, 'select pg_current_xact_id()'));
    await cluster.sql(
      `create database words template template0 encoding utf8 locale_provider builtin builtin_locale 'C.UTF-8'`,
    );
    await cluster.sql(WORDS, 'words');
    await cluster.sql('create database work template template0 encoding utf8');
    for (const step of schemaSteps)
      await inDatabase(step.database ?? 'work', (client) => runStep(client, step));
    await cluster.sql('create database "bücher"');
    await cluster.sql(ODD);
    await assert.rejects(cluster.sql('create unique index concurrently lost_index on twice (a)'));
    early = await now();
    // pg_upgrade refuses such a child.
    await cluster.sql('drop table parent cascade');
  });
  after(() => cluster?.destroy());
  printOnFailure(() => cluster.logs(20));

  it('restores tables with the NOT NULL constraints that all their rows have', async () => {
    assert.equal((await restored('item', early, 'item_old'))[0], 'id name');
    const [columns, said] = await restored('parent', early, 'parent_old');
    assert.equal(columns, 'id');
    assert.match(said, /1 parent-only constraint/);
  });

  it('has a trial branch with the same warnings and schema, and with statistics after init SQL', async () => {
    const { stderr } = succeeded(await run('branch', 'create', 'trial', `--pg-version=${NEW}`));
    assert.match(stderr, /"words": .*REINDEX.*by_trigram/);
    assert.doesNotMatch(
      await rig.aurora('branch', 'schema-diff', 'main', 'trial', '--database=words'),
      /^[-+]/m,
    );
    await rig.aurora('branch', 'delete', 'trial');

    const script = `${cluster.root}/init.sql`;
    await writeFile(script, 'select 1;');
    const masked = succeeded(await run('branch', 'create', 'masked', '--no-compute', '--init-sql', script));
    assert.doesNotMatch(masked.stderr, /no statistics/);
    await rig.aurora('branch', 'delete', 'masked');
  });

  it('is not upgraded with options that the new version refuses, or with a table that would be lost', async () => {
    await rig.aurora('restart', '-o', '-c log_connections=f');
    await rig.aurora('replica', 'add', 'reports', '--no-failover', '-o', '-c log_connections=t');
    await cluster.sql('create table information_schema.mine ()');
    const { status, stderr } = await run(...UPGRADE, '--check');
    assert.notEqual(status, 0);
    for (const obstacle of [
      /"primary": .*log_connections/,
      /"reports": .*log_connections/,
      /information_schema\.mine/,
    ])
      assert.match(stderr, obstacle);
    await cluster.sql('drop table information_schema.mine');
    await rig.aurora('replica', 'remove', 'reports');
  });

  it('is upgraded with every row of its catalogs, except those that the command names', async () => {
    await rig.aurora('restart', '-o', '-c work_mem=7MB');
    const queries = await inDatabase('postgres', catalogQueries);
    const rowsSince = async (xid: number): Promise<string[]> => {
      const rows: string[] = [];
      for (const database of ['postgres', 'work'])
        rows.push(...(await inDatabase(database, (client) => catalogRows(client, queries, xid))));
      return rows;
    };
    const before = await rowsSince(firstXid);
    const { stdout, stderr } = succeeded(await run(...UPGRADE, '--json'));
    const { cautions = [] } = JSON.parse(stdout) as Upgraded;
    const named = cautions.map(({ database, kind, objects }) => [
      `${database ?? ''} ${kind}`.trim(),
      objects,
    ]);
    const after = new Set(await rowsSince(firstXid));
    assert.deepEqual(
      before.filter((row) => !after.has(row) && !NAMED.test(row)),
      [],
    );
    assert.deepEqual(Object.fromEntries(named), CAUTIONS);
    assert.equal(stderr.match(/lost_index/g)?.length, 1);
  });

  it('then has its settings and origins, and finds all rows after the REINDEX', async () => {
    const settings = ['timezone', 'work_mem', 'max_active_replication_origins'].map(
      (name) => `current_setting('${name}')`,
    );
    assert.equal(await valueOn(cluster, `select ${settings.join()}`), 'Asia/Tokyo|7MB|12');
    assert.equal(
      await valueOn(cluster, 'select local_id, external_id, remote_lsn from pg_replication_origin_status'),
      '2|feed|1/1234',
    );
    for (const index of CAUTIONS['words reindex']) await cluster.sql(`reindex index ${index}`, 'words');
    assert.equal(await valueOn(cluster, FOUND, 'words'), '1|1|1');
    assert.equal((await restored('item', early, 'item_across'))[0], 'id name');
  });

  it('returns to the old version, unless that refuses its options', async () => {
    await rig.aurora('restart', '-o', '-c io_workers=2');
    await rig.refuses(/"primary": .*io_workers/, 'upgrade', '--undo');
    await rig.aurora('restart', '-o', '-c work_mem=9MB');
    await rig.aurora('upgrade', '--undo');
    assert.equal(await valueOn(cluster, 'show work_mem'), '9MB');
  });
});
