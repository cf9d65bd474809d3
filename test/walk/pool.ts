/** Makes computes read from the page pool, so that each episode with a pool compares some of its pages with storage's. */
import assert from 'node:assert/strict';
import { comparedBy } from '../../src/engine/pages/pool/check.js';
import { freePort } from '../../src/cluster/ports.js';
import { succeeded } from '../helpers/fixture.js';
import type { Cluster } from './cluster.js';
import { sessionAt } from './session.js';

/** A page enters the pool at the second request for it, so the third compute finds it there. */
const READERS = 3;
/** The pool has no pages of catalogs. This table fits into the smallest pool, with a row in each page. */
const PAGES = 64;
const CREATE = `create table pooled with (fillfactor = 10, autovacuum_enabled = off)
  as select repeat('x', 1000) from generate_series(1, ${PAGES})`;
/** Single reads, because a compute asks for the pool's names only after its first misses. */
const READS = Array.from(
  { length: PAGES },
  (_, block) => `select count(*) from pooled where ctid = '(${block},1)'`,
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
  await cluster.session([CREATE]);
  for (let reader = 1; reader <= READERS; reader++) {
    const [name, port] = [`pool${reader}`, await freePort()];
    succeeded(await cluster.attempt(['replica', 'add', name, `--port=${port}`], { env: FROM_STORAGE }));
    assert.deepEqual(await sessionAt(port)(READS), Array<string>(PAGES).fill('1'));
    await cluster.run('replica', 'remove', name);
  }
  assert.ok(comparedBy(poolCheck).hits > hits, 'replicas that read the same pages have no hit in the pool');
}
