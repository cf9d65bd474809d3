// A cluster of the laboratory, whose daemons simulate delays; and an ordinary one, whose daemons refuse to.
import assert from 'node:assert/strict';
import { isDbError } from '../../src/base/errors.js';
import { TestCluster } from '../helpers/cluster.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { thorough } from '../helpers/thorough.js';

const ROUND_TRIP_MS = 6;
const SYNC_MS = 4;

const ENVIRONMENT = {
  AURORA_STORAGE_SETTINGS: JSON.stringify({
    switches: { syncUs: SYNC_MS * 1000, logInPlace: true },
    pages: { coalesce: { kind: 'eager' } },
  }),
  AURORA_COMPUTE_SETTINGS: JSON.stringify({
    switches: { roundTripUs: { 1: ROUND_TRIP_MS * 1000 }, hedgedReads: false },
  }),
};

describe("the laboratory's switches in a cluster", function () {
  this.timeout(120_000);

  // In CI: net/delay-line and storage/pretended-disk.
  thorough('make a commit take the configured times of disk and network', async () => {
    await using cluster = await TestCluster.create({ storageNodes: 1, laboratory: true });
    await withEnvironment(ENVIRONMENT, () => cluster.start());
    const client = await cluster.client();
    await client.query('create table t (i int primary key, n int); insert into t values (1, 0)');
    const took: number[] = [];
    for (let i = 0; i < 9; i++) {
      const begun = performance.now();
      await client.query('update t set n = n + 1');
      took.push(performance.now() - begun);
    }
    const fastest = Math.min(...took);
    assert.ok(fastest >= ROUND_TRIP_MS + SYNC_MS - 1, `a commit took ${fastest} ms`);
    assert.ok(fastest < 4 * (ROUND_TRIP_MS + SYNC_MS), `a commit took ${fastest} ms`);
    await cluster.stop();
    await cluster.start(); // as in production
    assert.deepEqual(await cluster.sql('select n from t'), [{ n: 9 }]);
  });

  it('are refused by an ordinary cluster', async () => {
    await using cluster = await TestCluster.create({ storageNodes: 1 });
    await assert.rejects(
      withEnvironment(ENVIRONMENT, () => cluster.start()),
      (err) => isDbError(err, 'LAB_ONLY') && err.message.includes('switches.syncUs'),
    );
    const { AURORA_COMPUTE_SETTINGS } = ENVIRONMENT;
    await assert.rejects(
      withEnvironment({ AURORA_COMPUTE_SETTINGS }, () => cluster.start()),
      (err) => isDbError(err, 'LAB_ONLY') && err.message.includes('switches.roundTripUs'),
    );
  });
});
