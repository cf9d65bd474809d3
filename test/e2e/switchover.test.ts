/**
 * A switchover whose successor dies on the way, at each of its steps: the caller gets a clear error, the
 * primary continues (or, if it dies as well, an eligible replica follows), there is one writer, and nothing
 * that was acknowledged is lost.
 */
import { strict as assert } from 'node:assert';
import { readFileSync, statSync } from 'node:fs';
import { chmodSync, mkdtempSync } from 'node:fs';
import path from 'node:path';
import { controlRequest } from '../../src/cluster/daemons/control-client.js';
import { addReplica } from '../../src/cluster/computes/computes.js';
import { Cluster } from '../../src/cluster/records/cluster.js';
import { SmallDisk } from '../helpers/small-disk.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { promote } from '../../src/cluster/computes/promote.js';
import { controlSocketPath, type ComputeStatus } from '../../src/compute/control/status.js';
import { computeOfWriter } from '../../src/engine/computes/types.js';
import { isDbError } from '../../src/base/errors.js';
import { bankCluster } from '../helpers/bank-cluster.js';
import { eventually, type TestCluster } from '../helpers/cluster.js';
import { caughtUp, PATIENCE_MS, type Computes } from '../helpers/computes.js';
import type { WatchedBank } from '../helpers/watched-bank.js';
import { thorough } from '../helpers/thorough.js';
import { freeze } from '../helpers/freeze.js';
import { computeDaemonName } from '../../src/cluster/directory/running.js';

describe('a switchover whose successor dies', function () {
  this.timeout(PATIENCE_MS * 4);
  let cluster: TestCluster;
  let computes: Computes;
  let bank: WatchedBank;

  bankCluster({ r1: { failover: true, priority: 80 } }, (made) => ({ cluster, computes, bank } = made));

  const logFile = (name: string): string =>
    path.join(cluster.layout.root, 'log', `${computeDaemonName(name)}.log`);

  /**
   * Asks for the switchover to r1 and calls `strike` as soon as the primary has agreed. Returns the error's
   * message and hint, or null if the switchover succeeded.
   */
  async function handOver(strike: (pids: readonly number[]) => Promise<void>): Promise<string | null> {
    const pids = await computes.pids('r1');
    assert.equal(pids.length, 2);
    let struck: Promise<void> | null = null;
    const refused = await promote({
      root: cluster.layout.root,
      name: 'r1',
      force: false,
      timeoutMs: PATIENCE_MS,
      progress: () => {
        struck ??= strike(pids);
      },
    }).then(
      () => null,
      (err: unknown) => err,
    );
    assert.ok(struck, 'the primary did not agree');
    await struck;
    if (refused === null) return null;
    assert.ok(isDbError(refused, 'CLUSTER_NOT_PROMOTED'), `not told: ${String(refused)}`);
    return `${refused.message} ${refused.hint ?? ''}`;
  }

  /**
   * Waits until the primary's PostgreSQL has ended and the primary waits for its successor. Other computes are
   * not asked: one of them is paused.
   */
  const primaryWaits = (): Promise<boolean> =>
    eventually('the primary has stopped', async () => {
      const socket = controlSocketPath(cluster.socketDir, 'primary');
      const { state, postgresPid } = await controlRequest<ComputeStatus>(
        socket,
        'GET',
        '/status',
        PATIENCE_MS,
      );
      return state === 'handing-over' && postgresPid === null;
    });

  const signal = (pids: readonly number[], name: NodeJS.Signals): void => {
    for (const pid of pids) process.kill(pid, name);
  };

  /**
   * Asserts that `writer` alone writes and has all that was ever acknowledged, and that r1, started again, is its
   * replica and as complete.
   */
  async function assertOneWriter(writer: string): Promise<void> {
    const { computes: known } = await cluster.status();
    const first = await bank.firstWrite(
      known.map(({ name }) => name),
      performance.now(),
    );
    assert.equal(first.name, writer);
    await bank.audit(writer);
    await computes.start('r1');
    await computes.is('r1', 'replica');
    const { computes: all } = await cluster.status();
    assert.deepEqual(
      all.filter(({ role }) => role === 'primary').map(({ name }) => name),
      [writer],
    );
    const [now, replica] = [await computes.client(writer), await computes.client('r1')];
    await caughtUp(now, replica);
    await bank.auditBy(replica);
    await Promise.all([now.end(), replica.end()]);
  }

  /**
   * Allows success: when the test detects a step from outside, the successor may be faster. Then it was the
   * primary for a moment, which is a failover.
   */
  const assertToldIfAtAll = (told: string | null): void => {
    if (told !== null) assert.match(told, OLD_PRIMARY_GOES_ON);
  };

  const OLD_PRIMARY_GOES_ON =
    /"r1" ended before it was the primary; "primary" is the primary.*aurora compute start r1/;

  thorough('before the primary has stopped', async () => {
    await bank.loadUntilBroken('primary', async () => {
      const [, postmaster] = await computes.pids('primary');
      // It cannot end before its successor has: in that order, on whatever machine.
      freeze(postmaster!);
      const told = await handOver((pids) => {
        signal(pids, 'SIGKILL');
        process.kill(postmaster!, 'SIGCONT');
        return Promise.resolve();
      });
      assert.match(told ?? 'it was done', OLD_PRIMARY_GOES_ON);
    });
    await assertOneWriter('primary');
  });

  it('after the primary has stopped, but before it takes over, loses nothing', async () => {
    await bank.loadUntilBroken('primary', async () => {
      const told = await handOver(async (pids) => {
        signal(pids, 'SIGSTOP');
        await primaryWaits();
        signal(pids, 'SIGKILL');
      });
      assert.match(told ?? 'it was done', OLD_PRIMARY_GOES_ON);
    });
    await assertOneWriter('primary');
  });

  it('in its election, after its own epoch was promised, loses nothing', async () => {
    await bank.loadUntilBroken('primary', async () => {
      const told = await handOver(async (pids) => {
        await cluster.withNode('1', (node) =>
          eventually(
            'the epoch is promised',
            async () => computeOfWriter((await node.computes()).promisedTo) === 'r1',
          ),
        );
        // The standby's postmaster has ended, and the writer's dies with its daemon.
        signal(pids.slice(0, 1), 'SIGKILL');
      });
      assertToldIfAtAll(told);
    });
    await assertOneWriter('primary');
  });

  thorough('while its PostgreSQL starts', async () => {
    await bank.loadUntilBroken('primary', async () => {
      const from = statSync(logFile('r1')).size;
      const told = await handOver(async (pids) => {
        await eventually('its data directory is made', () =>
          readFileSync(logFile('r1')).subarray(from).includes('data directory made from storage'),
        );
        signal(pids.slice(0, 1), 'SIGKILL');
      });
      assertToldIfAtAll(told);
    });
    await assertOneWriter('primary');
  });

  it('together with the primary is completed by an eligible replica', async () => {
    await computes.add('r2', { failover: true });
    await bank.loadUntilBroken('primary', async () => {
      const told = await handOver(async (pids) => {
        signal(pids, 'SIGSTOP');
        await primaryWaits();
        await computes.kill('primary');
        signal(pids, 'SIGKILL');
      });
      assert.match(told ?? 'it was done', /"r1" ended before it was the primary; "r2" is the primary/);
    });
    await assertOneWriter('r2');
  });

  it('is completed when the primary dies instead, after it has agreed, even by a successor without failover', async () => {
    await computes.kill('r1');
    await computes.add('quiet', { failover: false });
    await bank.loadUntilBroken('r2', async () => {
      const pids = await computes.pids('r2');
      await promote({
        root: cluster.layout.root,
        name: 'quiet',
        force: false,
        timeoutMs: PATIENCE_MS,
        progress: () => {
          if (computes.pid('r2') !== null) signal(pids, 'SIGKILL');
        },
      });
    });
    await assertOneWriter('quiet');
  });

  thorough('is begun by a primary whose disk stays full', async () => {
    const { root } = cluster.layout;
    const small = { root, name: 'small', timeoutMs: PATIENCE_MS };
    await addReplica({ ...small, start: false, failover: false, priority: 50, settings: {} });
    const { dir } = Cluster.use(root, ({ manifest }) =>
      manifest.computes.find(({ name }) => name === 'small')!,
    );
    const disk = await SmallDisk.create(dir, mkdtempSync(path.join(cluster.root, 'disk-')), 200);
    try {
      chmodSync(dir, 0o711);
      await withEnvironment(disk.environment, () => computes.start('small'));
      await promote({ ...small, force: false });
      disk.fill();
      await computes.is('r1', 'primary');
      await bank.audit('r1');
    } finally {
      await computes.kill('small');
      disk.destroy();
    }
  });

  it('fails before its timeout when all computes have ended', async () => {
    const { root } = cluster.layout;
    await computes.add('last', { failover: false });
    const names = Cluster.use(root, ({ manifest }) => manifest.computes.map(({ name }) => name));
    const pids = (await Promise.all(names.map((name) => computes.pids(name)))).flat();
    const progress = (): void => signal(pids.splice(0), 'SIGKILL');
    await assert.rejects(
      promote({ root, name: 'last', force: false, timeoutMs: 2 * this.timeout(), progress }),
      {
        code: 'CLUSTER_NOT_PROMOTED',
        message: /no compute is the primary now/,
      },
    );
  });
});
