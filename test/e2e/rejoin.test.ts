/** Storage nodes lose their disks one after the other, while main and the branches have no writer. */
import assert from 'node:assert/strict';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { whileChanging } from '../../src/cluster/directory/lock.js';
import { withNodes } from '../../src/cluster/connections/node-clients.js';
import { lsn } from '../../src/engine/lsn.js';
import { aurora, type CliResult } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { THOROUGH, thorough } from '../helpers/thorough.js';
import { printOnFailure, succeeded } from '../helpers/fixture.js';

describe('e2e: a rebuilt storage node', function () {
  this.timeout(PATIENCE_MS * 10);
  useColdStarts();
  let cluster: TestCluster;

  const attempt = (...args: string[]): Promise<CliResult> =>
    aurora(args, { env: { AURORA_HOME: cluster.layout.root, PGUSER: 'postgres' } });
  async function run(...args: string[]): Promise<string> {
    return succeeded(await attempt(...args), args.join(' ')).stdout;
  }
  const sql = (branch: string, text: string): Promise<string> =>
    run('psql', 'postgres', '--branch', branch, '-qXAtc', text);

  async function wipe(id: string): Promise<void> {
    await cluster.killStorage(id);
    const { dir } = cluster.storageNodes.find((node) => node.id === id)!;
    for (const name of await fs.readdir(dir)) await fs.rm(path.join(dir, name), { recursive: true });
    await cluster.startStorage(id);
  }

  async function isWhole(): Promise<boolean> {
    const { missingCopies, shortfalls } = await cluster.status();
    return missingCopies.length === 0 && !shortfalls;
  }

  before(async () => {
    cluster = await TestCluster.start();
    await cluster.sql(`create table place as select 'main' as name`);
    for (const branch of ['stopped', 'asleep']) {
      await run('branch', 'create', branch);
      await sql(branch, `update place set name = '${branch}'`);
    }
    await run('stop', '--branch', 'stopped');
    await run('compute', 'suspend', 'primary', '--branch', 'asleep');
  });
  after(() => cluster?.destroy());
  printOnFailure(() => cluster?.logs());

  it('fails "status --check" until it votes in the branches too', async () => {
    // The node's own command has to wait for this lock.
    await whileChanging(cluster.layout, async () => {
      await wipe('1');
      await eventually('it votes in main', async () => (await cluster.status()).missingCopies.length === 0);
      const { status, stdout } = await attempt('status', '--check');
      assert.match(stdout, /storage node 1 is being rebuilt, and does not count yet in 2 other branches/);
      assert.equal(status, 1);
    });
    await eventually('it votes everywhere', isWhole, 3 * PATIENCE_MS);
    await run('status', '--check');
  });

  it('votes again in a main that is stopped, and in a volume that has lost its name', async () => {
    await run('compute', 'stop', 'primary');
    const configuration = cluster.withManifest((manifest) => manifest.configuration);
    const made = await withNodes(cluster.layout.root, 'test', async (nodes) => {
      const statuses = await nodes.ask((node) => node.status());
      const at = lsn(Math.max(...statuses.map(({ value }) => value!.appliedLsn)));
      return nodes.ask((node) => node.makeBranch({ volumeId: 'nameless', at, configuration }));
    });
    assert.deepEqual(
      made.map(({ problem }) => problem),
      [null, null, null],
    );
    await wipe('2');
    await eventually('it votes everywhere', isWhole, 3 * PATIENCE_MS);
    assert.equal(await run('storage', 'rejoin'), '');
  });

  thorough('has the pages of closed branches too when "status --check" passes after damage', async () => {
    await run('compute', 'start', 'primary');
    await run('branch', 'create', 'nested', '--parent', 'stopped', '--no-compute');
    for (const { id, dir } of cluster.storageNodes) {
      await run('storage', 'stop', id);
      const pages = path.join(dir, 'pages');
      for (const name of await fs.readdir(pages))
        if (name.endsWith('.sst')) await fs.rm(path.join(pages, name));
      await cluster.startStorage(id);
      await eventually('it has all pages', isWhole, 3 * PATIENCE_MS);
    }
    await run('start', '--branch', 'nested');
    assert.equal(await sql('nested', 'table place'), 'stopped\n');
    await run('stop', '--branch', 'nested');
    await run('compute', 'stop', 'primary');
  });

  // storage/lost-log takes this path for main in the second tier.
  if (THOROUGH)
    it('rebuilds a stopped branch whose pages end before its WAL begins', async () => {
      const { id, dir } = cluster.storageNodes[0]!;
      const restart = async (meanwhile: () => Promise<unknown>): Promise<void> => {
        await run('storage', 'stop', id);
        await meanwhile();
        await cluster.startStorage(id);
        await eventually('nothing is missing', isWhole, 3 * PATIENCE_MS);
      };
      const older = await fs.readdir(path.join(dir, 'branches'));
      await run('branch', 'create', 'gap');
      const volumeId = (await fs.readdir(path.join(dir, 'branches'))).find((one) => !older.includes(one))!;
      const inBranch = (...names: string[]): string => path.join(dir, 'branches', volumeId, ...names);
      const early = path.join(dir, 'early');
      await restart(() => fs.cp(inBranch('pages'), early, { recursive: true }));
      await sql('gap', `update place set name = 'gap'`);
      await run('stop', '--branch', 'gap');
      let lost: string[] = [];
      await restart(
        async () => (lost = (await fs.readdir(inBranch('log'))).filter((name) => !name.startsWith('last.'))),
      );
      await run('start', '--branch', 'gap');
      await sql('gap', 'select pg_switch_wal()');
      await run('stop', '--branch', 'gap');
      await restart(async () => {
        await fs.rm(inBranch('pages'), { recursive: true });
        await fs.rename(early, inBranch('pages'));
        for (const name of lost) await fs.rm(inBranch('log', name));
      });
      const logs = await cluster.logs(Infinity);
      for (const message of ['but the WAL begins at', 'pages are rebuilt as of'])
        assert.match(logs, new RegExp(`${volumeId}.*${message}`));
    });

  it('leaves them stopped or asleep, and has their commits when the last of the old disks is gone', async () => {
    assert.match(await run('status', '--branch', 'asleep'), /primary.* asleep/);
    assert.equal((await attempt('status', '--branch', 'stopped')).status, 3);
    await cluster.killStorage('3');
    await run('compute', 'start', 'primary');
    await run('start', '--branch', 'stopped');
    for (const branch of ['main', 'stopped', 'asleep'])
      assert.equal(await sql(branch, 'update place set name = name returning name'), `${branch}\n`);
  });

  // storage/branches takes the same path in the second tier.
  if (THOROUGH)
    it('has a stopped branch again when "status --check" passes after the loss of its files', async () => {
      await cluster.startStorage('3');
      await run('stop', '--branch', 'stopped');
      await eventually('it has caught up', isWhole, 3 * PATIENCE_MS);
      for (const { id } of cluster.storageNodes) {
        await wipe(id); // so that it has never closed its copies
        await eventually('it votes everywhere', isWhole, 3 * PATIENCE_MS);
      }
      for (const { id, dir } of cluster.storageNodes) {
        await cluster.killStorage(id);
        const branches = path.join(dir, 'branches');
        const isLost = (name: string): boolean => (id === '2' ? !name.includes('/') : name.endsWith('.sst'));
        for (const name of (await fs.readdir(branches, { recursive: true })).filter(isLost))
          await fs.rm(path.join(branches, name), { recursive: true });
        await cluster.startStorage(id);
        await eventually('it has all pages', isWhole, 3 * PATIENCE_MS);
      }
      await run('start', '--branch', 'nested');
      assert.equal(await sql('nested', 'table place'), 'stopped\n');
    });
});
