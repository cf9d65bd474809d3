/** Makes computes read from the page pool, so that each episode with a pool compares some of its pages with storage's. */
import assert from 'node:assert/strict';
import { comparedBy } from '../../src/engine/pages/pool/check.js';
import { freePort } from '../../src/cluster/ports.js';
import { succeeded } from '../helpers/fixture.js';
import type { Cluster } from './cluster.js';
import { sessionAt } from './session.js';

/** A page enters the pool at the second request to one node, and a cluster has up to four nodes. */
const READERS_MAX = 6;
/** The pool has no pages of catalogs. This table fits into the smallest pool, with a row in each page. */
const PAGES = 128;
const CREATE = `create table pooled with (fillfactor = 10, autovacuum_enabled = off)
  as select repeat('x', 1000) from generate_series(1, ${PAGES})`;
/** Scattered reads, because read-ahead would fetch the table before the compute has the pool's names. */
const READS = Array.from(
  { length: PAGES },
  (_, i) => `select count(*) from pooled where ctid = '(${(i * 53) % PAGES},1)'`,
);
const FROM_STORAGE = {
  AURORA_WARM_START: 'off',
  AURORA_COMPUTE_SETTINGS: JSON.stringify({ switches: { borrowing: false } }),
};

/**
 * The steps themselves may never hit the pool, because computes start warm and borrow from each other. This must be an
 * episode's last step, because the model lacks its table.
 */
export async function readThroughPool(cluster: Cluster, poolCheck: string): Promise<void> {
  const { hits } = comparedBy(poolCheck);
  // Without the checkpoint, a replica would replay the table instead of reading it.
  await cluster.session([CREATE, 'checkpoint']);
  for (let reader = 1; comparedBy(poolCheck).hits === hits; reader++) {
    assert.ok(reader <= READERS_MAX, 'replicas that read the same pages have no hit in the pool');
    const [name, port] = [`pool${reader}`, await freePort()];
    succeeded(await cluster.attempt(['replica', 'add', name, `--port=${port}`], { env: FROM_STORAGE }));
    assert.deepEqual(await sessionAt(port)(READS), Array<string>(PAGES).fill('1'));
    await cluster.run('replica', 'remove', name);
  }
}
