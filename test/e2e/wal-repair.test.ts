/** One storage node loses its first WAL files, twice in a row, while clients write. It heals by itself. */
import assert from 'node:assert/strict';
import { existsSync, readdirSync, rmSync } from 'node:fs';
import path from 'node:path';
import { readRegistry } from '../../src/cluster/branches/registry/registry.js';
import { mustRun } from '../commands/cli.js';
import { auditBank, createBank, LONG_IDLE_MS, runBank } from '../helpers/bank.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { startPlainPostgres } from '../helpers/plain-postgres.js';
import { withStorageSettings } from '../helpers/storage-settings.js';
import { printOnFailure } from '../helpers/fixture.js';
import { THOROUGH } from '../helpers/thorough.js';

const SETTINGS = { logFileBytes: 200_000, branches: { idleMs: 1000 }, gossip: { intervalMs: 200 } };
/** Whether the node is stopped when it loses them. */
const ROUNDS = THOROUGH ? [true, true, false, false] : [true, false];
const FILLER = `select pg_logical_emit_message(true, 'filler', repeat('x', 250000))`;

describe('e2e: lost WAL files', function () {
  this.timeout(PATIENCE_MS * 4);
  let cluster: TestCluster;

  before(async () => {
    cluster = await withStorageSettings(SETTINGS, () => TestCluster.start());
  });
  printOnFailure(() => cluster?.logs());
  after(() => cluster?.destroy());

  function ok(...args: string[]): Promise<string> {
    const env = { AURORA_HOME: cluster.layout.root, AURORA_STORAGE_SETTINGS: JSON.stringify(SETTINGS) };
    return mustRun(args, { env });
  }
  const sqlOn = (branch: string, ...sql: string[]): Promise<string> =>
    ok('psql', 'postgres', '--branch', branch, '-At', ...sql.flatMap((one) => ['-c', one]));
  const volumeOf = (name: string): string => readRegistry(cluster.layout.root).find(name)!.volumeId;

  function removeFirstFiles(id: string, branch: string): void {
    const { dir } = cluster.storageNodes.find((node) => node.id === id)!;
    const log = path.join(dir, ...(branch === 'main' ? [] : ['branches', volumeOf(branch)]), 'log');
    const files = readdirSync(log).filter((name) => name.endsWith('.log'));
    assert.ok(files.length > 1, branch);
    for (const name of files.sort().slice(0, -1)) rmSync(path.join(log, name));
  }

  async function useAndClose(branch: string): Promise<void> {
    await sqlOn(branch, FILLER, FILLER, 'insert into visit default values');
    await ok('stop', '--branch', branch);
    for (const { id } of cluster.storageNodes)
      await eventually('the branch is closed', () =>
        cluster.withNode(id, async (node) =>
          (await node.branches()).some(({ volumeId, isOpen }) => volumeId === volumeOf(branch) && !isOpen),
        ),
      );
  }

  const heals = async (branch: string): Promise<number> =>
    (await cluster.logs(Infinity))
      .split('\n')
      .filter(
        (line) =>
          /healed from node/.test(line) &&
          (branch === 'main' ? !/branches\//.test(line) : line.includes(volumeOf(branch))),
      ).length;

  it('of one node come back, in main and in open and closed branches, whether it is stopped or runs', async () => {
    const watcher = await cluster.client();
    await createBank(watcher);
    await watcher.query('create table visit ()');
    for (const branch of ['open', 'closed']) await ok('branch', 'create', branch);
    const stop = new AbortController();
    const load = runBank([await cluster.client()], 1_000_000, stop.signal, LONG_IDLE_MS);
    const branches = ['main', 'open', 'closed'];
    try {
      for (const isStopped of ROUNDS) {
        for (const branch of ['main', 'open'])
          await sqlOn(branch, FILLER, FILLER, 'insert into visit default values');
        await useAndClose('closed');
        const before = await Promise.all(branches.map(heals));
        if (isStopped) await ok('storage', 'stop', '1');
        for (const branch of branches) removeFirstFiles('1', branch);
        if (isStopped) await ok('storage', 'start', '1');
        for (const [i, branch] of branches.entries())
          await eventually(`${branch} is fetched`, async () => (await heals(branch)) > before[i]!);
        await eventually('nothing is missing', async () => {
          const { shortfalls, missingCopies } = await cluster.status();
          return shortfalls === undefined && missingCopies.length === 0;
        });
      }
    } finally {
      stop.abort();
    }
    const { acknowledged, unknown, errors } = await load;
    assert.deepEqual(errors, []);
    assert.equal((await cluster.withNode('1', (node) => node.status())).metrics['rebuildBytes'], 0);

    // The others now depend on what it has fetched.
    await cluster.stop();
    await cluster.eraseCompute();
    for (const id of ['2', '3']) for (const branch of branches) removeFirstFiles(id, branch);
    await withStorageSettings(SETTINGS, () => cluster.start());
    await auditBank(await cluster.client(), acknowledged, unknown);
    for (const branch of branches)
      assert.equal(await sqlOn(branch, 'select count(*) from visit'), `${ROUNDS.length}\n`);
  });

  it('of all nodes are reported with a way out, which works', async () => {
    await useAndClose('closed');
    await cluster.stop();
    for (const { id } of cluster.storageNodes) removeFirstFiles(id, 'closed');
    await withStorageSettings(SETTINGS, () => cluster.start());
    await eventually('the status names it', async () =>
      (await cluster.status()).shortfalls?.some((line) =>
        line.endsWith('aurora export --branch closed -D NEW_DIRECTORY'),
      ),
    );
    const target = path.join(cluster.root, 'saved');
    await ok('export', '--branch', 'closed', '-D', target);
    const plain = await startPlainPostgres({ copyOf: target });
    try {
      assert.deepEqual(await plain.sql('select count(*)::int as n from visit'), [{ n: ROUNDS.length + 1 }]);
    } finally {
      await plain.destroy();
    }
    await ok('branch', 'delete', 'closed');
    await eventually('nothing is missing', async () => (await cluster.status()).shortfalls === undefined);
  });

  it('come back when a running node loses their whole directory', async () => {
    // The node stops itself, and only one that a command has started is restarted, as users' nodes are.
    await ok('storage', 'stop', '3');
    await ok('storage', 'start', '3');
    const log = path.join(cluster.storageNodes[2]!.dir, 'log');
    rmSync(log, { recursive: true });
    await eventually('the node has its WAL and its vote again', async () => {
      await cluster.sql('insert into visit default values');
      const status = await cluster.withNode('3', (node) => node.status()).catch(() => null); // it restarts
      return existsSync(log) && status?.voter && status.damaged.length === 0;
    });
  });
});
