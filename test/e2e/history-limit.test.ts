/** A busy cluster's history ends at its limit in bytes, long before a day is over. */
import assert from 'node:assert/strict';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { withEnvironment } from '../helpers/storage-settings.js';

describe('e2e: a history that has reached its limit in bytes', function () {
  this.timeout(2 * PATIENCE_MS);
  let cluster: TestCluster;

  before(async () => {
    const settings = { retention: { bytes: 500_001, leaseMs: 2000 }, vacuum: { intervalMs: 200 } };
    cluster = await withEnvironment({ AURORA_STORAGE_SETTINGS: JSON.stringify(settings) }, () =>
      TestCluster.start({ storageNodes: 1 }),
    );
    await cluster.sql('create table t as select generate_series(1, 30000) as n');
  });
  after(() => cluster?.destroy());

  it('has a time in every status while it moves', async () => {
    await eventually('it is known', async () => Boolean((await cluster.status()).history?.since));
    const starts = new Set<string>();
    await eventually('it has moved often', async () => {
      await cluster.sql('insert into t select generate_series(1, 1000)');
      const { history } = await cluster.status();
      return starts.add(history?.since ?? 'unknown').size > 5;
    });
    assert.equal(starts.has('unknown'), false);
    const { stdout } = await aurora(['status', '-D', cluster.layout.root]);
    assert.match(stdout, /^history since 2.* of WAL$/m);
  });
});
