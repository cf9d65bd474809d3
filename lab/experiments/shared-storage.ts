/** Experiment: the cost of the n-th reader when it shares the primary's storage, and when it has a copy. */
import type {
  Bench,
  Experiment,
  Figures,
  Plan,
  Point,
  Reader,
  Replica,
  Server,
} from '../../src/experiment/index.js';
import { assertCount, assertNoShortcut, countsOf } from './counts.js';

/** Transactions a second of the load that readers follow: less than either system can do with all readers. */
const RATE = 50;
const CLIENTS = 4;
const MB = 1e6;
/** Size of pgbench's tables with their indexes, for each scale. */
const MB_PER_SCALE = 15;

/** The scale of the database that gets several readers. */
const scaleOf = ({ quick }: Plan): number => (quick ? 5 : 20);

/** A primary, and as many readers as are wanted just now. */
class Readers {
  private readonly readers: Reader[] = [];
  readonly primary: Server;

  constructor(primary: Server) {
    this.primary = primary;
  }

  static async of(bench: Bench, primary: Server, scale: number): Promise<Readers> {
    await bench.fill(primary, scale);
    await primary.settle();
    return new Readers(primary);
  }

  /** Makes the n-th reader again. */
  async make(n: number): Promise<Reader> {
    while (this.readers.length >= n) await this.readers.pop()!.remove();
    while (this.readers.length < n)
      this.readers.push(await this.primary.addReader('select sum(bbalance) from pgbench_branches'));
    return this.readers.at(-1)!;
  }
}

/** A replica must have read from the storage nodes alone, and a standby must have copied the tables. */
async function checkReader(reader: Reader | Replica, scale: number): Promise<void> {
  if (!('metrics' in reader))
    return assertCount('bytes that the standby has copied', reader.createdBytes, scale * MB_PER_SCALE * MB);
  await assertNoShortcut(reader);
  assertCount('pages fetched', (await countsOf(reader)).compute('pages_served_total'), 1);
}

type Start = (bench: Bench) => Promise<Server>;

/** Points of one database share its primary, and make their readers again. */
const readersOf = (series: string, start: Start, scale: number, bench: Bench): Promise<Readers> =>
  bench.shared(`${series} ${scale}`, async () => Readers.of(bench, await start(bench), scale));

function nth(series: string, start: Start, n: number): Point {
  return {
    series,
    x: n,
    async prepare(bench) {
      const readers = await readersOf(series, start, scaleOf(bench.plan), bench);
      return {
        async measure(): Promise<Figures> {
          const reader = await readers.make(n);
          const lag = await reader.lag(() => bench.load(readers.primary, { clients: CLIENTS, rate: RATE }), {
            pauseMs: 0,
          });
          await checkReader(reader, scaleOf(bench.plan));
          return { 'first answer, s': reader.createdMs / 1000, 'lag, ms': lag.p50 };
        },
      };
    },
  };
}

function sized(series: string, start: Start, scale: number): Point {
  return {
    series,
    x: scale * MB_PER_SCALE,
    async prepare(bench) {
      const readers = await readersOf(series, start, scale, bench);
      return {
        async measure(): Promise<Figures> {
          const reader = await readers.make(1);
          await checkReader(reader, scale);
          const { createdMs, createdBytes } = reader;
          return { 'first answer at this size, s': createdMs / 1000, 'on its disk, MB': createdBytes / MB };
        },
      };
    },
  };
}

/** As on a host of its own, a replica can neither borrow the primary's files nor read the nodes' pool. */
const ours: Start = (bench) =>
  bench.cluster({ compute: { switches: { borrowing: false, pagePool: false } } });
const standbys: Start = (bench) => bench.postgres();
const SERIES = [
  ['OpenAurora', ours],
  ['PostgreSQL standbys', standbys],
] as const;

const experiment: Experiment = {
  name: 'shared-storage',
  question: 'What does one more reader cost when the storage is shared?',
  paper:
    'X. Pang and J. Wang, Understanding the Performance Implications of the Design Principles in Storage-Disaggregated Databases (SIGMOD 2024), and A. Verbitski et al. (SIGMOD 2017), whose readers copy nothing and follow the WAL of the primary.',
  method: `A primary with pgbench's tables (OpenAurora's has the default three storage nodes), and readers that are added one by one: replicas that read pages from the storage nodes, without the pool and without borrowing the primary's files, or streaming standbys of PostgreSQL, each of which begins with a copy of all files. The experiment measures the time until the newest reader has answered its first query, what is on its disk by then, and the time from a commit on the primary until the reader shows it, while ${CLIENTS} clients write ${RATE} transactions a second.`,
  expect:
    'A standby takes time and disk for all of the data, so both grow with the database; a replica takes what its queries touch, whatever the size. Both follow within milliseconds as long as the machine keeps up: a standby gets the WAL straight from the primary, a replica once it is committed and through a storage node.',
  points(plan: Plan) {
    const counts = plan.quick ? [1, 2] : [1, 2, 3, 4];
    const scales = plan.quick ? [5, 20] : [20, 60, 180];
    return SERIES.flatMap(([series, start]) => [
      ...counts.map((n) => nth(series, start, n)),
      ...scales.map((scale) => sized(series, start, scale)),
    ]);
  },
  charts: [
    {
      title: 'How long does a new reader take to its first answer, by the size of the data?',
      value: 'first answer at this size, s',
      kind: 'bars',
      x: { title: 'Approximate size of the tables', unit: 'MB' },
      y: { title: 'Time to the first answer', unit: 's' },
    },
    {
      title: 'How much does it have on its disk by then?',
      value: 'on its disk, MB',
      kind: 'bars',
      x: { title: 'Approximate size of the tables', unit: 'MB' },
      y: { title: 'On the disk of the new reader', unit: 'MB' },
    },
    {
      title: 'And the n-th one?',
      value: 'first answer, s',
      kind: 'bars',
      x: { title: 'Readers, the new one included', unit: '' },
      y: { title: 'Time to the first answer', unit: 's' },
    },
    {
      title: 'How long after a commit does it show the change?',
      value: 'lag, ms',
      kind: 'bars',
      x: { title: 'Readers', unit: '' },
      y: { title: 'Lag of the newest reader, median', unit: 'ms' },
    },
  ],
};
export default experiment;
