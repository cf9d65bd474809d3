/** What a branch keeps over switchover, reset, rename, restore and a restart of its cluster; and commands at once. */
import assert from 'node:assert/strict';
import type { ChildProcess } from 'node:child_process';
import pg from 'pg';
import { rootOfBranch } from '../../src/cluster/branches/registry/branch-directory.js';
import { createBranch, makeFrom } from '../../src/cluster/branches/create/create.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { renameBranch, setExpiration } from '../../src/cluster/branches/delete/delete.js';
import type { ListedBranch } from '../../src/cluster/branches/list/list.js';
import { readRegistry, updateRegistry } from '../../src/cluster/branches/registry/registry.js';
import { ensureRunning } from '../../src/cluster/branches/start.js';
import { whileResetting } from '../../src/cluster/directory/lock.js';
import { freePort } from '../../src/cluster/ports.js';
import type { ClusterReport } from '../../src/cluster/status/status.js';
import { aurora, type CliResult } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { printOnFailure, succeeded, useDirectory } from '../helpers/fixture.js';

const PASSWORD = 'secret';

describe('a branch in use', function () {
  this.timeout(PATIENCE_MS * 4);
  let cluster: TestCluster;
  const temp = useDirectory();
  let name = `feature/${'long.'.repeat(10)}name1`;
  const gateway: { child?: ChildProcess; ended?: Promise<CliResult> } = {};
  let front: number;
  let url: string;

  const attempt = (...args: string[]): Promise<CliResult> =>
    aurora(args, { env: { AURORA_HOME: cluster.layout.root } });
  const run = async (...args: string[]): Promise<string> =>
    succeeded(await attempt(...args), args.join(' ')).stdout.trim();
  const onBranch = (...args: string[]): Promise<string> => run(...args, '--branch', name);
  const status = async (): Promise<ClusterReport> =>
    JSON.parse(await onBranch('status', '--json')) as ClusterReport;
  const names = (): string[] => readRegistry(cluster.layout.root).all.map((branch) => branch.name);
  const ask = async (where: pg.ClientConfig, text: string): Promise<unknown[]> => {
    const client = new pg.Client(where);
    await client.connect();
    try {
      return (await client.query({ text, rowMode: 'array' })).rows[0] as unknown[];
    } finally {
      await client.end();
    }
  };
  const byUrl = (text: string): Promise<unknown[]> => ask({ connectionString: url }, text);
  const SETTINGS = `select current_setting('work_mem'), current_setting('max_connections')`;

  const idleTimes = (): unknown[] =>
    Cluster.use(rootOfBranch(cluster.layout.root, name), ({ manifest }) =>
      manifest.computes.map((compute) => manifest.computeOptions(compute.name).suspendAfterMs),
    );

  /** All that no operation may change. */
  const kept = async (): Promise<unknown> => {
    const { computes, backup, gateways } = await status();
    return {
      computes: computes.map(({ name: compute, role, port, state }) => ({ compute, role, port, state })),
      idleTimes: idleTimes(),
      backups: backup?.url,
      gateways: gateways.map(({ port }) => port),
      history: (await onBranch('storage', 'configure')).split('\n')[0],
      settings: await byUrl(SETTINGS),
    };
  };
  const throughGateway = (): Promise<unknown[]> =>
    ask(
      { host: '127.0.0.1', port: front, user: cluster.superuser, password: PASSWORD, database: 'postgres' },
      SETTINGS,
    );

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 1, password: PASSWORD });
    await run('branch', 'create', name, '--suspend-after', '1h');
  });
  after(async () => {
    gateway.child?.kill();
    await gateway.ended;
    await cluster?.destroy();
  });
  printOnFailure(() => cluster.logs(30));

  it('is named in the hints of commands and daemons', async () => {
    assert.ok(
      (await onBranch('config', 'set', 'max_connections=61', 'work_mem=9MB')).endsWith(
        `aurora restart --branch ${name}`,
      ),
    );
    await onBranch('replica', 'add', 'reader');
    const { stderr } = await attempt('compute', 'suspend', 'reader', '--branch', name);
    assert.ok(stderr.includes(`aurora compute suspend --branch ${name} primary`), stderr);
  });

  it('keeps its computes, URL, settings, history, backups and gateway over a reset and a restore', async () => {
    await onBranch('backup', 'configure', '--to', `file://${temp.dir}`);
    await onBranch('storage', 'configure', '--history-window', '2d');
    await onBranch('promote', 'reader');
    assert.deepEqual(idleTimes(), [3_600_000, 3_600_000], 'a replica has the idle time of its primary');
    await onBranch('compute', 'set', 'reader', '--suspend-after', '2h');
    assert.deepEqual(idleTimes(), [7_200_000, 7_200_000]);
    front = await freePort();
    const ports = ['-p', String(front), '--read-port', String(await freePort('127.0.0.1', [front]))];
    gateway.ended = aurora(['gateway', '--branch', name, ...ports, '--drain', '0'], {
      env: { AURORA_HOME: cluster.layout.root },
      started: (child) => (gateway.child = child),
    });
    const { computes, endpoints } = await eventually('both computes and the gateway run', async () => {
      const report = await status();
      return (
        report.gateways.length === 1 && report.computes.every(({ state }) => state === 'running') && report
      );
    });
    // node-postgres takes one server only.
    url = endpoints.writer.replace(/(host=[^,]*),.*/, `$1&port=${computes[0]!.port}`);
    const before = await kept();
    await byUrl(`alter system set lock_timeout = '1h'`);

    await run('branch', 'reset', name);
    assert.deepEqual(await kept(), before);
    assert.deepEqual(await throughGateway(), ['9MB', '61']);
    assert.deepEqual(await byUrl('show lock_timeout'), ['0'], 'ALTER SYSTEM goes with the data');

    const renamed = name.replace(/1$/, '2');
    await run('branch', 'rename', name, renamed);
    name = renamed; // onBranch() follows it
    const [lsn] = await byUrl('select pg_current_wal_flush_lsn()::text');
    await byUrl('create table mistake ()');
    await onBranch('restore', '--to', String(lsn));
    assert.deepEqual(await byUrl(`select to_regclass('mistake')`), [null]);
    assert.deepEqual(await kept(), before);
    assert.deepEqual(await throughGateway(), ['9MB', '61']);
  });

  it('comes back with its cluster, asleep if it slept, unless it was stopped on its own', async () => {
    await onBranch('replica', 'remove', 'primary');
    await eventually(
      'it sleeps',
      async () => (await attempt('compute', 'suspend', 'reader', '--branch', name)).status === 0,
    );
    await cluster.stop();
    await cluster.start();
    assert.equal((await status()).computes[0]!.state, 'asleep');
    assert.deepEqual(await byUrl(SETTINGS), ['9MB', '61']);
    await onBranch('stop');
    await assert.rejects(cluster.start(), { code: 'CLUSTER_RUNNING' });
    await assert.rejects(byUrl('select'), { code: 'ENOENT' });
  });

  it('is not started by a session while a reset has it stopped', async () => {
    let started: Promise<void> | undefined;
    const { root } = cluster.layout;
    const other = `${name.slice(0, -1)}3`;
    await whileResetting(cluster.layout, async () => {
      started = assert.rejects(ensureRunning(root, name), { code: 'BRANCH_UNKNOWN' });
      // As a reset does, this gives the name away while the session waits.
      await renameBranch(root, name, other);
    });
    await started;
    name = other;
  });

  it('keeps its port while it is stopped', async () => {
    const { port } = JSON.parse(await run('branch', 'get', name, '--json')) as ListedBranch;
    for (const command of [
      ['branch', 'create'],
      ['replica', 'add'],
    ]) {
      const { stderr } = await attempt(...command, 'second', '-p', String(port));
      assert.ok(stderr.includes(`in use by compute "reader" of branch "${name}"`), stderr);
    }
    assert.ok(!names().includes('second'));
    assert.equal(
      (JSON.parse(await run('branch', 'get', 'main', '--json')) as ListedBranch).port,
      cluster.port,
    );
  });

  it('is made beside others at once, and expires without a command unless it is a parent', async () => {
    const jobs = ['job-1', 'job-2', 'job-3'];
    await Promise.all(jobs.map((job) => run('branch', 'create', job, '--no-compute', '--expires', '30m')));
    await run('branch', 'create', 'job-child', '--parent', 'job-1', '--no-compute');
    for (const job of jobs) await setExpiration(cluster.layout.root, job, new Date());
    const left = (): string[] => names().filter((one) => one.startsWith('job-'));
    await eventually('expired branches are gone', () => left().join() === 'job-1,job-child');
    await run('branch', 'delete', 'job-child');
    assert.deepEqual(left(), []);
  });

  it('can be deleted after its set-up was killed at the last step', async () => {
    const { root } = cluster.layout;
    const before = names();
    const from = { name: 'main', moment: null };
    const unfinished = {
      root,
      from,
      expiresAt: null,
      progress: assert.fail,
      leaveUnfinished: async () => {},
    };
    const init = await createBranch({ ...unfinished, name: 'trial' });
    await makeFrom(root, init.root, { ...unfinished, name: 'trial_new' });
    await run('branch', 'delete', 'trial');
    assert.deepEqual(names(), before);
  });

  it('is deleted by "branch expire" if no node has done so yet', async () => {
    await run('branch', 'create', 'due', '--no-compute');
    assert.equal(await run('branch', 'expire'), '');
    // A node would notice only what a command has recorded.
    updateRegistry(cluster.layout.root, (registry) =>
      registry.changeBranch(registry.get('due').volumeId, { expiresAt: new Date(0).toISOString() }),
    );
    assert.equal(await run('branch', 'expire'), 'branch "due" deleted');
    assert.ok(!names().includes('due'));
  });
});
