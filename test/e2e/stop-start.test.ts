/**
 * Stopping and starting, cleanly and not: the three stop modes with sessions open and with the write quorum
 * lost, a start that is killed or stopped half-way, a storage node whose directory is gone, settings that
 * would keep the next start from succeeding. After each the data is right, and after the last nothing of the
 * cluster is left on the machine.
 */
import { strict as assert } from 'node:assert';
import { existsSync, promises as fs, readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import type pg from 'pg';
import { CertificateAuthority } from '../../src/cluster/tls/certificates.js';
import { controlRequest } from '../../src/cluster/daemons/control-client.js';
import { startCluster } from '../../src/cluster/daemons/start.js';
import { resetAtNextStart } from '../../src/cluster/computes/settings.js';
import { suspendCompute } from '../../src/cluster/computes/sleep.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { stopCluster } from '../../src/cluster/daemons/stop.js';
import { controlSocketPath } from '../../src/compute/control/status.js';
import { ReplicationClient } from '../../src/compute/replication/client.js';
import { isDbError } from '../../src/base/errors.js';
import { aurora } from '../commands/cli.js';
import { auditBank, createBank, runBank } from '../helpers/bank.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { gone } from '../../src/base/daemon/pid-file.js';
import { computeDaemonName } from '../../src/cluster/directory/running.js';
import type { StopMode } from '../../src/postgres/process.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

describe('e2e: on stop and start,', function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  const acknowledged = new Set<number>();
  const unknown = new Set<number>();
  let firstId = 0;

  before(async () => {
    cluster = await TestCluster.start({ hasTemplates: true, storageNodes: THOROUGH ? 3 : 1 });
    await inSession(createBank);
  });
  after(async () => {
    if (cluster && existsSync(cluster.root)) await cluster.destroy();
  });
  printOnFailure(() => cluster?.logs());

  /** Stops without ending the test's own sessions first. */
  const stop = (mode: StopMode, timeoutMs = PATIENCE_MS): Promise<void> =>
    stopCluster({ root: cluster.layout.root, mode, timeoutMs, wait: true });

  /** Ends the compute alone; the storage nodes run on. */
  async function stopCompute(signal: NodeJS.Signals = 'SIGTERM'): Promise<void> {
    const pid = cluster.computePid()!;
    process.kill(pid, signal);
    assert.ok(await gone(pid, PATIENCE_MS), 'the compute does not end');
  }

  async function inSession<T>(use: (client: pg.Client) => Promise<T>): Promise<T> {
    const client = await cluster.client();
    try {
      return await use(client);
    } finally {
      await client.end();
    }
  }

  /** Some transfers in one session, all acknowledged. */
  async function work(): Promise<void> {
    const client = await cluster.client();
    const abort = new AbortController();
    firstId += 100_000;
    const load = runBank([client], firstId, abort.signal);
    await eventually(
      'a few transfers',
      async () =>
        (await cluster.sql(`select count(*) from journal where id >= ${firstId + 5}`))[0]!['count'] !== '0',
    );
    abort.abort();
    const result = await load;
    assert.deepEqual(result.errors, []);
    for (const id of result.acknowledged) acknowledged.add(id);
    await client.end();
  }

  async function audit(): Promise<void> {
    await inSession((client) => auditBank(client, acknowledged, unknown));
  }

  const setting = async (name: string): Promise<unknown> =>
    (await cluster.sql(`select setting from pg_settings where name = '${name}'`))[0]!['setting'];

  it('smart waits for sessions and lets no new one in; it ends when they end', async () => {
    const session = await cluster.client();
    await session.query('begin; insert into journal values (1, 1, 1, 0)');
    const stopped = stop('smart');
    const refusal = await eventually('new sessions are refused', () =>
      cluster.client().then(
        (client) => client.end().then(() => null),
        (err: Error) => err.message,
      ),
    );
    assert.match(refusal, /shutting down/);
    await session.query('commit');
    acknowledged.add(1);
    await session.end();
    await stopped;
    assert.equal(cluster.computePid(), null);
    await cluster.start();
    await audit();
  });

  it('fast ends sessions, and drops their uncommitted work', async () => {
    const session = await cluster.client();
    await session.query('begin; insert into journal values (2, 1, 1, 0)');
    await cluster.sql(`alter system set shared_preload_libraries = pg_stat_statements, pg_prewarm`);
    await stop('fast');
    await assert.rejects(session.query('commit'));
    await cluster.start();
    await audit();
  });

  it('a replication client that confirms nothing is disconnected, and the stop stays clean', async () => {
    const { socketDir, port, superuser: user } = cluster;
    const silent = await ReplicationClient.connect({ socketDir, port, user, applicationName: 'silent' });
    const { flushLsn, timeline } = await silent.identifySystem();
    await silent.ensureSlot('silent');
    const ended = new Promise<Error | null>((onEnd, reject) => {
      const handlers = { onWal: () => undefined, onKeepalive: () => undefined, onEnd };
      silent.startStreaming('silent', flushLsn, timeline, handlers).catch(reject);
    });
    await cluster.sql('create table counted as select 1');
    await stop('smart');
    assert.match(String(await ended), /administrator command/);
    await cluster.start();
    const [kept] = await cluster.sql(
      `select pg_stat_get_tuples_inserted('counted'::regclass)::int as n, pg_drop_replication_slot('silent')`,
    );
    assert.equal(kept!['n'], 1, 'statistics outlive only a clean stop');
  });

  it('a clean stop skips no sequence values, and a kill after it repeats none', async () => {
    const next = async (): Promise<unknown> =>
      (
        await cluster.sql(
          `select array[nextval('up'), nextval('down'), nextval('cached'), nextval('early')]::int[] as n`,
        )
      )[0]!['n'];
    await cluster.sql(`create sequence up; create sequence down increment -2; create sequence cached cache 5;
      create sequence early; create sequence dropped; create unlogged sequence loose;
      select nextval('early'), nextval('dropped'), nextval('loose')`);
    await cluster.sql('checkpoint');
    await cluster.sql('drop sequence dropped');
    assert.deepEqual(await next(), [1, -1, 1, 2]);
    await cluster.sql('checkpoint');
    await stopCompute();
    await cluster.start();
    // As in PostgreSQL, the values that a session has cached end with it.
    assert.deepEqual(await next(), [2, -3, 6, 3]);
    await cluster.sql(`insert into counted values (nextval('up'))`);
    await cluster.killCompute();
    await cluster.start();
    assert.deepEqual(await cluster.sql(`select nextval('up') > 3 as is_new`), [{ is_new: true }]);
  });

  it('immediate ends sessions, and keeps what was acknowledged', async () => {
    await work();
    await stop('immediate');
    await cluster.start();
    await audit();
  });

  it('statistics, those of extensions too, survive a clean stop, and not a kill; what to prewarm survives both', async () => {
    await cluster.sql('create extension pg_stat_statements');
    const calls = async (): Promise<unknown> =>
      (
        await cluster.sql(
          `select coalesce(max(calls), 0)::int as n from pg_stat_statements where query like 'select sum(balance)%'`,
        )
      )[0]!['n'];
    const prewarmed = (): boolean =>
      readFileSync(path.join(cluster.computeDir, 'pgdata', 'autoprewarm.blocks'), 'utf8').startsWith('<<');
    const scans = async (): Promise<number> =>
      Number(
        (
          await cluster.sql(
            `select pg_stat_force_next_flush(); select seq_scan from pg_stat_user_tables where relname = 'account'`,
          )
        )[0]!['seq_scan'],
      );
    for (let i = 0; i < 20; i++) await cluster.sql('select sum(balance) from account');
    const counted = await eventually('statistics are flushed', async () => {
      const n = await scans();
      return n >= 20 ? n : null;
    });
    await stopCompute();
    await cluster.start();
    assert.ok((await scans()) >= counted);
    assert.ok(Number(await calls()) >= 20);
    assert.ok(prewarmed());
    await cluster.killCompute();
    await cluster.start();
    assert.ok((await scans()) < counted);
    assert.equal(await calls(), 0);
    assert.ok(prewarmed());
    await cluster.sql('drop extension pg_stat_statements');
    await cluster.sql('alter system reset shared_preload_libraries');
  });

  it('SIGTERM to the compute daemon is a clean stop, again and again', async () => {
    const log = path.join(cluster.computeDir, 'postgresql.log');
    for (let round = 0; round < (THOROUGH ? 5 : 2); round++) {
      const before = readFileSync(log, 'utf8').length;
      await work();
      await stopCompute();
      assert.match(readFileSync(log, 'utf8').slice(before), /database system is shut down/);
      await cluster.start();
      await audit();
    }
  });

  it('killed at any moment of its start, the compute starts the next time', async () => {
    await work();
    for (const delayMs of THOROUGH ? [150, 400, 600, 800, 1100] : [700]) {
      await stopCompute('SIGQUIT');
      const starting = cluster.start().then(
        () => 'started',
        () => 'failed',
      );
      const pid = await eventually('the daemon is there', () => cluster.computePid());
      await new Promise((resolve) => setTimeout(resolve, delayMs)); // the moment is the subject
      process.kill(pid, 'SIGKILL');
      assert.ok(await gone(pid, PATIENCE_MS));
      await starting;
      await cluster.start();
      await audit();
    }
    await eventually(
      'directories of the starts that failed are gone',
      () => readdirSync(cluster.computeDir).filter((name) => name.startsWith('term-')).length === 1,
    );
  });

  it('the second of two starts at once waits, and finds the cluster running', async () => {
    await stopCompute();
    const results = await Promise.allSettled([cluster.start(), cluster.start()]);
    const refused = results.filter((result) => result.status === 'rejected');
    assert.equal(refused.length, 1);
    assert.ok(isDbError(refused[0]!.reason, 'CLUSTER_RUNNING'), String(refused[0]!.reason));
    await audit();
  });

  it('start --no-wait returns while the compute is starting', async () => {
    await stopCompute();
    const { computePid } = await startCluster({
      root: cluster.layout.root,
      timeoutMs: PATIENCE_MS,
      wait: false,
    });
    assert.equal(cluster.computePid(), computePid);
    assert.ok(existsSync(path.join(cluster.layout.run, `${computeDaemonName('primary')}.pid`)));
    await eventually('it is ready', async () => (await cluster.status()).computes[0]!.state === 'running');
    await audit();
  });

  it('settings that would prevent a start are refused when they are wrong, and left out when they cannot be met', async () => {
    const file = path.join(cluster.computeDir, 'pgdata', 'postgresql.conf');
    const good = await fs.readFile(file, 'utf8');
    const reload = async (text: string): Promise<void> => {
      await fs.writeFile(file, text);
      await controlRequest(controlSocketPath(cluster.socketDir, 'primary'), 'POST', '/reload', PATIENCE_MS);
    };
    for (const [line, why] of [
      [`work_mem = 'lots'`, /invalid value for parameter "work_mem"/],
      [`include 'gone.conf'`, /gone\.conf/],
      [`include '${path.dirname(file)}/mine.conf'`, /give its name relative/],
    ] as const) {
      await fs.writeFile(path.join(path.dirname(file), 'mine.conf'), 'work_mem = 5MB\n');
      await assert.rejects(
        reload(`${good}${line}\n`),
        (err) => isDbError(err, 'COMPUTE_BAD_SETTINGS') && why.test(err.message),
      );
    }
    await reload(`${good}include 'mine.conf'\n`);
    await stopCompute();
    await fs.appendFile(file, 'maintenance_work_mem = 88MB\n');
    await fs.appendFile(path.join(path.dirname(file), 'mine.conf'), 'hash_mem_multiplier = 3\n');
    await cluster.start();
    assert.equal(await setting('work_mem'), '5120');
    assert.equal(await setting('maintenance_work_mem'), '90112', 'edited while it was stopped');

    // Nothing of the daemon's own may be in the way of the user's databases.
    await cluster.sql('create database of_mine');
    await cluster.sql(`alter system set port = 1`);
    await cluster.sql(`alter system set shared_preload_libraries = 'not_there'`);
    await cluster.sql(`alter system set max_wal_senders = 0`);
    await cluster.sql(`alter system set shared_buffers = '3000GB'`);
    const authority = await CertificateAuthority.create(path.join(cluster.root, 'authority'), 'for clients');
    const { certFile } = await authority.issue('node:db', ['localhost']);
    for (const name of ['server.crt', 'server.key']) {
      const { uid, gid } = await fs.stat(file);
      await fs.copyFile(certFile, path.join(path.dirname(file), name));
      await fs.chown(path.join(path.dirname(file), name), uid, gid);
    }
    await cluster.sql('alter system set ssl = on');
    const problem = async (): Promise<string | null> => (await cluster.status()).computes[0]!.problem;
    const before = cluster.postgresPid()!;
    const victim = (await cluster.client()) as pg.Client & { processID: number };
    process.kill(victim.processID, 'SIGKILL'); // a crash, which is no reason to do without the database
    await eventually('it continues', async () => {
      const [compute] = (await cluster.status()).computes;
      return compute!.state === 'running' && compute!.postgresPid !== before;
    });
    const said = (await problem())!;
    assert.match(said, /"shared_preload_libraries" in postgresql\.auto\.conf.*"not_there"/);
    assert.match(said, /"shared_buffers" in postgresql\.auto\.conf.*aurora config reset shared_buffers/);
    assert.equal(await setting('max_wal_senders'), '10');
    assert.equal(await setting('ssl'), 'on', 'the files were in the volume before the setting was');
    await stopCompute();
    const stored = ['port', 'shared_preload_libraries', 'max_wal_senders', 'shared_buffers'];
    await assert.rejects(resetAtNextStart(cluster.layout.root, ['shared_bufers']), /unrecognized/);
    await cluster.start();
    // Another ALTER SYSTEM keeps what this start left out; one about it does not.
    await cluster.sql(`alter system set work_mem = '6MB'`);
    await cluster.sql(`alter system reset shared_preload_libraries`);
    await stopCompute();
    await cluster.start();
    assert.equal(await setting('work_mem'), '6144');
    assert.match((await problem())!, /"max_wal_senders".*"shared_buffers"/);
    assert.doesNotMatch((await problem())!, /shared_preload_libraries/);
    await cluster.sql('alter system reset work_mem');
    await stopCompute();
    await resetAtNextStart(cluster.layout.root, stored);
    await cluster.start();
    assert.equal(await setting('maintenance_work_mem'), '90112', 'the volume has the edits');
    assert.equal(await setting('hash_mem_multiplier'), '3');
    assert.equal(existsSync(cluster.layout.resets), false);
    assert.equal(await problem(), null);
    assert.equal(await setting('max_wal_senders'), '10');
    await audit();
  });

  it('a start fails without a library that the last one has loaded, and the hint leads on', async () => {
    const run = (...args: string[]): ReturnType<typeof aurora> =>
      aurora([...args, '-D', cluster.layout.root]);
    const library = path.join(cluster.root, 'audit.so');
    const [row] = await cluster.sql(`select setting from pg_config where name = 'PKGLIBDIR'`);
    await fs.copyFile(path.join(row!['setting'] as string, 'passwordcheck.so'), library);
    await cluster.sql(`alter system set shared_preload_libraries = '${library}', 'auto_explain'`);
    await stopCompute();
    await cluster.start();
    await stopCompute();
    await fs.rm(library);
    await assert.rejects(cluster.start(), /does not start with "shared_preload_libraries"/);
    succeeded(await run('config', 'reset', 'shared_preload_libraries'));
    await cluster.start();
    assert.equal(await setting('shared_preload_libraries'), '');
  });

  it('TLS is not weakened for a start: without a key, a revocation list or their settings, the start fails', async () => {
    const file = path.join(cluster.computeDir, 'pgdata', 'postgresql.conf');
    const good = await fs.readFile(file, 'utf8');
    const [outside, key] = ['tls.conf', 'outside.key'].map((name) => path.join(cluster.root, name)) as [
      string,
      string,
    ];
    const { uid, gid } = await fs.stat(file);
    await fs.copyFile(path.join(path.dirname(file), 'server.key'), key);
    await fs.chown(key, uid, gid);
    const lines = `ssl_key_file = '${key}'\nssl_ca_file = 'server.crt'\n`;
    await fs.writeFile(outside, lines);
    await fs.writeFile(file, `${good}include '${outside}'\n`);
    await stopCompute();
    await cluster.start();
    await stopCompute();
    const refused = (): Promise<void> => assert.rejects(cluster.start(), /TLS is not weakened/);
    await fs.writeFile(outside, `${lines}ssl_crl_file = '${key}.crl'\n`);
    await refused();
    await fs.rm(outside);
    await refused();
    await fs.writeFile(outside, lines);
    await fs.rm(key);
    await refused();
    await cluster.manager.start({ settings: { ssl: 'off' } });
    assert.equal(await setting('ssl'), 'off');
    await fs.writeFile(file, good);
    await stopCompute();
    await cluster.manager.start({ settings: {} });
    assert.equal(await setting('ssl'), 'on');
  });

  thorough(
    'only the faulty lines of included files are left out, wherever these are, and no file is changed',
    async () => {
      const data = path.join(cluster.computeDir, 'pgdata');
      const outside = path.join(cluster.root, 'site.conf');
      const nested = path.join(cluster.root, 'site.d', 'more.conf');
      const reload = (): Promise<unknown> =>
        controlRequest(controlSocketPath(cluster.socketDir, 'primary'), 'POST', '/reload', PATIENCE_MS);
      const problem = async (): Promise<string> => (await cluster.status()).computes[0]!.problem ?? '';
      const good = await fs.readFile(path.join(data, 'postgresql.conf'), 'utf8');
      await fs.mkdir(path.dirname(nested));
      await fs.writeFile(outside, `include_dir 'site.d'\ntemp_buffers = 9MB\n`);
      await fs.writeFile(path.join(data, 'postgresql.conf'), `${good}include '${outside}'\n`);
      await stopCompute();
      await cluster.start();
      await stopCompute();
      await fs.writeFile(outside, `include_dir 'site.d'\ntemp_buffers = lots\nrandom_page_cost = 2\n`);
      const faults = `wal_level = minimal\nmax_wal_senders = 0\ndata_directory = '${cluster.root}/none'\n`;
      await fs.writeFile(nested, `${faults}no_such = 1\n`);
      await cluster.start();
      const names = [
        'temp_buffers',
        'random_page_cost',
        'wal_level',
        'max_wal_senders',
        'hash_mem_multiplier',
      ];
      assert.deepEqual(await Promise.all(names.map(setting)), ['1152', '2', 'replica', '10', '3']);
      assert.match(await problem(), /"temp_buffers" in \S+site\.conf, it is as at the last good start/);
      assert.match(await problem(), /"no_such" in file "\S+more\.conf" line 4/);
      assert.equal(await fs.readFile(nested, 'utf8'), `${faults}no_such = 1\n`);
      await fs.rm(nested);
      await fs.writeFile(outside, 'random_page_cost = 3\n');
      await reload();
      await eventually('the corrected file is read', async () => (await setting('random_page_cost')) === '3');
      assert.doesNotMatch(await problem(), /does not start/);
      await fs.writeFile(path.join(data, 'postgresql.conf'), good);
      await reload();
    },
  );

  it('a renamed superuser is asked for, and then remembered', async () => {
    await cluster.sql('create role helper superuser login');
    const helper = await cluster.client('postgres', 'helper');
    await helper.query(`alter role "${cluster.superuser}" rename to renamed`);
    await helper.end();
    await stopCompute();
    await assert.rejects(cluster.start(), (err) => isDbError(err) && /start -U/.test(err.hint ?? ''));
    await startCluster({
      root: cluster.layout.root,
      timeoutMs: PATIENCE_MS,
      wait: true,
      superuser: 'renamed',
    });
    cluster.superuser = 'renamed';
    await cluster.sql('alter system set work_mem = 6500');
    await stopCompute();
    await cluster.start();
    assert.equal(await setting('work_mem'), '6500');
    await audit();
  });

  it('ALTER SYSTEM works with all connections in use, which may be why it is needed', async () => {
    const clients: pg.Client[] = [];
    let full: string | undefined;
    while (full === undefined)
      await cluster.client().then(
        (client) => clients.push(client),
        (err: { code?: string }) => (full = err.code ?? 'no code'),
      );
    assert.equal(full, '53300');
    await clients[0]!.query('alter system set max_connections = 150');
    await Promise.all(clients.map((client) => client.end()));
    await stopCompute();
    await cluster.start();
    assert.equal(await setting('max_connections'), '150');
  });

  it('the compute works without access to template1 and postgres', async () => {
    await cluster.sql('create database mine');
    await cluster.sql('alter database postgres with allow_connections false', 'mine');
    await cluster.sql('alter system set work_mem = 6000', 'mine');
    await cluster.sql('alter database postgres with allow_connections true', 'mine');
    await cluster.sql('alter database template1 with is_template false allow_connections false');
    await cluster.sql('alter system set work_mem = 7000');
    await stopCompute();
    await cluster.start();
    assert.equal(await setting('work_mem'), '7000');
    await audit();
    await cluster.amcheck();
  });

  thorough(
    'the compute starts, stores settings and sleeps whatever the session defaults are, and commands can undo them',
    async () => {
      const run = (...args: string[]): ReturnType<typeof aurora> =>
        aurora([...args, '-D', cluster.layout.root]);
      const defaults = Object.entries({
        statement_timeout: '1',
        lock_timeout: '1',
        transaction_timeout: '1',
        idle_session_timeout: '1',
        idle_in_transaction_session_timeout: '1',
        search_path: 'trap, pg_catalog',
        default_transaction_read_only: 'on',
        default_transaction_isolation: 'serializable',
        default_transaction_deferrable: 'on',
        DateStyle: 'German',
        IntervalStyle: 'iso_8601',
        client_encoding: 'SJIS',
        standard_conforming_strings: 'off',
        debug_parallel_query: 'on',
        session_preload_libraries: 'not_there',
        local_preload_libraries: 'not_there',
      });
      const me = `"${cluster.superuser}"`;
      await cluster.sql('create database last');
      const session = await cluster.client('last');
      await assert.rejects(session.query(`alter role ${me} nologin`), /must keep LOGIN/);
      await session.query(`create role nobody login; alter role nobody nologin;
      create schema trap; create view trap.pg_settings as select 1 / 0;
      create function trap.refuse() returns event_trigger language plpgsql as 'begin raise ''no login''; end';
      create event trigger refuse on login execute function trap.refuse();
      alter role ${me} connection limit 0; alter role ${me} set role = nobody; alter database last connection limit 0;
      alter database postgres rename to former`);
      const { rows } = await session.query<{ datname: string }>(
        `select datname from pg_database where datname <> 'last'`,
      );
      for (const { datname } of rows)
        await session.query(`alter database ${datname} allow_connections false`);
      for (const [name, value] of defaults)
        for (const level of ['system', `role ${me}`, 'database last'])
          await session.query(`alter ${level} set ${name} = ${value}`);
      await stopCompute();
      await cluster.start();
      succeeded(await run('config', 'set', 'work_mem=7777kB'));
      await suspendCompute(cluster.layout.root, 'primary', PATIENCE_MS);
      assert.equal((await run('config', 'get', 'work_mem')).stdout, '7777kB\n');
      const { computes } = JSON.parse((await run('status', '--json')).stdout) as ClusterReport;
      assert.deepEqual([computes[0]!.problem, typeof computes[0]!.cacheHitRatio], [null, 'number']);
      succeeded(await run('config', 'reset', ...defaults.map(([name]) => name)));
    },
  );

  it('a destroyed cluster leaves nothing behind', async () => {
    const { root } = cluster;
    const ofCluster = (): number[] =>
      readdirSync('/proc').flatMap((entry) => {
        if (!/^\d+$/.test(entry) || Number(entry) === process.pid) return [];
        try {
          return readFileSync(`/proc/${entry}/cmdline`, 'utf8').includes(root) ? [Number(entry)] : [];
        } catch {
          return []; // it has ended meanwhile
        }
      });
    assert.ok(ofCluster().length > cluster.storageNodes.length, 'the search finds what runs');
    await cluster.destroy();
    await eventually('every process has ended', () => ofCluster().length === 0);
    assert.equal(existsSync(root), false);
  });

  describe('with three storage nodes,', () => {
    /** A stop that waits for a timeout of this length outlasts its test. */
    const ENDLESS_MS = 3_600_000;
    const PATIENT = { AURORA_COMPUTE_SETTINGS: JSON.stringify({ electTimeoutMs: ENDLESS_MS }) };

    before(async () => {
      if (existsSync(cluster.root)) await cluster.destroy();
      acknowledged.clear();
      cluster = await withEnvironment(PATIENT, () => TestCluster.start());
      await inSession(createBank);
    });

    it('smart and fast time out with a hint without a write quorum, and immediate works', async () => {
      const client = await cluster.client();
      await cluster.killStorage('1');
      await cluster.killStorage('2');
      const pending = client.query('insert into journal values (3, 1, 1, 0)').catch((err: Error) => err);
      unknown.add(3);
      await eventually('stalled', async () => (await cluster.status()).computes[0]!.state === 'stalled');
      await assert.rejects(
        stop('fast', 1500),
        (err) => isDbError(err, 'CLUSTER_TIMEOUT') && /-m immediate/.test(err.hint ?? ''),
      );
      assert.ok(cluster.computePid() !== null, 'a stop that timed out continues');
      await stop('immediate', ENDLESS_MS);
      assert.ok((await pending) instanceof Error, 'a commit without a quorum must not be acknowledged');
      await withEnvironment(PATIENT, () => cluster.start());
      await audit();
    });

    it('a start that waits for a quorum can be stopped at once', async () => {
      await cluster.killStorage('2');
      await cluster.killStorage('3');
      const victim = (await cluster.client()) as pg.Client & { processID: number };
      process.kill(victim.processID, 'SIGKILL'); // a crash: the next term finds no quorum
      await eventually('the next term is being tried', async () => {
        const [compute] = (await cluster.status()).computes;
        return compute!.state === 'starting' && compute!.postgresPid === null;
      });
      await stop('fast', ENDLESS_MS);
      await cluster.start();
      await audit();
    });

    it('a start fails without two nodes, and succeeds with a warning without one', async () => {
      await cluster.stop();
      const [, second, third] = cluster.storageNodes.map((node) => node.dir);
      await fs.rename(second!, `${second}.away`);
      await fs.rename(third!, `${third}.away`);
      await assert.rejects(cluster.start(), (err) => isDbError(err, 'CLUSTER_NODE_MISSING'));
      assert.equal(cluster.storagePid('1'), null, 'a start that fails leaves nothing running');
      await fs.rename(`${second}.away`, second!);
      const said: string[] = [];
      await startCluster({
        root: cluster.layout.root,
        timeoutMs: PATIENCE_MS,
        wait: true,
        progress: (line) => said.push(line),
      });
      assert.ok(
        said.some((line) => /^warning: .*storage node 3/.test(line)),
        said.join('\n'),
      );
      await work();
      await fs.rename(`${third}.away`, third!);
      // The same command starts the missing daemons of a running cluster.
      await startCluster({ root: cluster.layout.root, timeoutMs: PATIENCE_MS, wait: true });
      await eventually(
        'node 3 runs',
        async () => (await cluster.status()).storage.find((node) => node.id === '3')!.state === 'running',
      );
      await assert.rejects(cluster.start(), (err) => isDbError(err, 'CLUSTER_RUNNING'));
    });
  });
});
