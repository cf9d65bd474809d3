/** Experiment: when storage turns WAL into pages, and what long chains and old versions cost a reader. */
import path from 'node:path';
import { setImmediate } from 'node:timers/promises';
import type { Lsn } from '../../src/engine/lsn.js';
import type { PageStore } from '../../src/engine/pages/store.js';
import type { CoalescePolicy, PageKey } from '../../src/engine/pages/types.js';
import { GarbageCollector } from '../../src/engine/pages/upkeep/garbage-collector.js';
import type { Bench, Experiment, Point } from '../../src/experiment/index.js';
import { measurePolicy, newest, READS } from '../replay/measure-policy.js';
import { makePages, readPages, type MadePages } from '../replay/page-maker.js';
import { recordedLog } from '../replay/recorded-log.js';

const POLICIES: Readonly<Record<string, CoalescePolicy>> = {
  'at once': { kind: 'eager' },
  'in the background': { kind: 'background', pageDeltas: 32, slruDeltas: 128 },
  'when read': { kind: 'lazy' },
};
const LENGTHS = [1, 4, 16, 64, 256];
const SLICE_MS = 5;

const ALL_KEPT = 'all versions kept';
const NEWEST_KEPT = 'only the newest kept';

interface Chains {
  readonly all: PageStore;
  readonly one: PageStore;
  /** For each length: pages, and the LSN at which that many changes followed their last image. */
  readonly reads: ReadonlyMap<number, readonly { readonly key: PageKey; readonly at: Lsn }[]>;
  close(): Promise<void>;
}

/**
 * The same pages twice: with every version since the base, and after garbage collection that kept no history.
 */
async function chains(bench: Bench): Promise<Chains> {
  const log = await recordedLog(bench);
  const make = async (): Promise<MadePages> =>
    makePages(log, path.join(await bench.folder(), 'pages'), { coalesce: { kind: 'lazy' } });
  const [kept, removed] = [await make(), await make()];
  const vacuum = new GarbageCollector(removed.store);
  vacuum.begin(removed.store.appliedLsn);
  for (let isOver = false; !isOver; await setImmediate()) {
    const begun = performance.now();
    isOver = vacuum.slice(() => performance.now() - begun > SLICE_MS);
  }
  const reads = new Map<number, { key: PageKey; at: Lsn }[]>(LENGTHS.map((length) => [length, []]));
  for (const { key, at } of newest(kept.store, [...new Set(kept.changes)])) {
    const chain = kept.store.versions(key, at);
    for (const [length, found] of reads) {
      const version = chain[chain.length - 1 - length];
      if (version && found.length < READS) found.push({ key, at: version.lsn });
    }
    await setImmediate();
  }
  let closing: Promise<void> | null = null;
  const close = async (): Promise<void> => {
    for (const { store } of [kept, removed]) await store.close();
  };
  return { all: kept.store, one: removed.store, reads, close: () => (closing ??= close()) };
}

function chainPoint(series: string, length: number): Point {
  return {
    series,
    x: length,
    async prepare(bench) {
      const { all, one, reads, close } = await bench.shared('chains', () => chains(bench));
      const found = reads.get(length)!;
      const store = series === ALL_KEPT ? all : one;
      // Without old versions, only the current version of the same pages can be read.
      const wanted = series === ALL_KEPT ? found : found.map(({ key }) => ({ key, at: store.appliedLsn }));
      return {
        measure: async () => ({ 'read of a page, us': (await readPages(store, wanted)).p50 }),
        close,
      };
    },
  };
}

const policyPoint = (x: string): Point => ({
  series: 'policy',
  x,
  prepare: async (bench) => {
    await recordedLog(bench);
    return { measure: () => measurePolicy(bench, { coalesce: POLICIES[x]! }) };
  },
});

export const replay: Experiment = {
  name: 'replay',
  question: 'When should storage turn WAL into pages, and what do old versions cost?',
  paper:
    'X. Pang and J. Wang, Understanding the Performance Implications of the Design Principles in Storage-Disaggregated Databases (SIGMOD 2024), compare ways to replay WAL in storage, and pages with one version and with many. Systems differ: Aurora makes pages in the background and when they are read, Neon when they are read and while it compacts.',
  method: `The WAL of single-row updates, a third of which hit 1500 rows, is recorded from PostgreSQL 18. The page store of a storage node turns it into pages in this process, without a network: at once, in the background (an image after 32 changes), or only when a page is read. Then ${READS} pages are read, each as often as it was changed, bypassing the page cache; RocksDB's blocks are in memory. To measure chain lengths, no image is made before the read, and a page is read as of the LSN at which that many changes followed its last image.`,
  expect:
    'A store that makes an image after each batch writes 8 KiB for a change of some dozen bytes: replay becomes slow, and the store large. A store that never does pays at each read, for the whole chain. In the background most of the work is saved, because a hot page gets one image for many changes, and no read meets a long chain. The cost of a read is that of finding the page, plus a part in proportion to the chain. Old versions take disk space, but a read of the newest version depends only on the length of its chain.',
  points: () => [
    ...Object.keys(POLICIES).map(policyPoint),
    ...LENGTHS.flatMap((length) => [ALL_KEPT, NEWEST_KEPT].map((series) => chainPoint(series, length))),
  ],
  charts: [
    {
      title: 'How long does it take to turn 1 MB of WAL into pages?',
      value: 'time for 1 MB of log, ms',
      kind: 'bars',
      series: ['policy'],
      x: { title: 'When pages are made', unit: '' },
      y: { title: 'Processor time for 1 MB of WAL', unit: 'ms' },
    },
    {
      title: 'How long does it take to read a page that was changed?',
      value: {
        'half of the reads': 'read of a changed page, us',
        '1 in 10 takes longer': 'slow read (1 in 10), us',
      },
      kind: 'bars',
      series: ['policy'],
      x: { title: 'When pages are made', unit: '' },
      y: { title: 'Time of a read', unit: 'us', scale: 'log' },
    },
    {
      title: 'How much disk space do versions take?',
      value: 'kept for 1 MB of log, MB',
      kind: 'bars',
      series: ['policy'],
      x: { title: 'When pages are made', unit: '' },
      y: { title: 'On disk for 1 MB of WAL, the database included', unit: 'MB' },
    },
    {
      title: 'How long does a read take, by the changes since the last image?',
      value: 'read of a page, us',
      kind: 'lines',
      series: [ALL_KEPT, NEWEST_KEPT],
      x: { title: 'Changes since the last image', unit: '', scale: 'log' },
      y: { title: 'Time of a read, median', unit: 'us', scale: 'log' },
    },
  ],
};
