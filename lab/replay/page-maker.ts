/**
 * Turns recorded WAL into pages as a storage node does, but in this process, without a cluster or network.
 */
import { setImmediate } from 'node:timers/promises';
import { DbError } from '../../src/base/errors.js';
import type { Lsn } from '../../src/engine/lsn.js';
import { Ingester } from '../../src/engine/pages/ingest.js';
import { PageStore } from '../../src/engine/pages/store.js';
import type { PageKey, PageStoreOptions } from '../../src/engine/pages/types.js';
import { WalReader } from '../../src/engine/wal/reader.js';
import { openWalDirectory } from '../../src/engine/wal/segments.js';
import type { WalRecord } from '../../src/engine/wal/types.js';
import { importCluster, openSourceCluster } from '../../src/storage/import/import.js';
import type { RecordedLog } from './recorded-log.js';

/** Images written at a time when there is no WAL left: some milliseconds. */
const IMAGES = 16;
export type Policy = Pick<PageStoreOptions, 'coalesce' | 'images' | 'replay'>;

export interface Read {
  readonly key: PageKey;
  readonly at: Lsn;
}

/** A page store with its ingest, which stays attached: as in a storage node, a read can make an image due. */
export class PageMaker {
  /** Elapsed time of ingest, and of all images. */
  elapsedMs = 0;
  /** Processor time of this process, RocksDB's threads included, for decoding, ingest and all images. */
  processorMs = 0;
  /** The size of the records. The distance of LSNs would count the unused rest of the last segment too. */
  logBytes = 0;
  readonly store: PageStore;
  private readonly ingester: Ingester;
  private readonly policyFailed: AbortSignal;

  private constructor(store: PageStore, ingester: Ingester, policyFailed: AbortSignal) {
    [this.store, this.ingester, this.policyFailed] = [store, ingester, policyFailed];
  }

  /** Makes the pages in `directory`. The store has no cache of pages, and is the caller's to close. */
  static async make(log: RecordedLog, directory: string, policy: Policy): Promise<PageMaker> {
    const unknown = Object.keys(policy).find((name) => !['images', 'coalesce', 'replay'].includes(name));
    if (unknown !== undefined)
      throw new DbError(
        'LAB_SETTINGS',
        `replay has no option "${unknown}"; it has images, coalesce and replay`,
      );
    // The default's figures must not appear under the name of a policy that has failed.
    const failure = new AbortController();
    const onPolicyError = (err: DbError): void => failure.abort(err);
    const store = await PageStore.open(directory, { ...policy, onPolicyError, pageCachePages: 0 });
    try {
      const source = await openSourceCluster(log.base);
      await importCluster(source, { pages: store.beginImport(source.lsn), appendLog: () => undefined });
      const maker = new PageMaker(store, new Ingester(store, { secret: null }), failure.signal);
      await maker.charged(async () => {
        for await (const records of batchesOf(log)) {
          maker.timed(() => maker.ingester.ingestBatch(records));
          for (const { raw } of records) maker.logBytes += raw.length;
        }
        await maker.idle();
      });
      store.sync();
      return maker;
    } catch (err) {
      await store.close();
      throw err;
    }
  }

  /** Times each read, in microseconds. The store is idle after each, and writes the images that are due by then. */
  async read(reads: readonly Read[]): Promise<number[]> {
    const took: number[] = [];
    for (const [i, { key, at }] of reads.entries()) {
      const begun = performance.now();
      this.store.getPage(key, at);
      took.push((performance.now() - begun) * 1000);
      this.policyFailed.throwIfAborted();
      if (this.ingester.coalesce(0) > 0) await this.charged(() => this.idle());
      if (i % 32 === 0) await setImmediate();
    }
    return took;
  }

  private async idle(): Promise<void> {
    while (this.timed(() => this.ingester.coalesce(IMAGES)) > 0) await setImmediate();
  }

  private timed<T>(work: () => T): T {
    const begun = performance.now();
    const result = work();
    this.policyFailed.throwIfAborted();
    this.elapsedMs += performance.now() - begun;
    return result;
  }

  private async charged(work: () => Promise<void>): Promise<void> {
    const before = process.cpuUsage();
    await work();
    const { user, system } = process.cpuUsage(before);
    this.processorMs += (user + system) / 1000;
  }
}

async function* batchesOf(log: RecordedLog): AsyncGenerator<readonly WalRecord[]> {
  const { lsn: start } = await openSourceCluster(log.base);
  const wal = await openWalDirectory(log.wal);
  try {
    for await (const records of new WalReader(wal, { start }).batches()) {
      yield records;
      await setImmediate(); // lets the event loop handle a ^C
    }
  } finally {
    await wal.close();
  }
}

/** The page of each change in the WAL, in order. A page is the same object wherever it appears. */
export async function changesOf(log: RecordedLog): Promise<PageKey[]> {
  const pages = new Map<string, PageKey>();
  const changes: PageKey[] = [];
  for await (const records of batchesOf(log))
    for (const { spcOid, dbOid, relNumber, fork, blkno } of records.flatMap(({ blocks }) => blocks)) {
      const name = `${dbOid}/${relNumber}/${fork}/${blkno}`;
      const page = pages.get(name) ?? { spcOid, dbOid, relNumber, fork, blkno };
      pages.set(name, page);
      changes.push(page);
    }
  return changes;
}
