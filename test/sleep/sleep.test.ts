/**
 * Computes that sleep, as their users meet them. No test needs a compute to stay awake for a time: they sleep
 * on request, or within an hour.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { existsSync, readFileSync, renameSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import pg from 'pg';
import { PACKS } from '../../src/archive/format/names.js';
import { accessByDirectory } from '../../src/cli/gateway-access.js';
import { configureBackup, endBackups } from '../../src/cluster/backup/configure.js';
import { listBranches } from '../../src/cluster/branches/list/list.js';
import { stopComputeNamed } from '../../src/cluster/computes/computes.js';
import { promote } from '../../src/cluster/computes/promote.js';
import { setSuspendAfter, suspendCompute } from '../../src/cluster/computes/sleep.js';
import { computeStatus, controlRequest } from '../../src/cluster/daemons/control-client.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { computePid } from '../../src/cluster/directory/running.js';
import { freePort, portIsFree } from '../../src/cluster/ports.js';
import { controlSocketPath, type Activity } from '../../src/compute/control/status.js';
import { activatorSocketPath } from '../../src/compute/dirs.js';
import { removeLastPrimary } from '../../src/compute/failover/last-primary.js';
import { ExportSource } from '../../src/cluster/export/source.js';
import { Gateway } from '../../src/gateway/gateway.js';
import { isAlive } from '../../src/base/daemon/pid-file.js';
import { aurora, processesWith } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { S3Server } from '../helpers/s3-server.js';
import { Random } from '../chaos/random.js';
import { Cycles, EVENTS, TABLE } from './cycles.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

const HOUR_MS = 3_600_000;

describe('a compute that sleeps', function () {
  this.timeout(4 * PATIENCE_MS);
  let cluster: TestCluster;
  let root: string;
  let store: S3Server;

  const run = (...args: string[]): ReturnType<typeof aurora> => aurora([...args, '-D', root]);
  const suspend = (name = 'primary'): Promise<string> => suspendCompute(root, name, PATIENCE_MS);
  const ask = <T>(route: string): Promise<T> =>
    controlRequest<T>(controlSocketPath(cluster.socketDir, 'primary'), 'GET', route, PATIENCE_MS);
  /** A replica that is in use at the wrong moment wakes its primary again, so the request is repeated. */
  const suspendWith = (primary: string, replica: string): Promise<boolean> =>
    eventually(`${replica} sleeps with ${primary}`, async () => {
      await suspend(primary);
      const { state, pid } = await computeStatus(cluster, replica, PATIENCE_MS);
      return state === 'asleep' && pid === computePid(cluster.layout, replica);
    });
  const wakes = (): number =>
    readFileSync(path.join(root, 'log', 'compute-primary.log'), 'utf8').split('"waking ').length - 1;

  async function overTcp(port: number, sql: string): Promise<unknown[]> {
    const client = new pg.Client({ host: '127.0.0.1', port, user: cluster.superuser, database: 'postgres' });
    client.on('error', () => undefined); // a call that it breaks fails, too
    await client.connect();
    try {
      return (await client.query<Record<string, unknown>>(sql)).rows;
    } finally {
      await client.end();
    }
  }

  before(async () => {
    store = await S3Server.start();
    Object.assign(process.env, store.environment);
    const settings = { autovacuum: 'off', max_prepared_transactions: '1' };
    cluster = await TestCluster.start({ storageNodes: 1, settings });
    root = cluster.layout.root;
    await cluster.sql(`${TABLE}; create table note (id int); insert into note values (1)`);
  });
  printOnFailure(() => cluster.logs(30));
  after(async () => {
    for (const name of Object.keys(store?.environment ?? {})) delete process.env[name];
    await cluster?.destroy();
    await store?.close();
  });

  it('has no activator before it is told to sleep', async () => {
    assert.equal(existsSync(activatorSocketPath(cluster.socketDir, 'primary')), false);
    assert.equal((await computeStatus(cluster, 'primary', PATIENCE_MS)).pid, cluster.computePid());
  });

  it('stays awake for a transaction, a prepared one, a subscription and a replication connection', async () => {
    const holds = (reason: RegExp): Promise<boolean> =>
      eventually(String(reason), async () =>
        reason.test((await ask<Activity>('/activity')).holder ?? 'nothing'),
      );
    const session = await cluster.client();
    await session.query('begin; insert into note values (2)');
    await assert.rejects(suspendCompute(root, 'primary', 0), {
      code: 'COMPUTE_BUSY',
      message: /has a transaction open/,
    });
    await session.query("prepare transaction 'p'");
    await holds(/is prepared/);
    await session.query("commit prepared 'p'");
    // Its publisher is a socket that does not exist.
    await session.query(
      `create subscription s connection 'host=${cluster.root}' publication p with (connect = false);
       alter subscription s enable`,
    );
    await holds(/subscription "s"/);
    await session.query('alter subscription s disable');
    await session.query('alter subscription s set (slot_name = none); drop subscription s');
    const { socketDir: host, port, superuser: user } = cluster;
    const config = { host, port, user, database: 'postgres', replication: 'database' };
    const sender = new pg.Client(config);
    await sender.connect();
    await holds(/replication connection/);
    await sender.end();
    await holds(/nothing/);
    const { mark } = await ask<Activity>('/activity');
    await session.query('select');
    assert.notEqual((await ask<Activity>('/activity')).mark, mark);
  });

  it('stays awake for all that a session would lose, and no longer', async () => {
    const session = await cluster.client();
    const cases: [string, RegExp, string][] = [
      ['select pg_advisory_lock(1)', /advisory lock/, 'select pg_advisory_unlock(1)'],
      ['listen a; listen b; unlisten a', /listens/, 'unlisten b'],
      ['listen a; commit; begin; unlisten *; rollback', /listens/, 'discard all'],
      ['declare c cursor with hold for select 1', /cursor WITH HOLD/, 'close c'],
      ['create temporary table t ()', /temporary objects in database "postgres"/, 'drop table t'],
    ];
    for (const [make, message, undo] of cases) {
      await session.query(make);
      await assert.rejects(suspendCompute(root, 'primary', 0), { code: 'COMPUTE_BUSY', message });
      await session.query(undo);
      await eventually(
        `nothing is left of: ${make}`,
        async () => (await ask<Activity>('/activity')).holder === null,
      );
    }
    // The next test sleeps beside this session.
    await session.query('begin; listen a; rollback; begin; declare d cursor for select 1; commit');
  });

  it('leaves only its activator, which answers health checks and wakes for none', async () => {
    const { pid, postgresPid } = await computeStatus(cluster, 'primary', PATIENCE_MS);
    const suspended = await run('compute', 'suspend', 'primary', '-t', '60');
    assert.equal(suspended.stdout, 'compute "primary" is asleep\n', suspended.stderr);
    assert.deepEqual([pid, postgresPid!].filter(isAlive), []);
    const probe = net.connect({ host: '127.0.0.1', port: cluster.port });
    await once(probe.end().resume(), 'close');
    const [ready, status] = await Promise.all([
      run('isready', '-h', '127.0.0.1', '-p', String(cluster.port), '-t', '60'),
      run('status', '--check'),
    ]);
    assert.deepEqual(
      [ready.status, ready.stdout],
      [0, `127.0.0.1:${cluster.port} - asleep, ready to wake\n`],
    );
    assert.equal(status.status, 0, status.stdout);
    assert.match(status.stdout, /primary +asleep since \d{4}-/);
    assert.deepEqual(await ask('/healthz'), {
      status: 'ok',
      reasons: [],
      state: 'asleep',
      answer: 'asleep, ready to wake',
    });
    assert.equal(wakes(), 0);
  });

  it('gives a waiting client the reason of a failed start, and tries again for the next', async () => {
    const { secret } = cluster.layout;
    renameSync(secret, `${secret}.away`);
    const checks = async (): Promise<unknown[]> => {
      const ready = run('isready', '-h', '127.0.0.1', '-p', String(cluster.port), '-t', '60');
      return (await Promise.all([ready, run('status', '--check')])).map(({ status }) => status);
    };
    try {
      assert.deepEqual([await checks(), wakes()], [[1, 1], 0], 'checks fail before any client does');
      await assert.rejects(overTcp(cluster.port, 'select'), {
        code: '57P03',
        message: /could not be started: .*secret/,
      });
      assert.match((await computeStatus(cluster, 'primary', PATIENCE_MS)).problem!, /secret/);
    } finally {
      renameSync(`${secret}.away`, secret);
    }
    assert.match((await cluster.status()).cannotCommit!, /cannot wake: .*secret/, 'until a wake has worked');
    const [counted] = await cluster.sql("select pg_stat_get_tuples_inserted('note'::regclass)::int as n");
    assert.deepEqual(counted, { n: 2 }, 'the statistics outlive the sleep');
  });

  it('is woken through a gateway, also one that starts when the storage nodes have forgotten it', async () => {
    await overTcp(cluster.port, 'select * from note');
    await suspend();
    await cluster.killStorage('1', 'SIGTERM');
    assert.equal((await run('isready', '-t', '60')).status, 1, 'it could not wake now');
    await cluster.startStorage('1');
    const port = await freePort();
    const gateway = await Gateway.start({
      access: accessByDirectory(root),
      host: '127.0.0.1',
      port,
      readPort: await freePort('127.0.0.1', [port]),
      waitMs: PATIENCE_MS,
      lagMsMax: PATIENCE_MS,
      connectionsMax: 10,
      say: () => undefined,
    });
    try {
      assert.deepEqual(await overTcp(port, 'select count(*)::int as n from note'), [{ n: 2 }]);
    } finally {
      await gateway.close(0);
    }
  });

  it('refuses nobody in a cycle of each kind, and keeps all rows', async () => {
    await setSuspendAfter(root, 'primary', HOUR_MS);
    const random = new Random(Number(process.env['SEED'] ?? 1));
    const cycles = new Cycles(cluster, random);
    for (const event of random.shuffle(EVENTS)) await cycles.run(event);
    await cycles.check();
    assert.ok(cycles.answered.size >= EVENTS.length);
  });

  it('frees the shared memory of a PostgreSQL that was killed', async () => {
    await overTcp(cluster.port, 'select');
    const postmaster = cluster.postgresPid()!;
    const files = readFileSync(`/proc/${postmaster}/maps`, 'utf8').match(/\/dev\/shm\/PostgreSQL\.\d+/g)!;
    const hasSegment = (): boolean =>
      readFileSync('/proc/sysvipc/shm', 'utf8')
        .split('\n')
        .map((line) => line.trim().split(/ +/))
        .some(([, id, , , creator]) => id === segment && Number(creator) === postmaster);
    const lockFile = readFileSync(path.join(cluster.computeDir, 'pgdata', 'postmaster.pid'), 'utf8');
    const [, segment] = lockFile.split('\n')[6]!.trim().split(/ +/);
    assert.ok(hasSegment() && files.every(existsSync));
    process.kill(postmaster, 'SIGKILL');
    await eventually('its memory is free', () => !hasSegment() && !files.some(existsSync));
  });

  it('stays awake for an export', async () => {
    await overTcp(cluster.port, 'select');
    const source = await ExportSource.open(root, new AbortController().signal, assert.fail);
    try {
      await source.keep(await source.locate(null));
      await assert.rejects(suspendCompute(root, 'primary', 0), { message: /an export is under way/ });
    } finally {
      await source.close();
    }
    await suspend();
  });

  it('stays awake for a base backup', async () => {
    await overTcp(cluster.port, 'select');
    const isPack = (method: string, key: string): boolean => method === 'PUT' && key.includes(PACKS);
    store.faults = [{ kind: 'late', on: isPack }];
    await configureBackup(root, { to: `s3://${store.bucket}/x`, schedule: null });
    await eventually('a base is written', () => store.keys.some((key) => key.includes(PACKS)));
    await assert.rejects(suspendCompute(root, 'primary', 0), { message: /a base backup is under way/ });
    await endBackups(root);
    await suspend();
  });

  it('sleeps and wakes with its replica, and hands over to it', async () => {
    const computes = new Computes(cluster);
    const port = await computes.add('r1');
    await assert.rejects(suspend('r1'), { code: 'USAGE_ROLE' });
    const reader = await computes.client('r1');
    await reader.query('begin; select * from note');
    await eventually('the replica is named', () =>
      suspendCompute(root, 'primary', 0).then(
        () => assert.fail('it sleeps'),
        (err: Error) => /in use: replica "r1": .*transaction/.test(err.message),
      ),
    );
    await reader.query('commit');
    await suspendWith('primary', 'r1');
    assert.deepEqual(await overTcp(port, 'select pg_is_in_recovery() as standby'), [{ standby: true }]);
    await computes.is('primary', 'primary');
    await suspendWith('primary', 'r1');
    const handOver = (name: string): Promise<unknown> =>
      promote({ root, name, force: false, timeoutMs: PATIENCE_MS });
    await handOver('r1');
    await computes.is('primary', 'replica');
    await suspendWith('r1', 'primary');
    // As by clients: both are starting when the command finds them.
    for (const name of ['primary', 'r1'])
      await controlRequest(activatorSocketPath(cluster.socketDir, name), 'POST', '/wake', PATIENCE_MS);
    await handOver('primary');
    await computes.is('r1', 'replica');
    await handOver('r1');
    await overTcp(port, 'insert into note values (3)');
    await computes.close();
  });

  it('stays the primary when a former one starts, which becomes its replica', async () => {
    await stopComputeNamed({ root, name: 'primary', mode: 'fast', timeoutMs: PATIENCE_MS });
    await suspend('r1');
    // The records of a host that has missed the switchover.
    removeLastPrimary(cluster.socketDir);
    await Cluster.use(root, async ({ manifest }) => manifest.setPrimary('primary'));
    const computes = new Computes(cluster);
    await computes.start('primary');
    await computes.is('primary', 'replica');
    await computes.is('r1', 'primary');
    assert.deepEqual(await overTcp(computes.port('primary'), 'select max(id) from note'), [{ max: 3 }]);
  });

  it('is a branch that is listed as asleep, and is deleted or stopped with its activator', async () => {
    const made = await run('branch', 'create', 'dev', '--suspend-after', '1s', '--json');
    const { directory, port } = JSON.parse(made.stdout) as { directory: string; port: number };
    await eventually(
      'the branch sleeps',
      async () => (await listBranches(root, assert.fail))[0]!.asleepSince,
    );
    assert.match((await run('branch', 'list')).stdout, /^dev .* asleep since \d{4}-/m);
    succeeded(await run('branch', 'delete', 'dev'));
    assert.deepEqual([await portIsFree(port), await processesWith(directory)], [true, []]);
    await suspendWith('r1', 'primary');
    await cluster.stop();
    assert.equal(await portIsFree(cluster.port), true);
    assert.equal(existsSync(activatorSocketPath(cluster.socketDir, 'r1')), false);
  });

  it('refuses an idle time without a unit', async () => {
    const { status, stderr } = await run('compute', 'set', 'primary', '--suspend-after', '300');
    assert.notEqual(status, 0);
    assert.match(stderr, /invalid idle time "300": use 1s to 366d/);
  });
});
