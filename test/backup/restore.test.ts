/**
 * Backups of a running cluster, and new clusters from them: the rows are those of the moment that was asked for, and
 * PostgreSQL's own checks find nothing.
 */
import assert from 'node:assert/strict';
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { openCatalog, restorable, type RestoreTarget } from '../../src/archive/catalog.js';
import { configureBackup } from '../../src/cluster/backup/configure.js';
import { tryRestore } from '../../src/cluster/backup/verify.js';
import { restoreCluster, type RestoredCluster } from '../../src/cluster/create/from-backup/restore.js';
import { startCluster } from '../../src/cluster/daemons/start.js';
import { freePort } from '../../src/cluster/ports.js';
import { writeFiles } from '../../src/compute/files/file-bundle.js';
import type { DbError } from '../../src/base/errors.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { parseMoment } from '../../src/engine/moment.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { testPostgres } from '../helpers/major.js';
import { S3Server } from '../helpers/s3-server.js';
import { THOROUGH } from '../helpers/thorough.js';
import { useDirectory } from '../helpers/fixture.js';

const ROWS = THOROUGH ? 20_000 : 4000;

describe('backups of a cluster', function () {
  this.timeout(300_000);
  const temp = useDirectory('for each test');
  let cluster: TestCluster;
  let server: S3Server;
  const copies: TestCluster[] = [];

  before(async () => {
    server = await S3Server.start();
    Object.assign(process.env, server.environment);
    cluster = await TestCluster.start({ storageNodes: THOROUGH ? 3 : 1 });
  });
  after(async () => {
    for (const name of Object.keys(server?.environment ?? {})) delete process.env[name];
    for (const copy of copies) await copy.destroy();
    await cluster?.destroy();
    await server?.close();
  });

  const to = (): string => `s3://${server.bucket}/shop`;
  const archivedUpTo = async (wanted: string): Promise<void> => {
    await eventually(`the archive has ${wanted}`, async () => {
      const { archivedLsn } = await cluster.withNode('1', async (node) => (await node.status()).backup!);
      return archivedLsn !== null && archivedLsn >= parseLsn(wanted);
    });
  };
  const here = async (): Promise<string> =>
    String((await cluster.sql('select pg_current_wal_flush_lsn() as at'))[0]!['at']);

  async function restored(
    target: RestoreTarget,
    passphrase: string | null = null,
    url = to(),
  ): Promise<{ copy: TestCluster; made: RestoredCluster }> {
    const copy = await TestCluster.place();
    copies.push(copy);
    const made = await restoreCluster({
      root: copy.layout.root,
      port: (copy.port = await freePort()),
      storageNodes: target.kind === 'lsn' ? 3 : 1, // that several are filled alike is shown by the first
      catalog: await openCatalog(url, passphrase),
      target,
    });
    copy.poll();
    await startCluster({ root: copy.layout.root, timeoutMs: PATIENCE_MS, wait: true, settings: {} });
    return { copy, made };
  }

  it('restore any moment since the first base backup', async () => {
    await cluster.sql(`create table item (id int primary key, name text); create index on item (name);
      insert into item select i, 'item ' || i from generate_series(1, ${ROWS}) i`);
    await configureBackup(cluster.layout.root, { to: to(), schedule: null });
    const base = await eventually(
      'the first base',
      async () => (await restorable(await openCatalog(to(), null)).catch(() => []))[0],
    );
    assert.ok(base.base.pages > 500);
    // A setting that is changed after the base backup, and a forged one, which any SQL user can write.
    await cluster.sql("alter system set work_mem = '9MB'");
    await cluster.sql(
      `select pg_logical_emit_message(false, 'aurora.file', '{"name":"postgresql.auto.conf","mac":"00"}' || chr(10) || 'work_mem = 66MB', true)`,
    );
    const moments: { at: string; time: string; rows: Record<string, unknown>[] }[] = [];
    const count = 'select count(*)::int as n, sum(hashtext(item::text)) as sum from item';
    for (const change of [
      `insert into item select i, 'more ' || i from generate_series(${ROWS + 1}, ${ROWS * 1.5}) i`,
      'delete from item where id % 3 = 0',
      `create database other template postgres; update item set name = name || '!' where id < ${ROWS / 4}`,
      'truncate item',
    ]) {
      for (const statement of change.split('; ')) await cluster.sql(statement);
      const [now] = await cluster.sql('select clock_timestamp()::text as time');
      moments.push({ at: await here(), time: String(now!['time']), rows: await cluster.sql(count) });
    }
    await cluster.sql('vacuum; checkpoint').catch(() => cluster.sql('checkpoint'));
    await archivedUpTo(await here());
    const { copy, made } = await restored({ kind: 'lsn', lsn: parseLsn(moments[1]!.at) });
    assert.ok(parseLsn(made.lsn) <= parseLsn(moments[1]!.at), made.lsn);
    assert.deepEqual(await copy.sql(count), moments[1]!.rows);
    assert.deepEqual(await copy.sql('show work_mem'), [{ work_mem: '9MB' }]);
    await copy.amcheck();
    await copy.sql("insert into item values (-1, 'new')");
    const moment = parseMoment(moments[2]!.time, new Date());
    assert.equal(moment.kind, 'time');
    const { copy: other } = await restored(moment);
    assert.deepEqual(await other.sql(count), moments[2]!.rows);
    if (THOROUGH) await other.amcheck();
    await other.sql('select 1', 'other');
  });

  it('reach a time only if they prove it, and bring the included files without private keys', async () => {
    const now = async (): Promise<RestoreTarget> =>
      parseMoment(
        String((await cluster.sql('select clock_timestamp()::text as time'))[0]!['time']),
        new Date(),
      );
    const dataOf = async (of: TestCluster): Promise<string> =>
      String((await of.sql('show data_directory'))[0]!['data_directory']);
    const data = await dataOf(cluster);
    const texts = {
      'conf.d/site.conf': "timezone = 'Asia/Tokyo'",
      'closed.conf': 'host all former all reject',
      'server.key': 'a key',
      'server.crt': '-----BEGIN PRIVATE KEY-----',
      'postgresql.conf': `${await fs.readFile(path.join(data, 'postgresql.conf'), 'utf8')}include_dir 'conf.d'`,
      'pg_hba.conf': `include_if_exists closed.conf\n${await fs.readFile(path.join(data, 'pg_hba.conf'), 'utf8')}`,
    };
    const files = Object.entries(texts).map(([name, text]) => ({ name, content: Buffer.from(`${text}\n`) }));
    await writeFiles(data, files, (await testPostgres()).runAs, true);
    await cluster.sql('create table last as select 1 as id');
    const idle = await now();
    await cluster.stop();
    const later = parseMoment(new Date().toISOString(), new Date());
    const refusal = await restored(later).then(
      () => assert.fail('it was restored'),
      (err: DbError) => err,
    );
    assert.equal(refusal.code, 'BACKUP_TOO_NEW');
    const latest = parseMoment(/--target-time '(.*?)'/.exec(refusal.hint!)![1]!, new Date());
    assert.ok(latest.kind === 'time' && idle.kind === 'time' && latest.micros > idle.micros);
    const { copy } = await restored(latest);
    assert.deepEqual(await copy.sql("select id, current_setting('timezone') as zone from last"), [
      { id: 1, zone: 'Asia/Tokyo' },
    ]);
    const there = await fs.readdir(await dataOf(copy));
    assert.deepEqual(
      there.filter((name) => /^(server\.|closed)/.test(name)),
      ['closed.conf'],
    );

    await cluster.start();
    const running = await now();
    await cluster.manager.backups.startAndWait();
    await restored(running);
  });

  it('include settings when they are encrypted, and pass a trial restore', async () => {
    const passphrase = 'correct horse';
    const url = `s3://${server.bucket}/sealed`;
    await assert.rejects(configureBackup(cluster.layout.root, { to: url, encrypt: true }), /passphrase/);
    await configureBackup(cluster.layout.root, { to: url, encrypt: true, passphrase });
    await eventually('a base', async () => (await cluster.status()).backup?.base);
    await cluster.sql("alter system set work_mem = '7MB'");
    await cluster.sql('select pg_reload_conf()');
    await cluster.sql('insert into item select i from generate_series(1, 10) i');
    const wanted = parseLsn(await here());
    await eventually('the setting is in the archive', async () => {
      const catalog = await openCatalog(url, passphrase);
      return (await restorable(catalog)).at(-1)!.end >= wanted;
    });
    await assert.rejects(openCatalog(url, null), /are encrypted/);
    await assert.rejects(openCatalog(url, 'wrong'), /another passphrase/);
    const tried = await tryRestore(await openCatalog(url, passphrase), { progress: () => undefined });
    const databases = await cluster.sql('select from pg_database where datallowconn');
    assert.equal(tried.databases, databases.length);
    assert.ok(tried.indexes > 300, `${tried.indexes} indexes`);
    const { copy } = await restored({ kind: 'latest' }, passphrase, url);
    assert.deepEqual(await copy.sql('show work_mem'), [{ work_mem: '7MB' }]);
  });

  it('are restored in full by the command, which lists them when it gets no -D', async () => {
    const root = temp.path('new');
    const options = { env: { ...server.environment, AURORA_HOME: root } };
    const listed = await aurora(['restore', to()], options);
    assert.match(listed.stdout, /^base .*\n\d{8}T[^]*Give a new directory with -D/);
    assert.equal(existsSync(root), false);
    const made = await aurora(['restore', to(), '-D', root, '--storage-nodes', '1', '--json'], options);
    const { lsn } = JSON.parse(made.stdout) as RestoredCluster;
    const last = (await restorable(await openCatalog(to(), null))).at(-1)!;
    assert.equal(parseLsn(lsn), last.end);
  });
});
