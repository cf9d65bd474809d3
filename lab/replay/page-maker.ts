/**
 * Turns recorded WAL into pages as a storage node does, but in this process, without a cluster or network.
 */
import { execFile } from 'node:child_process';
import { setImmediate } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { Lsn } from '../../src/engine/lsn.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { PageStore } from '../../src/engine/pages/store.js';
import type { PageKey, PageStoreOptions } from '../../src/engine/pages/types.js';
import { WalReader } from '../../src/engine/wal/reader.js';
import { openWalDirectory } from '../../src/engine/wal/segments.js';
import { importCluster, openSourceCluster } from '../../src/storage/import/import.js';
import { quantile } from '../statistics.js';
import type { RecordedLog } from './recorded-log.js';

const run = promisify(execFile);

/** Images written at a time when there is no WAL left: some milliseconds. */
const IMAGES = 16;
export type Policy = Pick<PageStoreOptions, 'coalesce' | 'replay'>;

export interface MadePages {
  readonly store: PageStore;
  /** The page of each change in the WAL, in order, so a hot page appears often. */
  readonly changes: readonly PageKey[];
  readonly logBytes: number;
  /** Time of ingest, including the images that it deferred until it was idle. */
  readonly tookMs: number;
  readonly diskBytes: number;
}

/**
 * Makes the pages in `directory`. The store is opened again, without a cache of pages, and is the caller's to
 * close.
 */
export async function makePages(log: RecordedLog, directory: string, policy: Policy): Promise<MadePages> {
  const making = await PageStore.open(directory, policy);
  const pages = new Map<string, PageKey>();
  const changes: PageKey[] = [];
  let tookMs = 0;
  let begin: Lsn;
  try {
    const source = await openSourceCluster(log.base);
    await importCluster(source, { pages: making.beginImport(source.lsn), appendLog: () => undefined });
    begin = source.lsn;
    const ingester = new Ingester(making, { secret: null });
    const timed = (work: () => void): void => {
      const begun = performance.now();
      work();
      tookMs += performance.now() - begun;
    };
    const wal = await openWalDirectory(log.wal);
    try {
      for await (const records of new WalReader(wal, { start: making.appliedLsn }).batches()) {
        timed(() => ingester.ingestBatch(records));
        for (const { blocks } of records)
          for (const { spcOid, dbOid, relNumber, fork, blkno } of blocks) {
            const name = `${dbOid}/${relNumber}/${fork}/${blkno}`;
            const page = pages.get(name) ?? { spcOid, dbOid, relNumber, fork, blkno };
            pages.set(name, page);
            changes.push(page);
          }
        await setImmediate(); // lets the event loop handle a ^C
      }
    } finally {
      await wal.close();
    }
    for (let left = 1; left > 0; await setImmediate()) timed(() => (left = ingester.coalesce(IMAGES)));
    making.sync();
  } finally {
    await making.close();
  }
  const { stdout } = await run('du', ['-sb', directory]);
  const store = await PageStore.open(directory, { ...policy, pageCachePages: 0 });
  const logBytes = store.appliedLsn - begin;
  return { store, changes, logBytes, tookMs, diskBytes: Number(stdout.split('\t')[0]) };
}

/**
 * Times reads of these pages, in microseconds: the median and the 90th percentile.
 * Each is made twice, and the second counts: RocksDB has its blocks then, and the code is compiled.
 */
export async function readPages(
  store: PageStore,
  reads: readonly { readonly key: PageKey; readonly at: Lsn }[],
): Promise<{ readonly p50: number; readonly p90: number }> {
  const took: number[] = [];
  for (const [i, { key, at }] of [...reads, ...reads].entries()) {
    const begun = performance.now();
    store.getPage(key, at);
    if (i >= reads.length) took.push((performance.now() - begun) * 1000);
    if (i % 32 === 0) await setImmediate();
  }
  return { p50: quantile(took, 0.5), p90: quantile(took, 0.9) };
}
