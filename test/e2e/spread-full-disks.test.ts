/** A spread cluster whose disks are all full gets space back from a new node. */
import assert from 'node:assert/strict';
import { mustRun } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { groupsIn } from '../../src/engine/placement/group-mask.js';
import { printOnFailure } from '../helpers/fixture.js';

describe('e2e: with full disks, a spread cluster', function () {
  this.timeout(600_000);
  let cluster: TestCluster;

  before(async () => {
    cluster = await TestCluster.start({ storageNodes: 3, copies: 3 });
  });
  after(() => cluster?.destroy());
  printOnFailure(() => cluster?.logs(12));

  it('adds a node while a commit waits and a branch has no compute, and hands over groups', async () => {
    const { root } = cluster.layout;
    const run = async (args: string[], settings = '{}'): Promise<void> => {
      const env = { AURORA_HOME: root, AURORA_RESTART: 'off', AURORA_STORAGE_SETTINGS: settings };
      await mustRun(args, { env });
    };
    const restart = async (settings?: string): Promise<void> => {
      for (const id of ['1', '2', '3']) await run(['storage', 'stop', id]);
      await run(['storage', 'start'], settings);
    };
    await cluster.sql('create table t as select generate_series(1, 50000) i');
    await run(['branch', 'create', 'dev', '--no-compute']);
    await restart('{"disk": {"reserveBytes": 1e15}}');
    // More WAL than the nodes take from their reserve.
    const waiting = cluster.sql('insert into t select generate_series(1, 20000)');
    waiting.catch(() => undefined); // awaited below
    await run(['storage', 'add', '-t', '240']);
    for (const id of ['1', '2', '3'])
      await eventually(
        `node ${id} has given up groups`,
        async () => {
          const { state, holdings } = await cluster.withNode(id, (node) => node.status());
          assert.equal(state, 'disk-full');
          return holdings && groupsIn(holdings.held).length < 256;
        },
        2 * PATIENCE_MS,
      );
    await restart();
    await waiting;
    assert.deepEqual(await cluster.sql('select count(*)::int from t'), [{ count: 70_000 }]);
  });
});
