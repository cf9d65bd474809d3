/** The last copies of a group survive: when its holders are away for long, are damaged, or lose their disks. */
import assert from 'node:assert/strict';
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { daemonLogFile } from '../../src/cluster/directory/layout.js';
import { storageDaemonName } from '../../src/cluster/directory/running.js';
import { allGroups } from '../../src/engine/placement/group-mask.js';
import { holdsGroup } from '../../src/engine/placement/held-groups.js';
import { namedNodes } from '../../src/engine/placement/placement.js';
import type { NodeStatus } from '../../src/net/node-status.js';
import { DAMAGED_PAGES_DIRECTORY } from '../../src/storage/directories.js';
import { ChaosCluster } from '../chaos/cluster.js';
import { FAULTS, type FaultContext } from '../chaos/faults.js';
import { Random } from '../chaos/random.js';
import { eventually, PATIENCE_MS } from '../helpers/cluster.js';
import { assertSamePages } from '../helpers/same-pages.js';
import { settled } from '../helpers/spread.js';

const MIB = 1024 * 1024;
const storageSettings = {
  retention: { timeMs: 1000, bytes: MIB, peerMs: 1000 },
  vacuum: { intervalMs: 500 },
  logFileBytes: 2 * MIB,
  scrub: { pagesIntervalMs: 86_400_000 },
};

describe('e2e: the last copies of a group', function () {
  this.timeout(600_000);
  let cluster: ChaosCluster;
  let context: FaultContext;
  /** A group that only page nodes hold, and those nodes. */
  let group: number;
  let holders: string[];

  const statusOf = (id: string): Promise<NodeStatus> => cluster.base.withNode(id, (node) => node.status());
  const logOf = (id: string): string =>
    readFileSync(daemonLogFile(cluster.base.layout, storageDaemonName(id)), 'utf8');
  const fault = (name: string): (typeof FAULTS)[number] => FAULTS.find((one) => one.name === name)!;
  const hasAside = (id: string): boolean => existsSync(path.join(cluster.dirOf(id), DAMAGED_PAGES_DIRECTORY));

  /** Flips a bit in a node's pages, and waits until its scrub has found that and it has set them aside. */
  async function damage(id: string): Promise<void> {
    const before = logOf(id).length;
    storageSettings.scrub.pagesIntervalMs = 1000;
    await fault('bit flip, pages').begin(context, id);
    storageSettings.scrub.pagesIntervalMs = 86_400_000;
    await eventually('it sets its pages aside', () => logOf(id).includes('are rebuilt from node', before));
  }

  before(async () => {
    cluster = await ChaosCluster.start({ isSpread: true, storageSettings, settings: { autovacuum: 'off' } });
    context = { cluster, random: new Random(1), short: true, tell: () => undefined };
    await eventually('the balancer is paused', () => cluster.tryChange({ isPaused: true }));
    const { placement } = await settled(cluster.base);
    const { voters } = cluster;
    group = allGroups(placement.striping).find((one) =>
      namedNodes(placement, one).every((id) => !voters.includes(id)),
    )!;
    holders = namedNodes(placement, group);
    await cluster.base.sql('create table t as select g, md5(g::text) from generate_series(1, 60000) g');
  });
  after(() => cluster?.destroy());
  afterEach(async function () {
    if (this.currentTest?.state === 'failed') console.error(await cluster?.base.logs(12));
  });

  it('get their WAL after an absence beyond all retention, in which full disks made commits wait', async () => {
    const client = await cluster.base.client();
    const write = (): Promise<unknown> =>
      client.query(`select pg_logical_emit_message(true, '', repeat('x', 1000)), pg_switch_wal()`);
    await write();
    const { scl } = await statusOf(holders[0]!);
    for (const id of holders) await cluster.base.killStorage(id);
    for (let i = 0; i < 3; i++) await write();
    const { voters } = cluster;
    for (const id of voters) {
      await eventually(`node ${id} keeps the WAL`, () => logOf(id).includes('beyond its retention'));
      assert.ok((await statusOf(id)).logStart <= scl);
      cluster.faultsOf(id).setRoom(0);
    }
    for (const id of voters)
      await eventually(`node ${id} is full`, async () => (await statusOf(id)).state === 'disk-full');
    let isCommitted = false;
    const committed = write().then(() => (isCommitted = true));
    committed.catch(() => undefined); // awaited below
    for (const id of holders) await cluster.startNode(id);
    for (const id of voters)
      await eventually(`node ${id} removes the WAL`, async () => (await statusOf(id)).logStart > scl);
    assert.equal(isCommitted, false);
    cluster.healEverything();
    await committed;
    // The third may be left behind by the first two.
    assert.ok(holders.filter((id) => logOf(id).includes('no longer keep')).length <= 1);
    await assertSamePages(cluster.base, ['t']);
  });

  it('are copied to a damaged node, in a branch too, before it removes its damaged pages', async () => {
    const branch = await cluster.base.branch('dev');
    await branch.sql(`update t set md5 = 'changed' where g % 100 = 0`);
    const [id] = holders as [string];
    await damage(id);
    await eventually('it has the common part', async () => (await statusOf(id)).rebuild === null);
    const wasKept = hasAside(id);
    assert.ok(wasKept || holdsGroup(await statusOf(id), group));
    await settled(cluster.base);
    await eventually('the damaged pages are removed', () => !hasAside(id));
    await assertSamePages(cluster.base, ['t']);
    await assertSamePages(branch, ['t']);
    await branch.stopPrimary();
  });

  it('are taken back from the damaged pages when the other holders lose their disks', async () => {
    const [id, ...others] = holders as [string, string, string];
    await cluster.base.stopPrimary();
    await damage(id);
    await Promise.all(others.map((other) => fault('wiped disk').begin(context, other)));
    await eventually('it has the common part', async () => (await statusOf(id)).rebuild === null);
    assert.ok(!holdsGroup(await statusOf(id), group) && hasAside(id));
    for (const other of others) await cluster.startNode(other);
    await eventually('they are in service', () => logOf(id).includes('back in service'), 2 * PATIENCE_MS);
    assert.ok(holdsGroup(await statusOf(id), group));
  });
});
