/** The backup metrics of a storage node: numbers to alert on, and no sample for a value that it does not know. */
import assert from 'node:assert/strict';
import { Registry } from 'prom-client';
import { addMetrics } from '../../src/net/metrics.js';
import { lsn } from '../../src/engine/lsn.js';
import type { BackupStatus } from '../../src/net/node-status.js';
import { BACKUP_METRICS } from '../../src/storage/node/status/metrics.js';
import { lintMetrics, metric } from '../helpers/prometheus.js';

const WRITING: BackupStatus = {
  version: 1,
  url: 's3://bucket/x',
  active: true,
  archivedLsn: lsn(5000),
  behindMs: 2500,
  gap: { begin: lsn(1000), end: lsn(3000) },
  base: { id: 'b', lsn: lsn(4000), request: 0, startedAt: '2026-01-01T00:00:00.000Z' },
  making: null,
  problem: null,
};

async function read(status: BackupStatus | null, failures = 0): Promise<(name: string) => number> {
  const registry = new Registry();
  addMetrics(registry, BACKUP_METRICS, () => ({ backup: { status, failures }, commitLsn: () => lsn(7000) }));
  const text = await registry.metrics();
  assert.deepEqual(lintMetrics(text), []);
  return (name) => metric(text, `aurora_backup_${name}`);
}

describe('in the backup metrics,', () => {
  it('the node that writes knows the archive, its gap and the last base backup', async () => {
    const of = await read(WRITING, 3);
    const names = [
      'configured',
      'active',
      'archived_lsn_bytes',
      'unarchived_bytes',
      'behind_seconds',
      'gap_bytes',
      'gap_end_lsn_bytes',
      'base_lsn_bytes',
      'failures_total',
    ];
    assert.deepEqual(names.map(of), [1, 1, 5000, 2000, 2.5, 2000, 3000, 4000, 3]);
    assert.equal(of('base_timestamp_seconds'), Date.UTC(2026, 0, 1) / 1000);
  });

  it('the others know the archive, and claim no base backup from 1970', async () => {
    const of = await read({ ...WRITING, active: false, gap: null, base: null });
    assert.deepEqual(['active', 'archived_lsn_bytes', 'behind_seconds'].map(of), [0, 5000, 2.5]);
    for (const name of ['base_timestamp_seconds', 'gap_bytes']) assert.ok(Number.isNaN(of(name)), name);
  });

  it('without backups nothing is behind', async () => {
    for (const status of [null, { ...WRITING, url: null }]) {
      const of = await read(status);
      assert.equal(of('configured'), 0);
      assert.ok(Number.isNaN(of('behind_seconds')));
    }
  });
});
