/**
 * psql --as-of, compute start --as-of and table restore as a user runs them: their results, messages and
 * leftovers.
 */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { pointInTimeComputes } from '../../src/cluster/records/point-in-time-records.js';
import type { RestoredTable } from '../../src/cluster/restore/of-table.js';
import type { ClusterReport, ComputeReport } from '../../src/cluster/status/status.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { withStorageSettings } from '../helpers/storage-settings.js';
import { freeze } from '../helpers/freeze.js';
import { aurora, type CliResult } from './cli.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

const MIB = 1024 * 1024;
/** History is removed after 4 MiB of WAL, unless a lease holds it. */
const STORAGE = {
  retention: { timeMs: 600_000, bytes: 4 * MIB, leaseMs: 3000, peerMs: 60_000 },
  vacuum: { enabled: true, intervalMs: 200, dutyPercent: 90, passBytes: 64 * 1024, passMs: 500 },
};

describe('among the point-in-time commands,', function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let env: Record<string, string>;

  before(async () => {
    cluster = await withStorageSettings(STORAGE, () =>
      TestCluster.start({
        hasTemplates: true,
        storageNodes: 1,
        writeQuorum: 1,
        settings: { autovacuum: 'off' },
      }),
    );
    env = { AURORA_HOME: cluster.layout.root };
    await cluster.sql(`create table item (id int primary key); insert into item select generate_series(1, 5);
      create table cold as select g as id, repeat(md5(g::text), 20) as v from generate_series(1, 2000) g;
      create table hot (id int primary key, n int not null); insert into hot select g, 0 from generate_series(1, 2000) g`);
  });

  after(() => cluster?.destroy());

  printOnFailure(() => cluster.logs(20));

  const run = (args: string[], input?: string): Promise<CliResult> =>
    aurora(args, { env, ...(input !== undefined && { input }) });

  /** Runs `sql` and returns the LSN before it. */
  async function momentBefore(sql: string): Promise<string> {
    const [row] = await cluster.sql('select pg_current_wal_flush_lsn()::text as at');
    await cluster.sql(sql);
    return row!['at'] as string;
  }

  async function said(result: Promise<CliResult>): Promise<string> {
    return succeeded(await result).stdout;
  }

  /** Waits until no process, directory or record of a session is left. */
  async function tidy(): Promise<void> {
    const leftovers = async (): Promise<string[]> => [
      ...pointInTimeComputes(cluster.layout).map(({ name }) => name),
      ...(await fs.readdir(path.dirname(cluster.computeDir))).filter((name) => name !== 'primary'),
      ...(await fs.readdir(cluster.layout.run)).filter((name) => name.includes('session')),
    ];
    await eventually('nothing is left of the past', async () => (await leftovers()).length === 0).catch(
      async (err: Error) => assert.fail(`${err.message}, but ${(await leftovers()).join(', ')}`),
    );
  }

  it('psql --as-of shows earlier data with -c, through a pipe, and in another database, and leaves nothing', async () => {
    const at = await momentBefore('delete from item where id > 2');
    const count = 'select count(*) from item';
    assert.equal(await said(run(['psql', '-At', '-c', count, '--as-of', at, 'postgres'])), '5\n');
    assert.equal(
      await said(run(['psql', '-At', `--as-of=${at}`, 'postgres'], `${count};\n\\c template1\nselect 7;`)),
      '5\nYou are now connected to database "template1" as user "postgres".\n7\n',
    );
    assert.equal(await said(run(['psql', '-At', '-c', count, 'postgres'])), '2\n');
    const { status, stderr } = await run(['psql', '-c', 'delete from item', '--as-of', at, 'postgres']);
    assert.equal(status, 1);
    assert.match(stderr, /read-only transaction/);
    await tidy();
  });

  it('psql --as-of refuses invalid moments and other servers with a message', async () => {
    const refusals: [string[], RegExp][] = [
      [['--as-of', 'someday'], /neither a time nor an LSN/],
      [['--as-of', '2099-01-01'], /is in the future/],
      [['--as-of', '2001-01-01'], /there is no history of 2001-01-01/],
      [['--as-of', 'now', '-h', 'localhost'], /name no other server/],
      [['--as-of', 'now', 'postgresql://localhost/postgres'], /name no other server/],
    ];
    for (const [args, words] of refusals) {
      const { status, stderr } = await run(['psql', ...args, '-c', 'select 1']);
      assert.equal(status, 2);
      assert.match(stderr, words);
    }
    await tidy();
  });

  it('the compute of a psql that was killed ends as well', async () => {
    let child: ChildProcess | undefined;
    const session = aurora(['psql', '--as-of', 'now', '-c', 'select pg_sleep(600)', 'postgres'], {
      env,
      started: (one) => (child = one),
    });
    await eventually('its compute runs', () =>
      pointInTimeComputes(cluster.layout).some(({ pid }) => pid !== null),
    );
    child!.kill('SIGKILL');
    await session;
    await tidy();
  });

  it('a session removes the directory of a psql that was killed before its compute began, but not that of one which starts', async () => {
    const [left, starting] = ['session-7', 'session-8'].map((name) =>
      path.join(path.dirname(cluster.computeDir), name),
    ) as [string, string];
    for (const dir of [left, starting]) await fs.mkdir(dir);
    await fs.utimes(left, 0, 0);
    await said(run(['psql', '--as-of', 'now', '-c', 'select 1', 'postgres']));
    await fs.rmdir(starting);
    await tidy();
  });

  it('compute start --as-of --scratch makes a compute that keeps writes to itself, and is gone when it is stopped', async () => {
    const at = await momentBefore('insert into item values (10)');
    const started = await said(
      run(['compute', 'start', 'clone', '--as-of', at, '--scratch', '--expires', '2h']),
    );
    assert.match(
      started,
      /compute "clone" started on port \d+\nThis is .*\nIt accepts writes, which no other compute sees/,
    );
    const status = JSON.parse(await said(run(['status', '--json']))) as ClusterReport;
    assert.deepEqual(
      status.computes.map(({ name }) => name),
      ['primary'],
    );
    const [clone] = status.past;
    assert.deepEqual([clone!.role, clone!.state, clone!.past!.scratch], ['past', 'running', true]);
    assert.equal(clone!.leaseLsn, clone!.past!.lsn);
    assert.match(await said(run(['status'])), /clone +\S+ +scratch +running/);
    assert.match(await said(run(['compute', 'status', 'clone'])), /scratch/);
    assert.match(await said(run(['logs', 'compute-clone'])), /PostgreSQL is ready, as of a point in time/);
    assert.match(await said(run(['top', '--once'])), /clone +past +running/);
    const again = await run(['compute', 'start', 'clone', '--as-of', 'now']);
    assert.match(again.stderr, /compute "clone" already exists/);
    assert.match((await run(['promote', 'clone'])).stderr, /there is no compute "clone"/);
    const client = new pg.Client({
      host: '127.0.0.1',
      port: clone!.port,
      user: 'postgres',
      database: 'postgres',
    });
    await client.connect();
    await client.query('insert into item values (11)');
    assert.equal((await client.query('select 1 from item where id >= 10')).rowCount, 1);
    await client.end();
    await said(run(['compute', 'stop', 'clone']));
    assert.equal((await cluster.sql('select 1 from item where id = 11')).length, 0);
    await tidy();
  });

  it('a compute that expired reports why, until it is stopped', async () => {
    await said(run(['compute', 'start', 'short', '--as-of', 'now', '--expires', '1s']));
    const report = await eventually('its time is over', async () => {
      const [one] = (await cluster.status()).past;
      return one?.state === 'stopped' ? one : null;
    });
    assert.match(report.problem!, /its time was over/);
    assert.equal((await run(['compute', 'status', 'short'])).status, 3);
    await said(run(['compute', 'stop', 'short']));
    await tidy();
  });

  thorough('a compute whose history is gone reports that to its sessions, and ends', async () => {
    await said(run(['compute', 'start', 'old', '--as-of', 'now']));
    const [{ pid, port }] = (await cluster.status()).past as [ComputeReport];
    const client = new pg.Client({ host: cluster.socketDir, port, user: 'postgres', database: 'postgres' });
    client.on('error', () => undefined); // the server ends during the session
    await client.connect();
    await client.query('select * from cold limit 0');
    freeze(pid!); // and with it the lease
    try {
      await cluster.sql(`update cold set v = ''`);
      const changed = (await cluster.status()).volume.commitLsn!;
      await eventually('the history is gone', async () => {
        await cluster.sql('update hot set n = n + 1; '.repeat(5));
        const { storage } = await cluster.status();
        return storage.every(({ horizon }) => horizon !== null && parseLsn(horizon) > parseLsn(changed));
      });
    } finally {
      process.kill(pid!, 'SIGCONT');
    }
    await assert.rejects(client.query('select count(v) from cold'), /do not keep the history of this moment/);
    const ended = await eventually('it has ended', async () => {
      const [one] = (await cluster.status()).past;
      return one?.state === 'stopped' ? one : null;
    });
    assert.match(ended.problem!, /do not keep history as of/);
    await said(run(['compute', 'stop', 'old']));
    await tidy();
  });

  it('table restore puts the earlier table beside the present one, with its indexes, constraints and sequences', async () => {
    await cluster.sql(`create schema "My Shop"; create type mood as enum ('sad', 'ok'); create role bob;
      create table "My Shop"."Ord ers" (
        id serial primary key, big bigint generated by default as identity (start 100 increment 5), t text collate "C" not null default 'x''y',
        m mood default 'ok', g int generated always as (id * 2) stored, v int generated always as (id * 3) virtual,
        amount numeric(10, 2) check (amount > 0), a int[], unique (t, id), constraint big_ok check (big > 0) no inherit) with (fillfactor = 70);
      create index on "My Shop"."Ord ers" (lower(t)) where id > 5;
      create index "odd USING name" on "My Shop"."Ord ers" using gin (a);
      alter table "My Shop"."Ord ers" add constraint late check (amount < 1000) not valid, owner to bob;
      alter table "My Shop"."Ord ers" add foreign key (id) references hot;
      comment on column "My Shop"."Ord ers".t is 'it''s';
      insert into "My Shop"."Ord ers" (t, amount, a) select E'tab\\t\\\\ü' || g, g % 900 + 1, array[g, null] from generate_series(1, 2000) g`);
    const digest = `select count(*)::int as n, md5(string_agg(t::text, ',' order by id)) as md5 from `;
    const expected = await cluster.sql(`${digest} "My Shop"."Ord ers" t`);
    const constraints = (name: string): Promise<unknown> =>
      cluster.sql(`select pg_get_constraintdef(oid) as def, convalidated from pg_constraint
        where conrelid = '"My Shop"."${name}"'::regclass and contype <> 'f' order by 1`);
    const before = await constraints('Ord ers');
    const at = await momentBefore('delete from "My Shop"."Ord ers" where id > 3');
    await cluster.sql('create publication "Shop" for tables in schema "My Shop"; create publication other');

    const restored = JSON.parse(
      await said(run(['table', 'restore', 'postgres', '"My Shop"."Ord ers"', '--as-of', at, '--json'])),
    ) as RestoredTable;
    assert.equal(restored.table, '"My Shop"."Ord ers_restored"');
    assert.deepEqual([restored.rows, restored.leftOut], [2000, ['1 foreign key']]);
    assert.deepEqual(restored.publications, ['"Shop"']);
    await cluster.sql('drop publication "Shop", other');
    assert.deepEqual(
      await cluster.sql(
        `select relname from pg_class where relname like 'Ord ers%' and relpersistence <> 'p'`,
      ),
      [],
    );
    assert.deepEqual(await cluster.sql(`${digest} "My Shop"."Ord ers_restored" t`), expected);
    assert.deepEqual(await constraints('Ord ers_restored'), before);
    const [indexes] = await cluster.sql(
      `select count(*)::int as n from pg_index where indrelid = '"My Shop"."Ord ers_restored"'::regclass`,
    );
    assert.equal(indexes!['n'], 4);
    const [row] = await cluster.sql(
      `insert into "My Shop"."Ord ers_restored" (t) values ('new') returning id, big, m`,
    );
    // A sequence is up to 32 values ahead in the WAL.
    const { id, big, m } = row as { id: number; big: string; m: string };
    assert.ok(id > 2000 && id <= 2033, String(id));
    assert.ok(Number(big) >= 100 + 5 * 2000 && Number(big) % 5 === 0, big);
    assert.equal(m, 'ok');
    assert.equal((await cluster.sql(`select from "My Shop"."Ord ers"`)).length, 3);

    const again = await run(['table', 'restore', 'postgres', '"My Shop"."Ord ers"', '--as-of', at]);
    assert.match(
      again.stderr,
      /there is a table "My Shop"\."Ord ers_restored" already, and it stays as it is/,
    );
    const absent = await run(['table', 'restore', 'postgres', 'nothing', '--as-of', at]);
    assert.match(absent.stderr, /there was no table "nothing" at that moment/);
    await tidy();
  });

  it('table restore makes a table no more open than its original, and keeps its other properties', async () => {
    await cluster.sql(`create role keeper; create role reader;
      create table guarded (id serial primary key, code text not null, note text compression pglz)
        with (toast.autovacuum_enabled = false);
      create unique index guarded_code on guarded (code);
      alter table guarded owner to keeper, enable row level security, force row level security, cluster on guarded_pkey,
        replica identity using index guarded_code, alter note set storage main, alter note set statistics 0,
        alter code set (n_distinct = 5);
      revoke delete, truncate on guarded from keeper; grant select (id) on guarded to reader`);
    const properties = (name: string): Promise<unknown> =>
      cluster.sql(`select relowner, relacl, relrowsecurity, relforcerowsecurity, relreplident,
        (select reloptions from pg_class where oid = c.reltoastrelid),
        has_sequence_privilege('reader', '${name}_id_seq', 'usage'),
        array(select (attstorage, attcompression, attstattarget, attoptions)::text from pg_attribute where attrelid = c.oid order by attnum) as columns,
        array(select (indkey, indisclustered, indisreplident)::text from pg_index where indrelid = c.oid order by 1) as indexes
        from pg_class c where relname = '${name}'`);
    const defaults = (change: string): string =>
      ['tables', 'sequences']
        .map((kind) => `alter default privileges ${change.replace('KIND', kind)}`)
        .join(';');
    const at = await momentBefore(defaults('grant all on KIND to reader, public'));
    const told = await said(run(['table', 'restore', 'postgres', 'guarded', '--as-of', at]));
    await cluster.sql(defaults('revoke all on KIND from reader, public'));
    assert.match(told, /1 column privilege/);
    assert.deepEqual(await properties('guarded_restored'), await properties('guarded'));
    await tidy();
  });

  it('table restore accepts long names, parents and partitions, and refuses parts without history', async () => {
    const long = `${'long'.repeat(15)}est`;
    await cluster.sql(`create table ${long} (id int primary key, check (id < 2) no inherit);
      create table child (more text) inherits (${long});
      insert into ${long} values (1); insert into child values (1, 'a'), (2, 'b');
      create table parted (id int generated always as identity (minvalue 100), k int) partition by list (k);
      create table part partition of parted for values in (1);
      create unlogged table fleeting partition of parted for values in (2);
      insert into parted (k) values (1), (2)`);
    const at = await momentBefore(`delete from ${long}; delete from parted`);
    const restore = (...args: string[]): Promise<CliResult> =>
      run(['table', 'restore', 'postgres', ...args, '--as-of', at]);
    const cut = `${long.slice(0, 54)}_restored`;
    assert.match(
      await said(restore(long)),
      /_restored: 3 rows .*\n.*its child tables.*, 2 parent-only constraints/,
    );
    assert.deepEqual(await cluster.sql(`select id from ${cut} order by id`), [
      { id: 1 },
      { id: 1 },
      { id: 2 },
    ]);
    const told = await said(restore('part', '--as', 'p'.repeat(70)));
    assert.match(told, /^public\.p{63}: 1 row .*\n.*its place under public\.parted/);
    const next = await cluster.sql(
      `insert into ${'p'.repeat(63)} default values returning id > 101 as later`,
    );
    assert.deepEqual(next, [{ later: true }]);
    assert.match((await restore('parted')).stderr, /in no history: public\.fleeting/);
    await tidy();
  });
});
