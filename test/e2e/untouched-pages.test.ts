/**
 * Storage makes versions of some pages and sizes that a compute has not written. The compute can still read them when
 * history has passed those versions.
 */
import assert from 'node:assert/strict';
import { parseLsn } from '../../src/engine/lsn.js';
import { eventually, TestCluster } from '../helpers/cluster.js';
import { Computes } from '../helpers/computes.js';
import { evicted } from '../helpers/major.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { useColdStarts } from '../helpers/cold-starts.js';
import { printOnFailure } from '../helpers/fixture.js';

const ENVIRONMENT = {
  AURORA_STORAGE_SETTINGS: JSON.stringify({
    retention: { timeMs: 500, leaseMs: 3000 },
    vacuum: { intervalMs: 250, passMs: 500 },
  }),
  AURORA_COMPUTE_SETTINGS: JSON.stringify({ cacheBytes: 4 * 1024 * 1024 }),
};

describe('e2e: for pages that only storage has changed, the cluster', function () {
  this.timeout(240_000);
  useColdStarts();
  let cluster: TestCluster;
  let computes: Computes;

  before(async () => {
    cluster = await TestCluster.create({
      storageNodes: 1,
      hasTemplates: true,
      settings: { autovacuum: 'off', shared_buffers: '2MB' },
    });
    computes = new Computes(cluster);
    await withEnvironment(ENVIRONMENT, () => cluster.start());
    await cluster.sql('create database model');
  });
  after(async () => {
    await computes?.close();
    await cluster?.destroy();
  });
  printOnFailure(() => cluster?.logs());

  /** Returns when all history up to now is removed. The horizon moves only while WAL is written. */
  async function historyPasses(): Promise<void> {
    const write = `select pg_logical_emit_message(true, 'test', '')::text as lsn`;
    const now = parseLsn((await cluster.sql(write))[0]!['lsn'] as string);
    await eventually('the horizon has passed', async () => {
      await cluster.sql(write);
      return (await cluster.withNode('1', (node) => node.status())).gcLsn > now;
    });
  }

  it('serves a visibility map page whose bits were clear already', async () => {
    await cluster.sql(
      `create extension pg_buffercache; create table t as select g as id, 0 as n from generate_series(1, 5000) g;
       create table big as select repeat('x', 500) from generate_series(1, 12000)`,
      'model',
    );
    await cluster.sql('vacuum t', 'model');
    // This strategy logs no bits of the map, while the heap's pages still say that they are all-visible.
    await cluster.sql('create database app template model strategy wal_log');
    await cluster.stop();
    await withEnvironment(ENVIRONMENT, () => cluster.start());
    const update = (id: number): Promise<unknown> =>
      cluster.sql(`select ${evicted("'t'")}; update t set n = 1 where id = ${id} returning id`, 'app');
    await cluster.sql('select count(*) from big', 'app'); // a full cache does not keep the map's page
    await update(5);
    await historyPasses();
    assert.deepEqual(await update(500), [{ id: 500 }]);
  });

  it('lists a database for a replica, after its free space maps were logged', async () => {
    // One page: a second would make the map at once.
    await cluster.sql('create table old as select generate_series(1, 100) id', 'model');
    const [fork] = await cluster.sql(
      `select 1663 as "spcOid", oid::int as "dbOid", pg_relation_filenode('old')::int as "relNumber"
       from pg_database where datname = 'model'`,
      'model',
    );
    const map = { ...(fork as { spcOid: number; dbOid: number; relNumber: number }), fork: 1 };
    // The map is logged a second or two after it is made, so behind this checkpoint. A lease lets the replica start there.
    await cluster.withNode('1', async (node) => {
      const lease = { name: 'test', lsn: (await node.status()).appliedLsn };
      let renewed = node.renewLease(lease);
      const renewing = setInterval(() => {
        renewed = renewed.then(() => node.renewLease(lease));
      }, 500);
      try {
        await cluster.psql(['-c', 'vacuum old', '-c', 'checkpoint'], 'model');
        await computes.add('reader');
      } finally {
        clearInterval(renewing);
        await renewed;
      }
      await node.releaseLease(lease.name);
    });
    const pids = await computes.pids('reader');
    await eventually('storage has the map', () =>
      cluster.withNode('1', async (node) => {
        const { appliedLsn } = await node.status();
        return (await node.relationSize({ ...map, lsn: appliedLsn })) !== null;
      }),
    );
    await historyPasses();
    const reader = await computes.client('reader', 'model');
    const { rows } = await reader.query('select count(*)::int as n from old');
    assert.deepEqual(rows, [{ n: 100 }]);
    assert.deepEqual(await computes.pids('reader'), pids);
  });
});
