/** Daemons as processes: they are found without their starter, and restarted after a death but not after a stop. */
import { strict as assert } from 'node:assert';
import { spawn } from 'node:child_process';
import path from 'node:path';
import { renameSync, existsSync } from 'node:fs';
import { once } from 'node:events';
import { endDaemon } from '../../src/cluster/daemons/daemon-process.js';
import { PID_FILE_VARIABLE, gone } from '../../src/base/daemon/pid-file.js';
import { eventually, TestCluster, PATIENCE_MS } from '../helpers/cluster.js';
import { storageDaemonName, runningPid, watchdogPid } from '../../src/cluster/directory/running.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { freeze } from '../helpers/freeze.js';
import { aurora, processesWith } from '../commands/cli.js';
import { pauseSeconds } from '../../src/base/daemon/restart-policy.js';
import { stopCluster } from '../../src/cluster/daemons/stop.js';
import { stopStorageNodes } from '../../src/cluster/members/nodes.js';

const ROOT = path.resolve(import.meta.dirname, '../..');

describe('a storage daemon', function () {
  this.timeout(120_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.create();
    await cluster.startStorage('1');
    await cluster.killStorage('1');
  });

  after(() => cluster?.destroy());

  it('is found by the pid file that it writes when its starter was killed, and another start of it does not hide it', async () => {
    const { run } = cluster.layout;
    const name = storageDaemonName('1');
    const file = path.join(run, `${name}.pid`);
    assert.equal(runningPid(run, name), null);
    const daemon = spawn(
      process.execPath,
      [path.join(ROOT, 'bin/daemon.js'), 'storage', path.join(run, `${name}.json`)],
      { env: { ...process.env, [PID_FILE_VARIABLE]: file }, stdio: 'ignore' },
    );
    try {
      await eventually('the daemon has said who it is', async () => runningPid(run, name) === daemon.pid);
      await eventually('it serves', async () => (await cluster.status()).storage[0]!.state === 'running');
      await assert.rejects(cluster.startStorage('1'), { code: 'CLUSTER_DAEMON_RUNNING' });
      assert.equal(runningPid(run, name), daemon.pid);
      assert.ok(await endDaemon(run, name, 'SIGTERM', 30_000));
    } finally {
      daemon.kill('SIGKILL');
    }
  });

  describe('that dies', () => {
    const start = (): Promise<void> =>
      withEnvironment({ AURORA_RESTART: 'on' }, () => cluster.startStorage('1'));
    const left = (): Promise<string[]> => processesWith(cluster.root);
    const noneLeft = (): Promise<boolean> =>
      eventually('no process is left', async () => (await left()).length === 0);
    const restarted = (count: number): Promise<boolean> =>
      eventually(
        `${count} restarts`,
        async () => (await cluster.status()).storage[0]!.restarts?.count === count,
      );

    async function kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
      const pid = cluster.storagePid('1')!;
      process.kill(pid, signal);
      assert.ok(await gone(pid, PATIENCE_MS));
    }

    /** Kills the node and holds its watchdog, so that the pause lasts as long as the test needs. */
    async function killAndHold(): Promise<number> {
      const successor = watchdogPid(cluster.layout.run, storageDaemonName('1'))!;
      freeze(successor);
      await kill();
      return successor;
    }

    beforeEach(start);
    afterEach(() => cluster.killStorage('1'));

    it('is restarted after a growing pause, and counted until it is started by hand', async () => {
      assert.deepEqual([1, 2, 3, 6, 7, 100].map(pauseSeconds), [1, 2, 4, 32, 60, 60]);
      for (const count of [1, 2]) {
        const begun = performance.now();
        await kill();
        await restarted(count);
        assert.ok(performance.now() - begun >= 1000 * count);
      }
      const { stdout } = await aurora(['status', '-D', cluster.layout.root]);
      assert.match(stdout, /storage 1: died and was restarted 2 times, last at \d{4}-/);
      await killAndHold();
      await start();
      await restarted(0);
      assert.equal((await left()).length, 2, 'one node and one successor');
    });

    it('stays down when it is stopped during the pause', async () => {
      const { root } = cluster.layout;
      await killAndHold();
      assert.match((await cluster.status()).storage[0]!.problem!, /^died, and is restarted/);
      assert.deepEqual(await stopStorageNodes({ root, id: '1', timeoutMs: PATIENCE_MS }), ['1']);
      assert.deepEqual(await left(), []);
      await start();
      await killAndHold();
      await stopCluster({ root, mode: 'fast', timeoutMs: PATIENCE_MS, wait: true });
      assert.deepEqual(await left(), []);
    });

    it('stays down after SIGTERM, and after an immediate stop', async () => {
      await kill('SIGTERM');
      assert.deepEqual(await left(), []);
      await start();
      await stopCluster({ root: cluster.layout.root, mode: 'immediate', timeoutMs: PATIENCE_MS, wait: true });
      assert.deepEqual(await left(), []);
    });

    for (const owner of ['node', 'cluster'])
      it(`stays down when the ${owner}'s directory is gone`, async () => {
        const dir = owner === 'node' ? cluster.storageNodes[0]!.dir : cluster.layout.root;
        const successor = await killAndHold();
        renameSync(dir, `${dir}.away`);
        try {
          process.kill(successor, 'SIGCONT');
          assert.ok(await gone(successor, PATIENCE_MS));
          await noneLeft();
          assert.equal(existsSync(dir), false);
        } finally {
          renameSync(`${dir}.away`, dir);
        }
      });

    it('counts a restart by a service manager, and leaves the next one to that', async () => {
      await cluster.killStorage('1');
      const args = [
        path.join(ROOT, 'bin/daemon.js'),
        'storage',
        path.join(cluster.layout.run, 'storage-1.json'),
      ];
      const daemon = spawn(process.execPath, args, {
        env: { ...process.env, AURORA_RESTART: 'on' },
        stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
      });
      try {
        await once(daemon, 'message');
        assert.equal((await cluster.withNode('1', (node) => node.status())).restarts?.count, 1);
        assert.equal((await left()).length, 1);
      } finally {
        daemon.kill('SIGKILL');
      }
    });
  });
});
