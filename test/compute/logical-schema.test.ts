/** Objects of all kinds are created, changed and dropped in one database. pg_dump must then find no difference in another. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';
import { pino } from 'pino';
import { Connections } from '../../src/compute/logical/sessions/connections.js';
import { adapt } from '../../src/compute/logical/schema/definitions.js';
import { dumpMain } from '../../src/compute/logical/schema/dump.js';
import { catalogOf } from '../../src/compute/logical/schema/privileges.js';
import { SchemaChange, wantedOf } from '../../src/compute/logical/schema/change.js';
import { serviceOf } from '../../src/compute/logical/source/services.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';

const CREATED = `create role app; create role reader;
  create schema s authorization app; create extension hstore schema s; create table s.steady (id int primary key, n int);
  create domain positive as int check (value > 0); create type pair as (a int, b positive); create type span as range (subtype = int2);
  create collation plain (locale = 'C'); create text search configuration words (copy = english);
  create function plus(int, int) returns int immutable language sql return $1 + $2;
  create operator ## (function = plus, leftarg = int, rightarg = int); alter operator ## (int, int) owner to app;
  create aggregate total(int) (sfunc = plus, stype = int); alter aggregate total(int) owner to app;
  create procedure nothing() language sql as ''; revoke all on procedure nothing from public;
  create function size(pair) returns int language sql return 1; create cast (pair as int) with function size;
  create table t (id int generated always as identity primary key, p pair, n int default plus(1, 2), s text collate plain);
  create table child (more s.hstore) inherits (t); alter table t add constraint later check (n > 0) not valid;
  create view grouped as select id, n from t group by id; create view above as table grouped;
  create rule quiet as on delete to above do instead nothing; create statistics stats on id, n from s.steady;
  alter table s.steady enable row level security; create policy own on s.steady to reader using (n ## 1 > 0);
  grant select, update (n) on s.steady to reader with grant option; comment on column s.steady.n is 'a IS ''b''';
  alter default privileges for role app in schema s grant select on tables to reader;
  create table tree (id int primary key, n int references s.steady) partition by range (id); create index on tree (n);
  create table bough partition of tree for values from (0) to (9) partition by hash (id);
  create table leaf partition of bough for values with (modulus 2, remainder 0);
  create table bird (id int references tree, during span, exclude using gist (during with &&));
  create materialized view m as table s.steady; create unique index on m (id); create sequence free as int2 cycle;
  create materialized view late as select id, n from s.steady group by id; create unique index on late (id);
  grant select on m to reader with grant option; set role reader; grant select on m to app; reset role;
  create foreign data wrapper w; create server there foreign data wrapper w; create foreign table f (n int) server there;
  create function noted() returns event_trigger language plpgsql as 'begin end';
  create event trigger noted on sql_drop execute function noted(); comment on schema public is 'ours'`;

const CHANGED = `alter schema s owner to reader; alter domain positive set default 1;
  create or replace function plus(int, int) returns int immutable language sql return $2 + $1;
  revoke update (n) on s.steady from reader; comment on column s.steady.n is null; grant all on procedure nothing to public;
  alter default privileges for role app in schema s revoke select on tables from reader;
  create table twig partition of bough for values with (modulus 2, remainder 1); alter index tree_n_idx rename to renamed;
  alter sequence free owned by bird.id; alter table t alter id set increment 2; drop rule quiet on above;
  alter event trigger noted disable; comment on schema public is 'standard public schema'`;

const DROPPED = `drop event trigger noted; drop foreign data wrapper w cascade; drop schema public cascade; create schema public;
  alter schema public owner to pg_database_owner; grant usage on schema public to public;
  comment on schema public is 'standard public schema'; drop extension hstore`;

describe('following a schema', function () {
  this.timeout(300_000);
  this.bail(true);
  let server: PlainPostgres;
  let records: string[] = [];

  before(async () => {
    server = await startPlainPostgres();
    for (const name of ['source', 'copy']) await server.sql(`create database ${name}`);
  });

  after(() => server?.destroy());

  /** Returns the tables that were kept. */
  async function follow(statements: string, { isCutShort = false } = {}): Promise<unknown[]> {
    const { socketDir, port, install } = server;
    await server.sql(statements, 'source');
    const at = (database: string): Connections =>
      new Connections({ main: { socketDir, port, superuser: 'postgres', database } });
    const kept = await at('copy').during(async (connections) => {
      const main = await connections.main();
      const { entries, atRelease } = adapt(await dumpMain(install.bindir, at('source')), {
        service: await serviceOf(main),
        role: 'postgres',
        groups: [],
      });
      const dump = (): ReturnType<typeof dumpMain> => dumpMain(install.bindir, connections);
      const change = new SchemaChange(await wantedOf(entries), main, dump, pino({ enabled: false }), () =>
        Promise.resolve(),
      );
      await change.dropStale(records, []);
      const { keptTables } = change;
      await change.createTables();
      await change.setPrivileges((object) => !object || catalogOf(object) === 'pg_proc');
      await change.createIndexes(connections);
      if (!isCutShort) await change.createRest().then(() => change.setPrivileges(() => true));
      records = await change.records();
      assert.deepEqual(change.leftOut, []);
      assert.deepEqual(await main.query(`select from pg_event_trigger where evtenabled <> 'D'`), []);
      for (const statement of atRelease) await main.query(statement);
      return entries
        .filter(({ kind, oid }) => kind === 'TABLE' && keptTables.has(oid))
        .map(({ name }) => name);
    });
    const args = ['-h', socketDir, '-p', String(port), '-U', 'postgres', '--schema-only', '--restrict-key=k'];
    const text = async (database: string): Promise<string> =>
      (await promisify(execFile)(path.join(install.bindir, 'pg_dump'), [...args, database])).stdout;
    if (!isCutShort) assert.equal(await text('copy'), await text('source'));
    return kept.sort();
  }

  it('creates objects', async () => assert.deepEqual(await follow(CREATED), []));

  it('changes them, and keeps the tables that do not depend on them', async () =>
    assert.deepEqual(await follow(CHANGED), ['bird', 'bough', 'leaf', 'steady', 'tree']));

  it('sets and resets storage settings in place', async () => {
    const all = await follow('select');
    for (const change of [
      `set (fillfactor = 70, toast.autovacuum_enabled = off), alter s set storage external, alter s set compression pglz,
        alter n set statistics 7, alter n set (n_distinct = -0.5, n_distinct_inherited = 3)`,
      'reset (fillfactor), alter s set storage main, alter n reset (n_distinct)',
      `reset (toast.autovacuum_enabled), alter s set storage extended, alter s set compression default,
        alter n set statistics -1, alter n reset (n_distinct_inherited)`,
    ])
      assert.deepEqual(await follow(`alter table t ${change}`), all);
  });

  it('keeps what a change has created before a table could not be copied', async () => {
    const more = `create table s.split (n int) partition by list (n); create index on s.split (n);
      create table s.part partition of s.split default`;
    await follow(more, { isCutShort: true });
    assert.deepEqual(await follow('select'), [
      'bird',
      'bough',
      'child',
      'leaf',
      'part',
      'split',
      'steady',
      't',
      'tree',
      'twig',
    ]);
  });

  it('keeps the other partitions when one is detached, or an index of their parent is dropped', async () => {
    const kept = await follow('alter table bough detach partition twig; drop index renamed');
    assert.deepEqual(kept, ['bird', 'bough', 'child', 'leaf', 'part', 'split', 'steady', 't', 'tree']);
  });

  it('keeps a partition whose index is rebuilt', async () => {
    const all = await follow('select');
    await server.sql('reindex table concurrently s.part', 'source');
    assert.deepEqual(await follow('select'), all);
  });

  it('drops them', async () => assert.deepEqual(await follow(DROPPED), ['part', 'split', 'steady']));

  it('replaces all that has no record', async () => {
    await follow('drop table s.steady cascade');
    records = [];
    assert.deepEqual(await follow('select'), []);
  });
});
