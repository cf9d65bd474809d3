/** A compute that reads the pools of three nodes through libfabric's tcp, as if each were on a host of its own. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { metricsAt, valueOf } from '../../lab/experiments/metrics.js';
import { statusText } from '../../src/cli/output/status-text.js';
import { freePort } from '../../src/cluster/ports.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { fabricChildren, isRunning, needFabric } from './helpers.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

const BLOCKS = 2000;
/** Blocks that are this far apart are not fetched with their neighbours. */
const STRIDE = 10;
const SUM = `select md5(string_agg(id || ':' || n, ',' order by id)) as sum from item`;

async function whileStopped(pids: number[], work: () => Promise<void>): Promise<void> {
  assert.notDeepEqual(pids, []);
  for (const pid of pids) process.kill(pid, 'SIGSTOP');
  try {
    await work();
  } finally {
    for (const pid of pids) process.kill(pid, 'SIGCONT');
  }
}

describe('remote memory', function () {
  this.timeout(PATIENCE_MS * 4);
  useColdStarts();
  let cluster: TestCluster;
  let metricsPort: number;
  let expected: unknown;
  let nextBlock = 0;

  const metric = async (name: string): Promise<number> =>
    valueOf(await metricsAt(metricsPort), `aurora_compute_remote_memory_${name}`);
  const servers = (): number[] =>
    cluster.storageNodes.flatMap(({ id }) => fabricChildren(cluster.storagePid(id)!, 'serve'));
  const differences = (): string => path.join(cluster.root, 'differences');

  async function restartNode(id: string): Promise<void> {
    await cluster.killStorage(id, 'SIGTERM');
    const pool = { AURORA_POOL_DIR: path.join(cluster.root, `pool${id}`) };
    await withEnvironment(pool, () => cluster.startStorage(id));
  }

  /** With an empty disk. Every hit is compared with the page that storage builds. */
  async function restartPrimary(): Promise<void> {
    await cluster.stopPrimary();
    nextBlock = BLOCKS;
    const settings = JSON.stringify({ metricsPort, switches: { remoteMemory: 'always' } });
    await withEnvironment({ AURORA_COMPUTE_SETTINGS: settings, AURORA_POOL_CHECK: differences() }, () =>
      cluster.startPrimary({ autovacuum: 'off' }),
    );
  }

  /** Reads one more block that the compute lacks, in strides so that nothing is read ahead. */
  async function readBlock(): Promise<void> {
    if (nextBlock === 0) await restartPrimary();
    const block = (nextBlock -= STRIDE);
    const rows = await cluster.sql(`select id from item where ctid = '(${block},1)'`);
    assert.deepEqual(rows, [{ id: block + 1 }]);
  }

  async function readUntilGrows(name: string): Promise<void> {
    let before = await metric(name);
    await eventually(`${name} grows`, async () => {
      await readBlock();
      const now = await metric(name);
      return now > (before = Math.min(before, now));
    });
  }

  before(async function () {
    needFabric(this);
    metricsPort = await freePort();
    cluster = await TestCluster.start({ settings: { autovacuum: 'off' } });
    await cluster.sql(`create table item (id int, n int, filler char(1000)) with (fillfactor = 10);
      insert into item select g, g * g, '' from generate_series(1, ${BLOCKS}) g`);
    expected = await cluster.sql(SUM);
  });
  printOnFailure(() => cluster.logs(25));
  afterEach(() => {
    assert.equal(existsSync(differences()) ? readFileSync(differences(), 'utf8') : '', '');
  });
  after(() => cluster?.destroy());

  it('is off until it is configured', () => {
    assert.deepEqual(servers(), []);
  });

  it('gives a new compute the pages that an earlier one has read', async () => {
    const set = await aurora(['storage', 'pool', '-D', cluster.layout.root, '--size=64MB', '--fabric=tcp']);
    assert.match(set.stderr, /remote memory is not encrypted/);
    for (const { id } of cluster.storageNodes) await restartNode(id);
    await eventually('the nodes serve their pools', async () => {
      const metrics = await Promise.all(cluster.storageNodes.map(({ port }) => metricsAt(port)));
      return metrics.every((text) => valueOf(text, 'aurora_storage_pool_served') === 1);
    });
    assert.match(
      statusText(await cluster.status()),
      /^remote memory: served by storage 1, 2, 3, without encr/m,
    );
    await restartPrimary();
    await readUntilGrows('misses_total');
    assert.deepEqual(await cluster.sql(SUM), expected);
    await restartPrimary();
    await readUntilGrows('hits_total');
    assert.match(await cluster.logs(200), /remote memory; this traffic is not encrypted/);
  });

  it("takes the usual path while the nodes' servers hang, and returns to them", async () => {
    await whileStopped(servers(), () => readUntilGrows('failures_total'));
    await readUntilGrows('hits_total');
  });

  it('takes the usual path while its own readers hang', () =>
    whileStopped(fabricChildren(cluster.computePid()!, 'read'), readBlock));

  it('returns to nodes that were restarted', async () => {
    for (const { id } of cluster.storageNodes) await restartNode(id);
    await readUntilGrows('hits_total');
  });

  it('gets no page from before a change', async () => {
    await cluster.sql('update item set n = -n where id % 10 = 5');
    expected = await cluster.sql(SUM);
    await restartPrimary();
    await readUntilGrows('hits_total');
    assert.deepEqual(await cluster.sql(SUM), expected);
  });

  it('says which node cannot serve its pool', async () => {
    const { port } = cluster.storageNodes[0]!;
    await withEnvironment(
      { AURORA_STORAGE_SETTINGS: JSON.stringify({ fabric: { provider: 'tcp', port } }) },
      () => restartNode('2'),
    );
    await eventually('it has tried', async () => /already in use/i.test(await cluster.logs(50)));
    assert.match(
      statusText(await cluster.status()),
      /^remote memory: configured, but not served by storage 2;/m,
    );
  });

  it('leaves no program behind', async () => {
    const programs = [...servers(), ...fabricChildren(cluster.computePid()!, 'read')];
    await cluster.stop('immediate');
    await eventually('they have ended', () => programs.every((pid) => !isRunning(pid)));
  });
});
