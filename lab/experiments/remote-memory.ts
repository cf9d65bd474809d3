/** Experiment: up to which round trip the storage nodes' memory is quicker than the compute's own disk. */
import type { Bench, Chart, Experiment, Figures, Plan, Point } from '../../src/experiment/index.js';
import { canCompileFabric } from '../../src/net/fabric/build.js';
import { CACHE_PAGES, CachedPages, COPIES, DEPTH_MAX, NODES, TABLES, type Prober } from './cached-pages.js';

/** Disks, with the time of a read in microseconds. */
const DISKS: readonly (readonly [name: string, readUs: number])[] = [
  ['NVMe', 100],
  ['a network disk', 1000],
  ['a hard disk', 5000],
];
/** Round trips in microseconds: RDMA, a good rack, a data centre, zones that are near, and far. */
const ROUND_TRIPS = [5, 50, 200, 500, 2000];

interface WorkingSet {
  readonly series: string;
  /** The blocks of each table. */
  readonly depth: number;
  readonly prefersHolders: boolean;
  /** It is in a pool that PostgreSQL reads through libfabric, and not in the caches of the nodes' processes. */
  readonly isPooled?: boolean;
}

const ONE_SIDED: WorkingSet = {
  series: 'one-sided reads of a pool',
  depth: 1,
  prefersHolders: true,
  isPooled: true,
};
const WORKING_SETS: readonly WorkingSet[] = [
  { series: "fits one node's cache", depth: 1, prefersHolders: true },
  { series: 'fits all caches together', depth: 5, prefersHolders: true },
  { series: 'the same, no preferred holder', depth: 5, prefersHolders: false },
  { series: 'fits neither', depth: DEPTH_MAX, prefersHolders: true },
];

const timeWith = (disk: string): string => `read with ${disk}, us`;
const breakEvenWith = (disk: string): string => `break-even round trip with ${disk}, us`;
const BREAK_EVEN_DISK = 'break-even disk, us';
const forDisks = (name: (disk: string) => string, value: (readUs: number) => number): Figures =>
  Object.fromEntries(DISKS.map(([disk, readUs]) => [name(disk), value(readUs)]));

function point(
  { series, prefersHolders, isPooled = false }: Omit<WorkingSet, 'depth'>,
  roundTripUs: number,
  measure: (pages: CachedPages, prober: Prober) => Promise<Figures>,
): Point {
  return {
    series,
    x: roundTripUs,
    async prepare(bench: Bench) {
      const pages = await bench.shared(`cluster ${isPooled}`, () => CachedPages.make(bench, isPooled));
      const prober = await bench
        .shared(`compute ${roundTripUs} ${prefersHolders} ${isPooled}`, () =>
          pages.addProber(roundTripUs, prefersHolders),
        )
        .catch((err: unknown) => pages.close().then(() => Promise.reject(err)));
      return { measure: () => measure(pages, prober), close: () => pages.close() };
    },
  };
}

function ownDisk(roundTripUs: number): Point {
  return point(
    { series: "the compute's own disk", prefersHolders: true },
    roundTripUs,
    async (pages, prober) => {
      const us = await pages.readLocal(prober);
      return { ...forDisks(timeWith, (readUs) => us + readUs), 'software, us': us };
    },
  );
}

function remote(set: WorkingSet, roundTripUs: number): Point {
  return point(set, roundTripUs, async (pages, prober) => {
    const { us, roundTripUs: realTripUs, hits } = await pages.readRemote(prober, set.depth);
    const softwareUs = Math.max(0, us - realTripUs);
    const extraUs = softwareUs - (await pages.readLocal(prober));
    return {
      ...forDisks(timeWith, (readUs) => us + (1 - hits) * readUs),
      'software, us': softwareUs,
      'cache hits, %': 100 * hits,
      // Nothing measures the delay of a one-sided read.
      ...(!set.isPooled && { 'round trip as it was, us': realTripUs }),
      // Each hit saves a read from a disk; each read costs the round trip and more software.
      ...forDisks(breakEvenWith, (readUs) => Math.max(0, hits * readUs - extraUs)),
      [BREAK_EVEN_DISK]: (realTripUs + extraUs) / Math.max(hits, 1 / TABLES),
    };
  });
}

const byRoundTrip = (title: string, value: string, y: Chart['y']): Chart => ({
  title,
  value,
  kind: 'lines',
  x: { title: 'Added round trip to storage', unit: 'us', scale: 'log' },
  y,
});

const experiment: Experiment = {
  name: 'remote-memory',
  question: "Up to which round trip is the storage nodes' memory quicker than the compute's own disk?",
  paper:
    'W. Cao et al., PolarDB Serverless: A Cloud Native Database for Disaggregated Data Centers (SIGMOD 2021), keep pages in a pool of remote memory that computes reach by RDMA. A storage node serves its page pool in that way, through libfabric. Without it, the caches of the nodes are such a pool, if each page is cached on one node only.',
  method: `For one-sided reads, a storage node serves its pool with libfabric's tcp provider, as it would to another host; that series is left out on a machine without a C compiler and libfabric (libfabric-dev). In the other series the compute's daemon asks a node's process for each page: ${NODES} storage nodes keep ${COPIES} copies of each page, and cache ${CACHE_PAGES} pages each. Working sets of ${[...new Set(WORKING_SETS.map(({ depth }) => depth * TABLES))].join(', ')} pages are read at random until the caches are in a steady state. Then PostgreSQL on a replica times reads of ${TABLES} of these pages that it does not have, one at a time, and reads of the same pages from its own files; the nodes count their cache hits. Hedged requests, which are on by default, are off, so that each read goes to one node. The round trip is simulated by delaying each message, and the table shows how long it really was, except for one-sided reads. On one machine all files are in the same memory of the operating system, so no read reaches a disk. The disks are therefore calculated: ${DISKS.map(([disk, us]) => `${us} us for ${disk}`).join(', or ')} is added to each read from the compute's files, and to each read that misses a node's cache. Everything else is software, including the loopback interface and storing the page on the compute. The break-even round trip is the disk's time x the share of hits, less the extra software of a remote read; 0 means that the own disk always wins. The break-even disk is the read time from which the nodes win at a given round trip.`,
  expect:
    "Remote memory wins only where a disk takes longer than the round trip and the software of a remote read together. One-sided reads leave out both daemons, and need about half the software's time, even over TCP. Through the daemons it takes at least as long as a read from NVMe, so even RDMA's round trip does not beat such a disk. Against a network disk remote memory wins only within a data centre. Against a hard disk it wins even between distant zones. With a preferred holder for each group, a working set that fits only all caches together is as quick as a small one. Without, each page is cached on all its holders, and about half of the reads miss. A working set that fits nowhere is read from disks anyway, and then the nearest disk is the best.",
  points({ quick }: Plan) {
    const sets = canCompileFabric() ? [ONE_SIDED, ...WORKING_SETS] : WORKING_SETS;
    return ROUND_TRIPS.filter((_, i) => !quick || i % 2 === 0).flatMap((us) => [
      ownDisk(us),
      ...sets.map((set) => remote(set, us)),
    ]);
  },
  charts: [
    ...DISKS.map(([disk]) =>
      byRoundTrip(`How long does a read take, if each machine has ${disk}?`, timeWith(disk), {
        title: 'Time of a read, with the disk calculated',
        unit: 'us',
        scale: 'log',
      }),
    ),
    byRoundTrip("How many reads does a node's cache answer?", 'cache hits, %', { title: 'Hits', unit: '%' }),
    byRoundTrip("How slow must a disk be for the nodes' memory to beat it?", BREAK_EVEN_DISK, {
      title: 'Time of a read from the disk',
      unit: 'us',
      scale: 'log',
    }),
  ],
};
export default experiment;
