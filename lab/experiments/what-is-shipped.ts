/** Experiment: pages and WAL to a remote disk, or WAL alone to storage that turns it into pages. */
import type { Bench, Experiment, Figures, Plan, Point, Server } from '../../src/experiment/index.js';
import { assertCount } from './counts.js';

const CLIENTS = 8;
const LOCAL = 'PostgreSQL, local disk';
const REMOTE = 'PostgreSQL, remote disk';
const ONE_COPY = 'OpenAurora, one copy';
const THREE_COPIES = 'OpenAurora, three copies';

/** WAL files are recycled, as on a server that has run for a while: a new one is filled with zeros first. */
const OLD_LOG = { wal_keep_size: '0', min_wal_size: '2GB' };

const SERVERS: Readonly<Record<string, (bench: Bench) => Promise<Server>>> = {
  [LOCAL]: (bench) => bench.postgres({ settings: OLD_LOG }),
  [REMOTE]: (bench) => bench.postgres({ settings: OLD_LOG, remoteDisk: {} }),
  [ONE_COPY]: (bench) => bench.cluster({ storageNodes: 1 }),
  [THREE_COPIES]: (bench) => bench.cluster({ storageNodes: 3 }),
};

/** How often the WAL leaves the host. A remote disk gets at least that much, in whole pages. */
const COPIES = { [LOCAL]: 0, [REMOTE]: 1, [ONE_COPY]: 1, [THREE_COPIES]: 3 } as Record<string, number>;

/** The bytes that have left a server's host so far. */
async function sent(server: Server): Promise<{ wal: number; log: number; pages: number }> {
  const { walBytes, sentBytes, disk } = await server.counters();
  return { wal: walBytes, log: sentBytes, pages: disk?.pageBytes ?? 0 };
}

function point(series: string, seconds: number, { quick }: Plan): Point {
  return {
    series,
    x: seconds,
    async prepare(bench) {
      const server = await bench.shared(series, async () => {
        const made = await SERVERS[series]!(bench);
        await bench.fill(made, quick ? 5 : 40);
        return made;
      });
      return {
        async measure(): Promise<Figures> {
          await server.settle(); // ends with a checkpoint
          const before = await sent(server);
          const { tps, transactions } = await bench.load(server, { clients: CLIENTS, seconds });
          const client = await server.client();
          await client.query('checkpoint');
          await client.end();
          const after = await sent(server);
          const copies = (after.log - before.log) / (after.wal - before.wal);
          const [wanted, isDisk] = [COPIES[series]!, series === REMOTE];
          assertCount('bytes sent for a byte of WAL', copies, 0.9 * wanted, isDisk ? Infinity : 1.1 * wanted);
          assertCount(
            'bytes of pages sent',
            after.pages - before.pages,
            isDisk ? 1 : 0,
            isDisk ? Infinity : 0,
          );
          const each = (kind: 'log' | 'pages'): number => (after[kind] - before[kind]) / transactions / 1000;
          return {
            'transactions/s': tps,
            'sent for a transaction, kB': each('log') + each('pages'),
            'log of it, kB': each('log'),
            'pages of it, kB': each('pages'),
          };
        },
      };
    },
  };
}

const experiment: Experiment = {
  name: 'what-is-shipped',
  question: 'What is gained by sending only WAL to storage, and no pages?',
  paper:
    'X. Pang and J. Wang, Understanding the Performance Implications of the Design Principles in Storage-Disaggregated Databases (SIGMOD 2024), compare a PostgreSQL whose files are on a remote disk with one that sends only its WAL. The principle is from A. Verbitski et al., Amazon Aurora: Design Considerations for High Throughput Cloud-Native Relational Databases (SIGMOD 2017).',
  method: `pgbench's TPC-B with ${CLIENTS} clients, from one checkpoint to the end of the next, so that all that was changed has been sent. The remote disk is a process that writes and syncs files: a library in an unmodified PostgreSQL sends it, at each sync, the 4 KiB pages that were changed since the last one, as a kernel does with a network disk. Bytes are those that leave the database's host, with the headers of their messages. Three copies are OpenAurora's default. PostgreSQL recycles its WAL files, as a server does that has run for a while.`,
  expect:
    'A remote disk gets each change twice: in the WAL, with full-page images after each checkpoint, and in the pages themselves. The more transactions there are between checkpoints, the more of them change the same pages and share both costs. WAL is also sent in whole pages of 4 KiB, which matters when commits are small and few. Storage that builds the pages itself needs only the WAL, but each further copy costs the host as much as the first; a network disk makes its copies on its own side, so the host sends once.',
  points: (plan) =>
    [plan.seconds, 4 * plan.seconds].flatMap((seconds) =>
      Object.keys(SERVERS).map((series) => point(series, seconds, plan)),
    ),
  charts: [
    {
      title: 'How much leaves the host of the database for one transaction?',
      value: 'sent for a transaction, kB',
      kind: 'bars',
      series: [REMOTE, ONE_COPY, THREE_COPIES],
      x: { title: 'Time between checkpoints', unit: 's' },
      y: { title: 'Sent for a transaction', unit: 'kB' },
    },
    {
      title: 'How much of that is WAL, and how much is pages?',
      value: { WAL: 'log of it, kB', pages: 'pages of it, kB' },
      kind: 'stacked',
      series: [REMOTE, ONE_COPY, THREE_COPIES],
      x: { title: 'Server, and seconds between checkpoints', unit: '' },
      y: { title: 'Sent for a transaction', unit: 'kB' },
    },
    {
      title: 'How many transactions are done?',
      value: 'transactions/s',
      kind: 'bars',
      x: { title: 'Time between checkpoints', unit: 's' },
      y: { title: `Transactions a second, ${CLIENTS} clients`, unit: '' },
    },
  ],
};
export default experiment;
