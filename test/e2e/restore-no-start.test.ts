/** A restore in place to a branch whose server cannot start. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readdirSync, rmSync } from 'node:fs';
import net from 'node:net';
import path from 'node:path';
import { readRegistry } from '../../src/cluster/branches/registry/registry.js';
import { keptStates, restoreInPlace } from '../../src/cluster/restore/in-place.js';
import { aurora, type CliResult } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { withStorageSettings } from '../helpers/storage-settings.js';
import { succeeded } from '../helpers/fixture.js';
import { thorough } from '../helpers/thorough.js';

const MIB = 1024 * 1024;

describe('a restore to a branch that cannot start', function () {
  this.timeout(PATIENCE_MS * 3);
  let cluster: TestCluster;

  before(async () => {
    cluster = await withStorageSettings({ logFileBytes: MIB }, () => TestCluster.start());
  });
  after(() => cluster?.destroy());

  const run = (...args: string[]): Promise<CliResult> =>
    aurora(args, { env: { AURORA_HOME: cluster.layout.root } });
  async function ok(...args: string[]): Promise<void> {
    succeeded(await run(...args));
  }
  const sqlOn = (branch: string, sql: string): Promise<void> =>
    ok('psql', 'postgres', '--branch', branch, '-c', sql);
  const volumeOf = (name: string): string => readRegistry(cluster.layout.root).find(name)!.volumeId;

  it('is refused before any server stops, if the branch has lost WAL that the remaining node never had', async () => {
    await ok('branch', 'create', 'damaged');
    await eventually('node 3 has the branch', () =>
      cluster.withNode('3', async (node) => (await node.branches()).length > 0),
    );
    await ok('storage', 'stop', '3');
    await sqlOn('damaged', 'select pg_switch_wal()');
    for (let i = 0; i < 4; i++)
      await sqlOn('damaged', `select pg_logical_emit_message(true, 'filler', repeat('x', ${MIB}))`);
    await ok('stop', '--branch', 'damaged');
    // Both stop first, or one could fetch its files from the other.
    for (const id of ['1', '2']) await ok('storage', 'stop', id);
    for (const { id, dir } of cluster.storageNodes.slice(0, 2)) {
      const log = path.join(dir, 'branches', volumeOf('damaged'), 'log');
      const files = readdirSync(log).filter((name) => name.endsWith('.log'));
      for (const name of files.sort().slice(0, -1)) rmSync(path.join(log, name));
      await ok('storage', 'start', id);
    }
    await cluster.sql('create table of_main ()');
    const postmaster = cluster.postgresPid();
    async function isRefused(hint: RegExp): Promise<void> {
      const { status, stderr } = await run('restore', '--to', 'damaged', '-t', '10');
      assert.match(stderr, /branch "damaged" cannot become main: it has lost WAL/);
      assert.match(stderr, hint);
      assert.deepEqual([status, keptStates(cluster.layout.root), cluster.postgresPid()], [1, [], postmaster]);
    }
    await isRefused(/do not answer \(3\)/);
    await ok('storage', 'start', '3');
    await isRefused(/aurora export --branch damaged/);
    await ok('branch', 'delete', 'damaged');
  });

  thorough('still makes the storage nodes name the new main, which is how gateways find it', async () => {
    await ok('branch', 'create', 'next');
    await sqlOn('next', 'create table of_next ()');
    const volumeId = volumeOf('next');
    const holder = net.createServer((peer) => peer.destroy());
    const restored = restoreInPlace({
      root: cluster.layout.root,
      to: 'next',
      timeoutMs: PATIENCE_MS,
      stop: new AbortController().signal,
      progress: (line) => {
        if (line.startsWith('the previous state is kept')) holder.listen(cluster.port, '127.0.0.1');
      },
    });
    await assert.rejects(restored, /in use/).finally(() => once(holder.close(), 'close'));
    for (const { id } of cluster.storageNodes)
      assert.equal((await cluster.withNode(id, (node) => node.status())).mainBranch?.volumeId, volumeId);

    await ok('start');
    await sqlOn('main', 'table of_next');
  });
});
