/** The cost of turning WAL into pages under a policy, and of reading them. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import type { PageStore } from '../../src/engine/pages/store.js';
import type { PageKey } from '../../src/engine/pages/types.js';
import type { Bench, Figures } from '../../src/experiment/index.js';
import { quantile } from '../statistics.js';
import { changesOf, PageMaker, type Policy, type Read } from './page-maker.js';
import { recordedLog } from './recorded-log.js';

const run = promisify(execFile);

/** Reads of one measurement. */
export const READS = 1000;

/** The page of each change in the recorded WAL, so a hot page appears often. */
export const recordedChanges = (bench: Bench): Promise<PageKey[]> =>
  bench.shared('recorded changes', async () => changesOf(await recordedLog(bench)));

/**
 * Measures the time and disk space that a policy takes for making pages, and the time of reads. Policies differ in
 * whether they pay before the first read of a page or after it, so both that read and later ones are timed, and the
 * images that reads cause count as work.
 */
export async function measurePolicy(bench: Bench, policy: Policy): Promise<Figures> {
  const changes = await recordedChanges(bench);
  const every = Math.ceil(changes.length / READS);
  const sample = changes.filter((_, i) => i % every === 0);
  const directory = await bench.folder();
  const maker = await PageMaker.make(await recordedLog(bench), directory, policy);
  let first: number[];
  let later: number[];
  try {
    first = await maker.read(newest(maker.store, [...new Set(sample)]));
    later = await maker.read(newest(maker.store, sample));
  } finally {
    await maker.store.close();
  }
  const { stdout } = await run('du', ['-sb', directory]);
  const { elapsedMs, processorMs, logBytes } = maker;
  return {
    'processor time for 1 MB of log, ms': (processorMs / logBytes) * 1e6,
    'time for 1 MB of log, ms': (elapsedMs / logBytes) * 1e6,
    'kept for 1 MB of log, MB': Number(stdout.split('\t')[0]) / logBytes,
    'images made': maker.store.stats.imagesCoalesced,
    'records replayed for reads': maker.store.stats.deltasForReads,
    'first read of a page, us': quantile(first, 0.5),
    'read of a changed page, us': quantile(later, 0.5),
    'slow read (1 in 10), us': quantile(later, 0.9),
  };
}

/** Lists reads of the pages' newest versions, in a fixed order that is unrelated to their block numbers. */
export function newest(store: PageStore, keys: readonly PageKey[]): Read[] {
  const at = store.appliedLsn;
  return keys
    .filter((key) => key.blkno < (store.relationSize(key, key.fork, at) ?? 0))
    .map((key) => ({ key, at, order: Math.imul(key.blkno + 1, 0x9e3779b1) >>> 0 }))
    .sort((a, b) => a.order - b.order);
}
