/**
 * Moments before the history window, of earlier mains, branches and an older major version, and the ends of their
 * readers. The cluster belongs to an ordinary user where the test can choose one.
 */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import pg from 'pg';
import { readersIn } from '../../src/cluster/records/backup-readers.js';
import { readPid } from '../../src/cluster/directory/running.js';
import { freePort } from '../../src/cluster/ports.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { processesWith, type CliResult } from '../commands/cli.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { FROM_BACKUPS, ShortHistory, tracesIn, type Past } from '../helpers/short-history.js';
import { OLD, UPGRADE } from '../helpers/upgrade.js';
import { useDirectory } from '../helpers/fixture.js';

const ROWS = ['psql', 'postgres', '-XAtc', `select string_agg(v, ' ' order by id) from item`];
const NOBODY = 65534;

describe('e2e: history from the backups', function () {
  this.timeout(PATIENCE_MS * 5);
  const temp = useDirectory();
  let history: ShortHistory;
  let run: string;
  let first: Past;

  const insert = (v: string, ...flags: string[]): Promise<Past> =>
    history.write(`insert into item (v) values ('${v}')`, ...flags);
  const archive = async (...flags: string[]): Promise<void> => {
    await history.write('create table later (n int); drop table later', ...flags);
    await history.said('backup', 'start', '--wait', ...flags);
    await history.forget(...flags);
  };
  const assertRows = async (expected: string, moment: string, ...flags: string[]): Promise<string> => {
    const { stdout, stderr } = await history.run([...ROWS, '--as-of', moment, ...flags]);
    assert.equal(stdout.trim(), expected, stderr);
    assert.match(stderr, FROM_BACKUPS);
    return stderr;
  };
  /** Returns once its compute runs. */
  const openSession = async (): Promise<{
    child: ChildProcess;
    ended: Promise<CliResult>;
    report: ClusterReport;
  }> => {
    let child: ChildProcess | undefined;
    const args = ['psql', 'postgres', '--as-of', first.time, '-c', 'select pg_sleep(600)'];
    const ended = history.run(args, { started: (one) => (child = one) });
    const report = await eventually('its compute runs', async () => {
      const status = JSON.parse(await history.said('status', '--json')) as ClusterReport;
      return status.past.some(({ state, past }) => state === 'running' && past?.backups) && status;
    });
    return { child: child!, ended, report };
  };

  before(async () => {
    for (const name of ['backups', 'tmp']) await fs.mkdir(temp.path(name));
    const isRoot = process.getuid!() === 0;
    if (isRoot) for (const name of ['.', 'backups', 'tmp']) await fs.chown(temp.path(name), NOBODY, NOBODY);
    const env = { TMPDIR: temp.path('tmp'), ...(isRoot && { HOME: temp.dir }) };
    history = new ShortHistory(temp.path('c'), { env, ...(isRoot && { uid: NOBODY }) });
    run = path.join(history.root, 'run');
    const port = String(await freePort());
    await history.said(
      'initdb',
      '-p',
      port,
      '-U',
      'postgres',
      '--storage-nodes',
      '1',
      '--pg-version',
      String(OLD),
      '--auth',
      'scram-sha-256',
      '--pwfile',
      await passwordFile(),
    );
    await history.said('start');
    await history.write(
      `create table item (id serial, v text); create role ann login password 'then' in role pg_read_all_data`,
    );
    await history.write(`create table large (v text); alter table large alter v set storage plain;
      insert into large select repeat(md5(g::text), 200) from generate_series(1, 6000) g`);
    await history.said('backup', 'configure', '--to', `file://${temp.dir}/backups`);
    await history.said('backup', 'start', '--wait');
    first = await insert('first');
    await history.write(`alter role ann password 'now'`);
    await archive();
  });

  async function passwordFile(): Promise<string> {
    const file = temp.path('password');
    await fs.writeFile(file, 'superuser\n', { mode: 0o644 });
    return file;
  }

  after(() => history?.run(['stop', '-m', 'immediate']));

  afterEach(() => history.tidy());

  it('asks for the passwords of that moment, and runs no background work', async () => {
    const asAnn = (password: string): Promise<CliResult> =>
      history.run(['psql', 'postgres', 'ann', '-wXAtc', 'select 1', '--as-of', first.lsn], {
        env: { PGPASSWORD: password },
      });
    assert.match((await asAnn('now')).stderr, /password authentication failed/);
    assert.equal((await asAnn('then')).stdout, '1\n');
    const workers = `select count(*) from pg_stat_activity where backend_type ~ 'autovacuum|replication|cron'`;
    const about = ['-c', workers, '-c', 'show listen_addresses', '-c', 'select pg_is_in_recovery()'];
    assert.equal(await history.said('psql', 'postgres', '-XAt', ...about, '--as-of', first.lsn), '0\n\nt');
  });

  it('ends with a command that is killed or interrupted', async () => {
    for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
      const { child, ended } = await openSession();
      child.kill(signal);
      await ended;
      await history.tidy();
      assert.deepEqual(await tracesIn(temp.path('backups')), []);
    }
    let command: ChildProcess | undefined;
    const args = ['table', 'restore', 'postgres', 'large', '--as-of', first.time];
    const restoring = history.run(args, { started: (one) => (command = one) });
    await eventually(
      'its reader exists',
      async () => (await processesWith(path.join(run, 'reader-'))).length > 0,
    );
    command!.kill('SIGINT');
    assert.notEqual((await restoring).status, 0);
  });

  it('fetches only what is read, under a pin, and fails while the backups are away', async () => {
    const backups = temp.path('backups');
    const { child, ended, report } = await openSession();
    const client = new pg.Client({
      host: report.socketDir,
      port: report.past[0]!.port,
      user: 'ann',
      password: 'then',
      database: 'postgres',
    });
    const count = async (table: string): Promise<unknown> =>
      (await client.query(`select count(*)::int from ${table}`)).rows[0].count;
    try {
      await client.connect();
      assert.equal(await count('item'), 1);
      assert.equal((await tracesIn(backups)).length, 1);
      await fs.rename(backups, `${backups}.away`);
      await assert.rejects(count('large'), /backups/).finally(() => fs.rename(`${backups}.away`, backups));
      assert.equal(await count('large'), 6000);
    } finally {
      await client.end();
      child.kill('SIGKILL');
      await ended;
    }
  });

  it('ends with the cluster', async () => {
    const { ended } = await openSession();
    await history.said('stop');
    assert.deepEqual(readersIn(run), []);
    assert.notEqual((await ended).status, 0);
    await history.said('start');
  });

  it('has its files removed by the next session if the reader itself is killed', async () => {
    const { child, ended } = await openSession();
    const [name] = readersIn(run);
    const pid = readPid(run, name!)!;
    process.kill(pid, 'SIGKILL');
    assert.ok(await gone(pid, PATIENCE_MS));
    child.kill('SIGKILL');
    await ended;
    assert.deepEqual(readersIn(run), [name]);
    await history.said(...ROWS, '--as-of', 'now');
  });

  it('names a destination that is away', async () => {
    const backups = temp.path('backups');
    await fs.rename(backups, `${backups}.away`);
    const { stderr } = await history
      .run([...ROWS, '--as-of', first.time])
      .finally(() => fs.rename(`${backups}.away`, backups));
    assert.ok(stderr.includes(backups), stderr);
  });

  it("reads a branch's own backups, and main's before the branch point", async () => {
    const dev = ['--branch', 'dev'];
    await history.said('branch', 'create', 'dev');
    await history.said('backup', 'configure', '--to', `file://${temp.dir}/backups`, ...dev);
    await history.said('backup', 'start', '--wait', ...dev);
    const own = await insert('dev', ...dev);
    await insert('more', ...dev);
    await archive(...dev);
    for (const moment of [own.time, own.lsn]) await assertRows('first dev', moment, ...dev);
    for (const moment of [first.time, first.lsn])
      assert.match(await assertRows('first', moment, ...dev), /backups of branch "main"/);
    await history.said('branch', 'delete', 'dev');
  });

  it('reads the volume that was main then, also after it was given up', async () => {
    await insert('good');
    await history.said('branch', 'create', 'good');
    const mistake = await insert('mistake');
    await history.said('restore', '--to', 'good');
    const restored = await insert('restored');
    await archive();
    const [kept] = JSON.parse(await history.said('branch', 'list', '--json')).branches as { name: string }[];
    await history.said('restore', '--give-up', kept!.name);
    assert.match(await assertRows('first good mistake', mistake.time), /backups of volume /);
    await assertRows('first good restored', restored.time);
    await assertRows('first', first.lsn);
  });

  it('reads a moment before an upgrade with the older major version', async () => {
    const last = await insert('old');
    await history.write('delete from item');
    await archive();
    await history.said(...UPGRADE);
    await assertRows('first good restored old', last.time);
    const version = await history.said(
      'psql',
      'postgres',
      '-XAtc',
      'show server_version',
      '--as-of',
      last.time,
    );
    assert.equal(Number.parseInt(version), OLD);
    assert.match(
      await history.said('table', 'restore', 'postgres', 'item', '--as-of', last.time),
      /: 4 rows/,
    );
  });
});
