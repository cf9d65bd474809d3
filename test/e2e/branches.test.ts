import assert from 'node:assert/strict';
import { existsSync, readdirSync } from 'node:fs';
import type { ListedBranch } from '../../src/cluster/branches/list/list.js';
import { readIfThere } from '../../src/base/absent-files.js';
import { aurora, mustRun } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

describe('branches', function () {
  // The nightly measurement of coverage makes each command several times as slow.
  this.timeout(PATIENCE_MS * 6);
  useColdStarts();
  let cluster: TestCluster;

  const run = async (...args: string[]): Promise<string> =>
    (await mustRun(args, { env: { AURORA_HOME: cluster.layout.root } })).trim();
  const fails = async (code: RegExp, ...args: string[]): Promise<void> => {
    const { status, stderr } = await aurora(args, { env: { AURORA_HOME: cluster.layout.root } });
    assert.equal(status, 1, stderr);
    assert.match(stderr, code);
  };
  const sql = (branch: string, text: string): Promise<string> =>
    run('psql', '-XAtqc', text, '--branch', branch, 'postgres');
  const list = async (): Promise<ListedBranch[]> =>
    (JSON.parse(await run('branch', 'list', '--json')) as { branches: ListedBranch[] }).branches;
  const names = async (): Promise<string[]> => (await list()).map(({ name }) => name);

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: THOROUGH ? 3 : 1 });
    await sql(
      'main',
      `create table item (id int primary key, v text); insert into item select g, 'main' from generate_series(1, 2000) g`,
    );
  });
  after(() => cluster?.destroy());
  printOnFailure(() => cluster.logs(30));

  it('each have their own data, plus the data as of their creation', async () => {
    await run('branch', 'create', 'dev');
    await sql('main', `update item set v = 'main later' where id <= 1000; create table only_main ()`);
    await sql(
      'dev',
      `delete from item where id > 500; insert into item values (9999, 'dev'); create table only_dev ()`,
    );
    const counts = `select v, count(*) from item group by v order by v`;
    assert.equal(await sql('dev', counts), 'dev|1\nmain|500');
    assert.equal(await sql('main', counts), 'main|1000\nmain later|1000');
    const tables = `select string_agg(relname, ' ') from pg_class where relname like 'only%'`;
    assert.equal(await sql('dev', tables), 'only_dev');
    assert.equal(await sql('main', tables), 'only_main');
  });

  it("continue a quiet parent's sequences exactly, and never repeat a value", async () => {
    const next = (branch: string, name: string): Promise<string> => sql(branch, `select nextval('${name}')`);
    await sql(
      'main',
      `create table counted (id int generated always as identity); insert into counted select from generate_series(1, 1000);
       create sequence busy; create sequence unused start 7; create sequence down increment -1; select nextval('down')`,
    );
    await sql('main', 'create database copied template postgres');
    const session = await cluster.client();
    await session.query(`begin; select nextval('busy')`);
    await run('branch', 'create', 'exact');
    await session.query('commit');
    await session.end();
    const all = `select nextval('counted_id_seq'), nextval('unused'), nextval('down'), nextval('busy') > 1`;
    assert.equal(await sql('exact', all), '1001|7|-2|t');
    const inCopy = await run(
      'psql',
      '-XAtqc',
      `select nextval('counted_id_seq')`,
      '--branch',
      'exact',
      'copied',
    );
    assert.equal(inCopy, '1001');

    // After its exact value has been logged, the parent must log the next ones again.
    assert.equal(await next('main', 'counted_id_seq'), '1001');
    await run('branch', 'reset', 'exact');
    assert.deepEqual([await next('exact', 'counted_id_seq'), await next('exact', 'busy')], ['1002', '2']);
    await sql('main', 'insert into counted select from generate_series(1, 3)');
    await run('branch', 'delete', 'exact');
    await run('restart', '-m', 'immediate');
    assert.ok(Number(await next('main', 'counted_id_seq')) > 1004);

    const locks = `select count(*) from pg_locks where relation = 'busy'::regclass`;
    const oid = await sql('main', `select 'busy'::regclass::oid`);
    assert.equal(
      await sql('main', `create role plain; set role plain; notify "aurora lock", '${oid}'; ${locks}`),
      '0',
    );
    await sql('main', 'drop role plain; drop table counted; drop sequence busy, unused, down');
    await sql('main', 'drop database copied');
  });

  it('have a server at once, and leave no process when their name is taken', async () => {
    await run('branch', 'create', 'soon');
    await sql('soon', 'create table first_write ()');
    // Only daemons count: PostgreSQL's processes come and go, and some of them name the directory too.
    const daemons = (): string[] =>
      readdirSync('/proc')
        .filter((name) => /^\d+$/.test(name))
        .filter((pid) =>
          readIfThere(`/proc/${pid}/cmdline`)?.includes(`\0compute\0${cluster.layout.root}/branches/`),
        );
    const before = daemons();
    assert.notDeepEqual(before, []);
    await fails(/already exists/, 'branch', 'create', 'soon');
    await eventually('no new daemon is left', () => daemons().every((pid) => before.includes(pid)));
    await run('branch', 'delete', 'soon');
  });

  it('get the commands that name them, whatever server the environment names', async () => {
    const env = { AURORA_HOME: cluster.layout.root, PGHOST: cluster.socketDir, PGPORT: String(cluster.port) };
    for (const args of [
      ['createdb', '-T', 'postgres', 'shop'],
      ['config', 'set', 'work_mem=7MB'],
    ]) {
      await mustRun([...args, '--branch', 'dev'], { env });
    }
    const seen = `select current_setting('work_mem'), count(*) from pg_database where datname = 'shop'`;
    assert.equal(await sql('dev', seen), '7MB|1');
    assert.equal(await sql('main', seen), '4MB|0');
    await fails(/name no other server/, 'createdb', 'shop', '--branch', 'dev', '-h', cluster.socketDir);
    if (!THOROUGH) await sql('dev', 'drop database shop'); // its pages would be copied for two branches
  });

  it('can be created from branches, and from points in time', async () => {
    const before = await sql('dev', 'select pg_current_wal_flush_lsn()');
    await sql('dev', 'delete from item');
    await run('branch', 'create', 'rescue', '--parent', `dev@${before}`, '--no-compute');
    assert.equal(await sql('rescue', 'select count(*) from item'), '501', 'psql starts its server');
    assert.equal(await sql('dev', 'select count(*) from item'), '0');
    await fails(/shares pages with branches made from it: rescue/, 'branch', 'delete', 'dev');
    const { createdAt } = (await list()).find(({ name }) => name === 'dev')!;
    const then = await run(
      'psql',
      '--branch=dev',
      `--as-of=${createdAt}`,
      '-XAtc',
      'select count(*) from item',
      'postgres',
    );
    assert.equal(then, '2000');
  });

  it('show how their schemas differ', async () => {
    await sql(
      'rescue',
      `alter table item add price numeric; create index on item (v); grant select (v) on item to pg_monitor;
       alter table item force row level security; alter database postgres set lock_timeout = '1h'`,
    );
    const patch = await run('branch', 'schema-diff', 'dev', 'rescue');
    for (const line of [
      '+    price numeric',
      '+CREATE INDEX item_v_idx ON public.item USING btree (v);',
      '+GRANT SELECT(v) ON TABLE public.item TO pg_monitor;',
      '+ALTER TABLE ONLY public.item FORCE ROW LEVEL SECURITY;',
      "+ALTER DATABASE postgres SET lock_timeout TO '1h';",
    ])
      assert.ok(patch.split('\n').includes(line), `${line} in\n${patch}`);
    assert.equal(await run('branch', 'schema-diff', 'dev@now', 'dev', '-d', 'postgres'), '');
    assert.match(await run('pg_dump', '--branch', 'rescue', '-s', 'postgres'), /price numeric/);
  });

  it('are reset and restored under their name and port, and a wrong restore is undone', async () => {
    const port = (await list()).find(({ name }) => name === 'rescue')!.port;
    const good = await sql('rescue', 'select pg_current_wal_flush_lsn()');
    await sql('rescue', 'truncate item');
    await run('branch', 'restore', 'rescue', `^self@${good}`, '--preserve-under-name', 'emptied');
    assert.equal(await sql('rescue', 'select count(*) from item'), '501');
    assert.equal(await sql('emptied', 'select count(*) from item'), '0');
    assert.equal((await list()).find(({ name }) => name === 'rescue')!.port, port);
    await run('branch', 'create', 'copy');
    const whole = await sql('copy', 'select pg_current_wal_flush_lsn()');
    await sql('copy', 'drop table item');
    await run('branch', 'restore', 'copy', `^self@${whole}`, '--preserve-under-name', 'dropped');
    assert.match(await run('branch', 'reset', 'copy'), /^branch "copy" is as of \S+ of its parent, "main"$/m);
    assert.equal(await sql('copy', 'select count(*) from item'), '2000');
    await run('branch', 'delete', 'dropped');
  });

  it('stay as they are when the cluster is killed and starts again', async () => {
    await sql('copy', `update item set v = 'copy'`);
    await run('restart', '-m', 'immediate');
    assert.equal(await sql('copy', `select count(*) from item where v = 'copy'`), '2000');
    assert.equal(await sql('main', `select count(*) from item where v = 'copy'`), '0');
    assert.equal(await sql('rescue', 'select count(*) from item'), '501');
  });

  it('can be renamed, expire, and be protected', async () => {
    await run('branch', 'rename', 'copy', 'feature/x');
    await run('branch', 'protect', 'feature/x');
    await fails(/is protected/, 'branch', 'delete', 'feature/x');
    await run('branch', 'protect', 'feature/x', '--off');
    await fails(/already exists/, 'branch', 'create', 'rescue');
    await fails(/invalid branch name/, 'branch', 'create', 'a b');
    await fails(/there is no branch "nothing"/, 'psql', '--branch', 'nothing');
    const { directory } = (await list()).find(({ name }) => name === 'feature/x')!;
    await run('branch', 'delete', 'feature/x');
    assert.equal(existsSync(directory), false);
    assert.deepEqual(await names(), ['dev', 'emptied', 'rescue']);
  });

  it('say how to start a storage node of this host that is down', async () => {
    await sql('rescue', 'select 1');
    await cluster.killStorage('1');
    const { storage } = await (await cluster.manager.forBranch('rescue')).status();
    await cluster.startStorage('1');
    assert.match(storage.find(({ id }) => id === '1')!.hint!, /^Start it: aurora storage start 1 -D /);
  });

  // In CI: e2e/restore-in-place replaces a node of a cluster that has branches.
  thorough('follow a storage node that is replaced', async () => {
    await run('storage', 'replace', '2', '--delete-data');
    await cluster.killStorage('1');
    assert.equal(await sql('rescue', 'select count(*) from item'), '501');
    assert.equal(await sql('main', 'select count(*) from item'), '2000');
  });
});
