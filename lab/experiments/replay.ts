/** Experiment: when storage turns WAL into pages, and what long chains and old versions cost a reader. */
import { setImmediate } from 'node:timers/promises';
import type { CoalescePolicy } from '../../src/engine/pages/types.js';
import { GarbageCollector } from '../../src/engine/pages/upkeep/garbage-collector.js';
import type { Bench, Chart, Experiment, Figures, Point, Trial } from '../../src/experiment/index.js';
import { newest, READS, recordedChanges } from '../replay/measure-policy.js';
import { PageMaker, type Policy, type Read } from '../replay/page-maker.js';
import { recordedLog } from '../replay/recorded-log.js';
import { median } from '../statistics.js';
import { assertCount } from './counts.js';

const POLICIES: Readonly<Record<string, Policy>> = {
  'after a read (default)': {},
  'at once': { coalesce: { kind: 'eager' } },
  'in the background': { coalesce: { kind: 'background', pageDeltas: 32, slruDeltas: 128 } },
  never: { coalesce: { kind: 'lazy' } },
};
const LENGTHS = [1, 4, 16, 64, 256];
const SLICE_MS = 5;

const CHAINS = 'all versions kept';
const OLD_VERSIONS = 'old versions';

async function made(bench: Bench, coalesce: CoalescePolicy): Promise<PageMaker> {
  return PageMaker.make(await recordedLog(bench), await bench.folder(), { coalesce });
}

/** Times reads that `choose` lists. Each is made twice, and the second counts: RocksDB has its blocks by then. Each must replay `records`. */
function reading(
  maker: PageMaker,
  records: number,
  choose: (all: Read[]) => Promise<Read[]>,
  bench: Bench,
  close: () => Promise<void>,
): Trial {
  let reads: Read[] | undefined;
  return {
    async measure(): Promise<Figures> {
      reads ??= await choose(newest(maker.store, [...new Set(await recordedChanges(bench))]));
      await maker.read(reads);
      const before = maker.store.stats.deltasForReads;
      const us = median(await maker.read(reads));
      // A chain may begin with a record that initialises the page.
      const replayed = (maker.store.stats.deltasForReads - before) / reads.length;
      assertCount('records replayed for a read', replayed, records, records + 1);
      return { 'read of a page, us': us };
    },
    close,
  };
}

/** Reads pages that have no image but their first, as of the LSN at which `length` changes followed it. */
const chainPoint = (length: number): Point => ({
  series: CHAINS,
  x: length,
  async prepare(bench) {
    const maker = await bench.shared('chains', () => made(bench, { kind: 'lazy' }));
    const choose = async (all: Read[]): Promise<Read[]> => {
      const found: Read[] = [];
      for (const { key, at } of all) {
        const version = maker.store.versions(key, at).at(-1 - length);
        if (version && found.push({ key, at: version.lsn }) === READS) break;
        await setImmediate();
      }
      return found;
    };
    return reading(maker, length, choose, bench, () =>
      bench.shared('chains closed', () => maker.store.close()),
    );
  },
});

/** Reads the newest versions, all of which are images, so that the points differ only in the versions before them. */
const versionsPoint = (x: 'kept' | 'removed'): Point => ({
  series: OLD_VERSIONS,
  x,
  async prepare(bench) {
    const maker = await made(bench, { kind: 'eager' });
    const { store } = maker;
    const choose = async (all: Read[]): Promise<Read[]> => {
      if (x === 'removed') {
        const vacuum = new GarbageCollector(store);
        vacuum.begin(store.appliedLsn);
        for (let isOver = false; !isOver; await setImmediate()) {
          const begun = performance.now();
          isOver = vacuum.slice(() => performance.now() - begun > SLICE_MS);
        }
        assertCount('versions removed', vacuum.counters.versionsRemoved, 1);
      }
      return all.slice(0, READS);
    };
    return reading(maker, 0, choose, bench, () => store.close());
  },
});

const policyPoint = (x: string): Point => ({
  series: 'policy',
  x,
  prepare: async (bench) => {
    await recordedLog(bench);
    return {
      async measure(): Promise<Figures> {
        const figures = await bench.replay(POLICIES[x]!);
        const isLazy = POLICIES[x]!.coalesce?.kind === 'lazy';
        assertCount('images made', figures['images made']!, isLazy ? 0 : 1, isLazy ? 0 : Infinity);
        return figures;
      },
    };
  },
});

const byPolicy = (title: string, value: Chart['value'], y: Chart['y']): Chart => ({
  title,
  value,
  kind: 'bars',
  series: ['policy'],
  x: { title: 'When a page gets an image', unit: '' },
  y,
});

const experiment: Experiment = {
  name: 'replay',
  question: 'When should storage turn WAL into pages, and what do old versions cost?',
  paper:
    'X. Pang and J. Wang, Understanding the Performance Implications of the Design Principles in Storage-Disaggregated Databases (SIGMOD 2024), compare ways to replay WAL in storage, and pages with one version and with many. Systems differ: Aurora makes pages in the background and when they are read, Neon when they are read and while it compacts.',
  method: `The WAL of single-row updates, a third of which hit 1500 rows, is recorded from PostgreSQL 18. The page store of a storage node ingests it in this process, without a network or a pause. A page gets an image after a read that had to replay many changes (the default), at once, in the background (after 32 changes), or never. Then the pages of ${READS} of the changes are read, bypassing the page cache: first each page once, and then each as often as it was chosen. After each read the store writes the images that are due, and that work counts as processor time too. To measure chain lengths, no image is made, and a page is read as of the LSN at which that many changes followed its last image. To measure old versions, images are made at once, and the newest are read with and without garbage collection.`,
  expect:
    'A store that makes an image after each batch writes 8 KiB for a change of some dozen bytes: replay becomes slow, and the store large. A store that never does pays at each read, for the whole chain. In the background most of the work is saved, because a hot page gets one image for many changes, and no read meets a long chain. By default the first read of a page pays for its chain, and later ones do not; a page that nobody reads costs no image, which this experiment hardly shows, since it reads most pages. The cost of a read is that of finding the page, plus a part in proportion to the chain. Old versions take disk space, but a read of the newest version depends only on the length of its chain.',
  points: () => [
    ...Object.keys(POLICIES).map(policyPoint),
    ...LENGTHS.map(chainPoint),
    versionsPoint('kept'),
    versionsPoint('removed'),
  ],
  charts: [
    byPolicy('What does it cost to turn 1 MB of WAL into pages?', 'processor time for 1 MB of log, ms', {
      title: 'Processor time for 1 MB of WAL',
      unit: 'ms',
    }),
    byPolicy(
      'How long does it take to read a page that was changed?',
      {
        'first read, median': 'first read of a page, us',
        'later reads, median': 'read of a changed page, us',
        'later reads, 90th percentile': 'slow read (1 in 10), us',
      },
      { title: 'Time of a read', unit: 'us', scale: 'log' },
    ),
    byPolicy('How much disk space do versions take?', 'kept for 1 MB of log, MB', {
      title: 'On disk for 1 MB of WAL, the database included',
      unit: 'MB',
    }),
    {
      title: 'How long does a read take, by the changes since the last image?',
      value: 'read of a page, us',
      kind: 'lines',
      series: [CHAINS],
      x: { title: 'Changes since the last image', unit: '', scale: 'log' },
      y: { title: 'Time of a read, median', unit: 'us', scale: 'log' },
    },
    {
      title: 'Do old versions slow down a read of the newest?',
      value: 'read of a page, us',
      kind: 'bars',
      series: [OLD_VERSIONS],
      x: { title: 'Old versions', unit: '' },
      y: { title: 'Time of a read, median', unit: 'us' },
    },
  ],
};
export default experiment;
