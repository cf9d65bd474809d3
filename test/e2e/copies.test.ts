import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, promises as fs } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { promisify } from 'node:util';
import type pg from 'pg';
import { checkBackups } from '../../src/cluster/backup/check.js';
import { whileWritten } from '../../src/cluster/computes/own-writer.js';
import { freePort } from '../../src/cluster/ports.js';
import type { RestoredInPlace } from '../../src/cluster/restore/in-place.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { testPostgres } from '../helpers/major.js';
import { startPlainPostgres, type PlainPostgres } from '../helpers/plain-postgres.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

const run = promisify(execFile);
const NAME = '"odd ""name"""';
const ENABLE = `ALTER SUBSCRIPTION ${NAME} ENABLE;`;
const ENABLED = 'select bool_or(subenabled) from pg_subscription';
const TIMELINE = 'select timeline_id from pg_control_checkpoint()';

describe('on copies and rewinds, the cluster', function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;
  let dir: string;
  /** A publisher that never answers, so that a subscription connects once for each start. */
  let publisher: net.Server;
  const connections: net.Socket[] = [];
  const plain: PlainPostgres[] = [];
  const ok = async (...args: string[]): Promise<string> => {
    const { stdout, stderr } = succeeded(await aurora(args, { env: { AURORA_HOME: cluster.layout.root } }));
    return stdout + stderr;
  };
  const value = async (query: string, ...where: string[]): Promise<string> =>
    (await ok('psql', 'postgres', ...where, '-Atc', query)).split('\n')[0]!;
  const one = async (server: Pick<PlainPostgres, 'sql'>, query: string): Promise<unknown> =>
    Object.values((await server.sql(query))[0]!)[0];
  const flushed = async (): Promise<string> =>
    String(await one(cluster, 'select pg_current_wal_flush_lsn()'));
  const restore = async (to: string): Promise<RestoredInPlace> =>
    JSON.parse(await ok('restore', '--to', to, '--json')) as RestoredInPlace;
  const started = async (options: Parameters<typeof startPlainPostgres>[0]): Promise<PlainPostgres> => {
    plain.push(await startPlainPostgres(options));
    return plain.at(-1)!;
  };
  /** A standby of a base backup that is taken now. */
  const standby = async (name: string): Promise<PlainPostgres> => {
    const { bindir } = await testPostgres();
    const copyOf = path.join(dir, name);
    const to = ['-h', '127.0.0.1', '-p', String(cluster.port), '-U', cluster.superuser];
    await run(path.join(bindir, 'pg_basebackup'), [...to, '-D', copyOf, '-R', '-N', '-c', 'fast']);
    return started({
      copyOf,
      signalFile: 'standby.signal',
      settings: { wal_retrieve_retry_interval: '100ms' },
    });
  };
  const has = (server: PlainPostgres, rows: string): Promise<unknown> =>
    eventually(
      `the standby has ${rows}`,
      async () => (await one(server, "select string_agg(v, ',') from t")) === rows,
    );

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: THOROUGH ? 3 : 1 });
    dir = path.dirname(cluster.layout.root);
    publisher = net.createServer((socket) => connections.push(socket.on('error', () => undefined)));
    const port = await freePort();
    await new Promise<void>((resolve) => publisher.listen(port, '127.0.0.1', resolve));
    await cluster.sql('create database "other db" template postgres', 'postgres');
    const other: pg.Client = await cluster.client('other db');
    const create = (name: string): string =>
      `create subscription ${name} connection 'host=127.0.0.1 port=${port}' publication p with (connect = false)`;
    await other.query(`${create('dropped')}; alter subscription dropped set (slot_name = none)`);
    await other.query('drop subscription dropped');
    await other.query(create(NAME));
    await other.query('vacuum full pg_subscription');
    await other.query(ENABLE);
    await other.end();
    await cluster.sql("create table t (v text); insert into t values ('kept')");
    await eventually('main has connected', async () => connections.length === 1);
  });
  after(async () => {
    for (const server of plain) await server.destroy();
    for (const socket of connections) socket.destroy();
    publisher?.close();
    await cluster?.destroy();
  });
  printOnFailure(() => cluster.logs(30));

  it('disables subscriptions in a branch that starts later, until the user enables them', async () => {
    const said = await ok('branch', 'create', 'dev', '--no-compute');
    assert.ok(said.includes(`in database "other db": ${ENABLE}`), said);
    assert.ok(said.includes(`${NAME} SET (slot_name = NONE); DROP SUBSCRIPTION ${NAME};`), said);
    assert.doesNotMatch(said, /dropped/);
    // As a start that crashed after its election, or a change of members.
    const { directory } = JSON.parse(await ok('branch', 'get', 'dev', '--json')) as { directory: string };
    await whileWritten(directory, PATIENCE_MS, () => Promise.resolve());
    assert.equal(await value(ENABLED, '--branch', 'dev'), 'f');
    assert.equal(connections.length, 1);
    await ok('branch', 'allow', 'dev', 'all');
    await ok('psql', 'other db', '--branch', 'dev', '-c', ENABLE);
    await eventually('the branch has connected', async () => connections.length === 2);
    await ok('restart', '--branch', 'dev');
    assert.equal(await value(ENABLED, '--branch', 'dev'), 't');
    await eventually('the branch has connected again', async () => connections.length === 3);
  });

  it('disables them in both states of a branch that is reset, and begins a timeline', async () => {
    const said = await ok('branch', 'reset', 'dev', '--preserve-under-name', 'former');
    assert.ok(said.includes(ENABLE) && said.includes('timeline 2 begins'), said);
    assert.equal(await value(`select (${ENABLED}), (${TIMELINE})`, '--branch', 'dev'), 'f|2');
    assert.equal(await value(ENABLED, '--branch', 'former'), 'f');
    assert.equal(connections.length, 3);
    await ok('branch', 'delete', 'former');
    await ok('branch', 'delete', 'dev');
  });

  it('disables them in an export', async () => {
    const copyOf = path.join(dir, 'exported');
    const exported = await ok('export', '-D', copyOf, '--data-checksums');
    assert.ok(exported.includes(ENABLE), exported);
    assert.equal(await one(await started({ copyOf }), ENABLED), false);
    assert.equal(connections.length, 3);
  });

  let kept = '';

  it('restores in place onto a timeline that only a standby before the fork follows', async () => {
    await fs.mkdir(path.join(dir, 'backups'));
    await ok('backup', 'configure', '--to', `file://${dir}/backups`);
    const [behind, ahead] = [await standby('behind'), await standby('ahead')];
    await behind.stop();
    const fork = await flushed();
    await cluster.sql("insert into t values ('undone')");
    await has(ahead, 'kept,undone');
    const restored = await restore(fork);
    kept = restored.keptAs;
    assert.equal(restored.timeline, 2);
    assert.ok(restored.notice?.some((line) => line.includes(ENABLE)));
    assert.equal(await one(cluster, ENABLED), false);
    assert.equal(
      await one(cluster, "select pg_read_file('pg_wal/00000002.history')"),
      `1\t${fork}\trestored\n`,
    );
    await cluster.sql("insert into t values ('new')");
    await behind.start();
    await has(behind, 'kept,new');
    await behind.stop();
    await behind.start();
    const history = path.join(ahead.dataDir, 'pg_wal/00000002.history');
    await eventually('the other standby has asked for the history', async () => existsSync(history));
    assert.equal(await one(ahead, 'select count(*)::int from t'), 2);
    await ahead.stop();
    await assert.rejects(
      ahead.start(),
      /requested timeline 2 (is not a child|does not contain minimum recovery point)/,
    );
    assert.equal(await value(ENABLED, '--branch', kept), 'f');
    assert.equal(connections.length, 3);
  });

  thorough('archives under the new timeline, and begins another one from the backups', async () => {
    await eventually(
      'there is a base',
      async () => (await checkBackups(cluster.layout.root)).backup?.problem === null,
    );
    const { volumeId } = cluster.withManifest(({ volume }) => volume);
    const archived = await fs.readdir(path.join(dir, 'backups', volumeId, 'tail'));
    assert.ok(archived.length > 0 && archived.every((name) => name.startsWith('00000002')), archived.join());
    const root = path.join(dir, 'restored');
    const port = String(await freePort());
    const said = await ok(
      'restore',
      `file://${dir}/backups/${volumeId}`,
      '-D',
      root,
      '-p',
      port,
      '--storage-nodes',
      '1',
    );
    assert.ok(said.includes(ENABLE) && said.includes('timeline 3 begins'), said);
    try {
      await ok('start', '-D', root);
      const query = ['psql', 'postgres', '-Atc', `select (${ENABLED}), (${TIMELINE})`];
      assert.equal((await aurora(query, { env: { AURORA_HOME: root } })).stdout, 'f|3\n');
    } finally {
      await aurora(['stop', '-D', root, '-m', 'immediate']);
    }
    assert.equal(connections.length, 3);
  });

  thorough(
    'undoes a restore on a timeline after that of the restored backups, even while the cluster is stopped',
    async () => {
      await cluster.stop();
      assert.equal((await restore(kept)).timeline, 4);
      await cluster.start();
      assert.equal(await one(cluster, `select (${ENABLED}) || '|' || (${TIMELINE})`), 'false|4');
      const follower = await standby('after');
      await cluster.sql("insert into t values ('again')");
      await has(follower, 'kept,undone,again');
      // Its archive keeps the names that it began with.
      await ok('backup', 'configure', '--retention', '7d');
      const { volumeId } = cluster.withManifest(({ volume }) => volume);
      await cluster.sql('select pg_switch_wal()');
      await eventually('a whole segment is archived', async () => {
        const names = await fs.readdir(path.join(dir, 'backups', volumeId, 'wals')).catch(() => []);
        return names.length > 0;
      });
      assert.deepEqual(await fs.readdir(path.join(dir, 'backups', volumeId, 'wals')), ['0000000100000000']);
      await eventually(
        'the backups are whole',
        async () => (await checkBackups(cluster.layout.root)).backup?.problem === null,
      );
      assert.equal(connections.length, 3);
    },
  );

  thorough('disables subscriptions in a copy of the directory whose original is still there', async () => {
    await cluster.sql(ENABLE, 'other db');
    await eventually('main has connected again', async () => connections.length === 4);
    await cluster.stop();
    const root = path.join(dir, 'copy');
    await run('cp', ['-a', cluster.layout.root, root]);
    try {
      assert.match(await ok('start', '-D', root), /start disabled here/);
      const { stdout } = await aurora(['psql', 'postgres', '-Atc', ENABLED], { env: { AURORA_HOME: root } });
      assert.deepEqual(
        [stdout, connections.length, existsSync(path.join(root, 'copied'))],
        ['f\n', 4, false],
      );
    } finally {
      await aurora(['stop', '-D', root, '-m', 'immediate']);
    }
  });
});
