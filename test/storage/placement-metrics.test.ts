/** The metrics of a storage node about groups of pages. */
import assert from 'node:assert/strict';
import { Registry } from 'prom-client';
import { addMetrics } from '../../src/net/metrics.js';
import type { HolderStatus } from '../../src/engine/placement/coverage.js';
import { maskOf } from '../../src/engine/placement/group-mask.js';
import { firstPlacement, namedGroups, type Placement } from '../../src/engine/placement/placement.js';
import { PLACEMENT_METRICS } from '../../src/storage/node/status/metrics.js';
import { lintMetrics, metric } from '../helpers/prometheus.js';

const IDS = ['1', '2', '3', '4'];
const striping = { stripeBlocks: 16, groups: 8 };
const PLACEMENT = firstPlacement(
  IDS.map((id) => ({ id, zone: '' })),
  3,
  striping,
);

function statusOf(id: string): HolderStatus {
  const holdings = { striping, held: maskOf(namedGroups(PLACEMENT, id)), filling: '', dropping: '' };
  return { state: 'running', appliedLsn: 100, ingestError: null, holdings };
}

/** The metrics of node 1. */
async function read(placement: Placement | null, silent: readonly string[] = []): Promise<number[]> {
  const registry = new Registry();
  addMetrics(registry, PLACEMENT_METRICS, () => ({
    placement: () => placement,
    status: () => ({ ...statusOf('1'), id: '1', moves: undefined }),
    peers: () => IDS.slice(1).map((id) => ({ id, status: silent.includes(id) ? null : statusOf(id) })),
  }));
  const text = await registry.metrics();
  assert.deepEqual(lintMetrics(text), []);
  const names = [
    'groups_held',
    'groups_lacking_copies',
    'groups_unavailable',
    'placement_version',
    'balancer_paused',
  ];
  return names.map((name) => metric(text, `aurora_storage_${name}`));
}

describe('the metrics about groups of pages', () => {
  it('count the groups that a node holds, and those that its silent peers leave short', async () => {
    assert.deepEqual(await read(PLACEMENT), [6, 0, 0, 1, 0]);
    assert.deepEqual(await read({ ...PLACEMENT, version: 7, isPaused: true }, ['4']), [6, 6, 0, 7, 1]);
    assert.deepEqual(await read(PLACEMENT, ['2', '3', '4']), [6, 8, 2, 1, 0]);
  });

  it('have no samples without a placement', async () => {
    assert.ok((await read(null)).every(Number.isNaN));
  });
});
