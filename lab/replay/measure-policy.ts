/** The cost of turning WAL into pages under a policy, and of reading them. */
import type { Lsn } from '../../src/engine/lsn.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import type { PageKey } from '../../src/engine/pages/types.js';
import type { Bench, Figures } from '../../src/experiment/index.js';
import { makePages, readPages, type Policy } from './page-maker.js';
import { recordedLog } from './recorded-log.js';

/** Reads of one measurement. */
export const READS = 1000;

/** Measures the time and disk space that a policy takes for making pages, and the time of reads afterwards. */
export async function measurePolicy(bench: Bench, policy: Policy): Promise<Figures> {
  const log = await recordedLog(bench);
  const { store, changes, logBytes, tookMs, diskBytes } = await makePages(log, await bench.folder(), policy);
  try {
    const every = Math.ceil(changes.length / READS);
    const { p50, p90 } = await readPages(
      store,
      newest(
        store,
        changes.filter((_, i) => i % every === 0),
      ),
    );
    return {
      'time for 1 MB of log, ms': (tookMs / logBytes) * 1e6,
      'kept for 1 MB of log, MB': diskBytes / logBytes,
      'read of a changed page, us': p50,
      'slow read (1 in 10), us': p90,
    };
  } finally {
    await store.close();
  }
}

/** Lists reads of the pages' newest versions, in a fixed order that is unrelated to their block numbers. */
export function newest(store: PageStore, keys: readonly PageKey[]): { key: PageKey; at: Lsn }[] {
  const at = store.appliedLsn;
  return keys
    .filter((key) => key.blkno < (store.relationSize(key, key.fork, at) ?? 0))
    .map((key) => ({ key, at, order: Math.imul(key.blkno + 1, 0x9e3779b1) >>> 0 }))
    .sort((a, b) => a.order - b.order);
}
