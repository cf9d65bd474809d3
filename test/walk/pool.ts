/** Makes computes read from the page pool, so that each episode with a pool compares some of its pages with storage's. */
import assert from 'node:assert/strict';
import { comparedBy } from '../../src/engine/pages/pool/check.js';
import { freePort } from '../../src/cluster/ports.js';
import { succeeded } from '../helpers/fixture.js';
import type { Cluster } from './cluster.js';
import { sessionAt } from './session.js';

/** A page enters the pool at the second request for it, so the third compute finds it there. */
const READERS = 3;
const FROM_STORAGE = {
  AURORA_WARM_START: 'off',
  AURORA_COMPUTE_SETTINGS: JSON.stringify({ switches: { borrowing: false } }),
};

/** The steps themselves may never hit the pool, because computes start warm and borrow from each other. */
export async function readThroughPool(cluster: Cluster, poolCheck: string): Promise<void> {
  const { hits } = comparedBy(poolCheck);
  for (let reader = 1; reader <= READERS; reader++) {
    const [name, port] = [`pool${reader}`, await freePort()];
    succeeded(await cluster.attempt(['replica', 'add', name, `--port=${port}`], { env: FROM_STORAGE }));
    await sessionAt(port)(['select count(*) from pg_class']);
    await cluster.run('replica', 'remove', name);
  }
  assert.ok(comparedBy(poolCheck).hits > hits, 'replicas that read the same pages have no hit in the pool');
}
