/** What is new in PostgreSQL 19, and the upgrade to it. PG_MAJOR=19 runs the other files on that version. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import path from 'node:path';
import { freePort } from '../../src/cluster/ports.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { credentials, defaultMajor, type PgInstall } from '../../src/postgres/install.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { Computes } from '../helpers/computes.js';
import { printOnFailure } from '../helpers/fixture.js';
import { postgresOrSkip } from '../helpers/major.js';
import { MembersRig } from '../helpers/members-rig.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { c } from '../psql/cases.js';
import { baseEnv, runOurs, runProcess } from '../psql/harness.js';

type Server = Pick<PlainPostgres, 'sql' | 'client'>;

const one = async (server: Pick<Server, 'sql'>, query: string): Promise<unknown> =>
  Object.values((await server.sql(query))[0]!)[0];

describe('e2e: with PostgreSQL 19 installed', function () {
  this.timeout(PATIENCE_MS * 10);
  useColdStarts();
  let install: PgInstall;
  before(async function () {
    install = await postgresOrSkip(this, 19);
  });

  it('a new cluster has it only if there is no 18', async () => {
    assert.equal((await defaultMajor()).postgresMajor, 18);
    assert.equal((await defaultMajor({ bindir: install.bindir })).postgresMajor, 19);
  });

  describe('a cluster', () => {
    let cluster: TestCluster;
    let rig: MembersRig;
    let computes: Computes;

    before(async () => {
      cluster = await TestCluster.start({
        postgresMajor: 19,
        storageNodes: 1,
        settings: { autovacuum: 'off' },
      });
      computes = new Computes(cluster);
      rig = await MembersRig.of(cluster);
    });
    after(async () => {
      await computes?.close();
      await cluster?.destroy();
    });
    printOnFailure(() => cluster?.logs());

    async function crash(): Promise<void> {
      await computes.kill('primary');
      await computes.start('primary');
    }

    it('decodes under wal_level = replica, also after a crash, until the last slot is dropped', async () => {
      await cluster.sql('create table decoded (id int primary key)');
      await cluster.sql(`select pg_create_logical_replication_slot('s', 'test_decoding')`);
      await cluster.sql('insert into decoded values (1)');
      await crash();
      await cluster.sql('insert into decoded values (2)');
      assert.deepEqual(
        await cluster.sql(
          `select data from pg_logical_slot_get_changes('s', null, null) where data ~ 'decoded'`,
        ),
        [1, 2].map((id) => ({ data: `table public.decoded: INSERT: id[integer]:${id}` })),
      );
      assert.equal(await one(cluster, 'show wal_level'), 'replica');
      assert.equal(await one(cluster, 'select logical_decoding from pg_control_checkpoint()'), true);
      await cluster.sql(`select pg_drop_replication_slot('s')`);
      await crash();
      assert.equal(await one(cluster, 'show effective_wal_level'), 'replica');
    });

    it('repacks a table concurrently under load', async () => {
      await cluster.sql(
        'create table packed (id int primary key, n int); insert into packed select generate_series(1, 20000), 0',
      );
      const writer = await cluster.client();
      let [updates, isDone] = [0, false];
      const writing = (async () => {
        while (!isDone)
          await writer.query(`update packed set n = n + 1 where id = ${1 + (updates++ % 20_000)}`);
      })();
      await cluster.sql('repack (concurrently) packed').finally(() => (isDone = true));
      await writing;
      await writer.end();
      await crash();
      assert.equal(await one(cluster, 'select sum(n)::int from packed'), updates);
      assert.deepEqual(await cluster.sql(`select from pg_replication_slots where slot_name <> 'aurora'`), []);
      await cluster.amcheck();
    });

    it('lets a replica wait for an LSN', async () => {
      await cluster.sql('create table awaited (id int)');
      await computes.add('reader');
      const [primary, reader] = [await cluster.client(), await computes.client('reader')];
      for (let id = 1; id <= 20; id++) {
        await primary.query(`insert into awaited values (${id})`);
        const { lsn } = (await primary.query('select pg_current_wal_flush_lsn() as lsn')).rows[0];
        assert.deepEqual((await reader.query(`wait for lsn '${lsn}'`)).rows, [{ status: 'success' }]);
        assert.equal((await reader.query('table awaited')).rowCount, id);
      }
      const { rows } = await reader.query(`wait for lsn 'FF/0' with (timeout '10ms', no_throw)`);
      assert.deepEqual(rows, [{ status: 'timeout' }]);
      await primary.end();
    });

    it('has a branch that scans the new pages of its parent without writing them', async () => {
      await cluster.sql(`create table filled as select g, repeat('x', 200) from generate_series(1, 30000) g`);
      await cluster.sql('checkpoint');
      const branch = await cluster.branch('scanning', null, { isAwaited: true });
      const pages = `select count(*)::int from pg_visibility('filled') where pd_all_visible`;
      await branch.sql('create extension pg_visibility');
      const position = async (): Promise<number> =>
        parseLsn(String(await one(branch, 'select pg_current_wal_insert_lsn()')));
      const before = await position();
      assert.equal(await one(branch, 'select count(*)::int from filled'), 30_000);
      const written = (await position()) - before;
      assert.ok(Number(await one(branch, pages)) < 100, `of 900 pages, with ${written} bytes of WAL`);
      await rig.aurora('branch', 'delete', 'scanning');
    });

    it('refuses certificates by host name', () =>
      rig.refuses(/pg_hosts\.conf/, 'config', 'set', 'ssl_sni=on'));

    it('is described by our psql as by its own', async () => {
      await cluster.sql(`create schema d; set search_path = d;
        create table parent (id serial primary key, a int, b int); create table child () inherits (parent);
        create table other_child () inherits (parent); create table left_out (id int);
        create table parted (id int) partition by list (id); create table part partition of parted for values in (1);
        create statistics stats on a, b from parent; comment on statistics stats is 'of a and b';
        create publication most for all tables except (table left_out, parted), all sequences;
        create publication few for table parent; create publication of_d for tables in schema d;
        comment on publication most is 'nearly all'`);
      await cluster.sql(
        `create subscription sub connection 'dbname=none' publication most with (connect = false)`,
      );
      const commands = ['d+ d.*', 'd d.*', 'dn d', 'dRp', 'dRp+', 'dRs+', 'dX d.*', 'dX+ d.*'].map(
        (name) => `\\${name}`,
      );
      const [invocation, env] = [c('', ...commands), baseEnv(cluster)];
      const theirs = await runProcess([path.join(install.bindir, 'psql')], invocation, env);
      assert.match(theirs.stdout, /Excluded from publications/);
      assert.deepEqual(await runOurs(invocation, env), theirs);
    });

    it('has the control data of its pg_controldata', async () => {
      const dataDir = path.join(cluster.computeDir, 'pgdata');
      await cluster.sql('checkpoint');
      const theirs = execFileSync(path.join(install.bindir, 'pg_controldata'), [dataDir], {
        encoding: 'utf8',
      });
      const lines = theirs
        .trim()
        .split('\n')
        .filter((line) => !/modified|Time of/.test(line));
      await eventually('storage has the checkpoint', async () => {
        const ours = (await rig.aurora('controldata')).split('\n');
        assert.deepEqual(
          lines.filter((line) => !ours.includes(line) && !line.includes('checkpoint')),
          [],
        );
        return lines.every((line) => ours.includes(line));
      });
    });
  });

  for (const from of [17, 18])
    describe(`an upgrade from ${from}`, () => {
      const ROWS = `select (select json_agg(t order by id) from locked t) as locked,
        (select json_agg(json_build_array(oid, lomacl, obj_description(oid, 'pg_largeobject'), md5(lo_get(oid))) order by oid)
          from pg_largeobject_metadata) as objects`;
      let cluster: TestCluster;
      let rig: MembersRig;
      let expected: unknown;

      /** Updates whose outcome only a multixact knows, and locks of several transactions. Nothing reads the rows afterwards. */
      async function load(server: Server): Promise<void> {
        await server.sql(`create table locked (id int primary key, n int) with (autovacuum_enabled = off);
          insert into locked select generate_series(1, 3000), 0; create role reader;
          select lo_from_bytea(id, repeat(id::text, 2000)::bytea) from generate_series(70001, 70005) id;
          comment on large object 70002 is 'second'; grant select on large object 70003 to reader`);
        const [first, second, writer] = [await server.client(), await server.client(), await server.client()];
        for (const holder of [first, second]) await holder.query('begin; select from locked for key share');
        await writer.query(`do $$ begin for i in 1 .. 2500 loop
          update locked set n = i where id = i; if i % 3 = 0 then rollback; else commit; end if; end loop; end $$`);
        for (const session of [first, second, writer]) await session.end();
      }

      async function afterPgUpgrade(): Promise<unknown> {
        const old = await startPlainPostgres({ postgresMajor: from });
        const next = await startPlainPostgres({ postgresMajor: 19 });
        try {
          await load(old);
          for (const server of [old, next]) await server.stop();
          const args = [
            '-b',
            old.install.bindir,
            '-d',
            old.dataDir,
            '-D',
            next.dataDir,
            '-U',
            'postgres',
            '--no-sync',
          ];
          execFileSync(path.join(install.bindir, 'pg_upgrade'), args, {
            ...credentials(install),
            cwd: next.socketDir,
          });
          await next.start();
          return await next.sql(ROWS);
        } finally {
          for (const server of [old, next]) await server.destroy();
        }
      }

      before(async () => {
        expected = await afterPgUpgrade();
        cluster = await TestCluster.start({ postgresMajor: from, storageNodes: 1 });
        rig = await MembersRig.of(cluster);
        mkdirSync(path.join(cluster.root, 'backups'));
        await rig.aurora('backup', 'configure', '--to', `file://${cluster.root}/backups`);
        await load(cluster);
      });
      after(() => cluster?.destroy());
      printOnFailure(() => cluster?.logs());

      it('names the settings of roles and databases that 19 refuses', async () => {
        await cluster.sql(`alter role reader set standard_conforming_strings = off;
          alter database postgres set escape_string_warning = off; alter role all set standard_conforming_strings = on`);
        const { stderr } = await aurora(['upgrade', '--to', '19', '--check', '-D', cluster.layout.root]);
        const statements = stderr.match(/ALTER ROLE .* RESET \w+/g) ?? [];
        assert.equal(statements.length, 2, stderr);
        for (const statement of statements) await cluster.sql(statement);
      });

      it('gives the rows of pg_upgrade, also after a cold start, in a branch and from a backup', async () => {
        await rig.underLoad(async () => void (await rig.aurora('upgrade', '--to', '19', '--check')));
        await rig.aurora('upgrade', '--to', '19');
        const branch = await cluster.branch('copy');
        const { id } = await eventually('there is a base backup', async () => {
          const { backup, volume } = await cluster.status();
          return backup?.base && backup.problem === null && volume;
        });
        const restored = await TestCluster.place();
        try {
          const place = ['-D', restored.layout.root, '-p', String((restored.port = await freePort()))];
          await rig.aurora('restore', `file://${cluster.root}/backups/${id}`, '--storage-nodes=1', ...place);
          restored.poll();
          await restored.start();
          for (const server of [cluster, branch, restored])
            assert.deepEqual(await server.sql(ROWS), expected);
        } finally {
          await restored.destroy();
        }
        await rig.aurora('branch', 'delete', 'copy');
        assert.equal(await one(cluster, 'show io_max_workers'), '16');
        await assert.rejects(cluster.sql('drop role reader'), /depend on it/);
      });

      it('continues the multixacts, and the pages of both versions', async () => {
        const holder = await cluster.client();
        await holder.query('begin; select from locked for key share');
        await cluster.sql('update locked set n = n + 1; insert into locked values (0, 0)');
        await holder.end();
        await cluster.stop();
        await cluster.eraseCompute();
        await cluster.start();
        const [{ locked }] = expected as [{ locked: { n: number }[] }];
        assert.equal(
          await one(cluster, 'select sum(n)::int from locked'),
          locked.reduce((sum, { n }) => sum + n + 1, 0),
        );
        await cluster.sql('vacuum (freeze) locked');
        await cluster.amcheck();
        await rig.audit();
      });

      it('can be undone', async () => {
        await rig.aurora('upgrade', '--undo');
        assert.match(String(await one(cluster, 'show server_version')), new RegExp(`^${from}`));
        assert.deepEqual(await cluster.sql(ROWS), expected);
      });
    });
});
