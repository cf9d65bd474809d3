/** Experiment: how much of the data must be in the compute's memory, when the rest comes from storage nodes. */
import type {
  Bench,
  Experiment,
  Figures,
  Plan,
  Point,
  Server,
  Settings,
} from '../../src/experiment/index.js';

const CLIENTS = 8;
/** Size of pgbench's accounts and their index, for each scale. */
const KB_PER_SCALE = 15_000;
/** Size of PostgreSQL's catalogs, which every query reads. */
const CATALOGS_KB = 2000;
/** Share of the data that fits on the disk of the compute with the small disk. */
const SMALL_DISK = 0.5;

const scaleOf = ({ quick }: Plan): number => (quick ? 5 : 40);
const dataKb = (plan: Plan): number => KB_PER_SCALE * scaleOf(plan);

type Start = (bench: Bench, settings: Settings) => Promise<Server>;

function buffers(series: string, percent: number, start: Start): Point {
  return {
    series,
    x: percent,
    async prepare(bench) {
      const kb = CATALOGS_KB + Math.round((dataKb(bench.plan) * percent) / 100);
      const server = await start(bench, { shared_buffers: `${kb}kB` });
      await bench.fill(server, scaleOf(bench.plan));
      await server.settle();
      // Each page was touched before, and memory is full: a cold start is not measured here.
      const client = await server.client();
      await client.query('create extension pg_prewarm');
      await client.query(`select pg_prewarm('pgbench_accounts'), pg_prewarm('pgbench_accounts_pkey')`);
      await client.end();
      await bench.load(server, { clients: CLIENTS, kind: 'read' });
      return {
        async measure(): Promise<Figures> {
          const reads = await bench.load(server, { clients: CLIENTS, kind: 'read' });
          const writes = await bench.load(server, { clients: CLIENTS });
          return { 'reads/s': reads.tps, 'writes/s': writes.tps };
        },
      };
    },
  };
}

/** One copy: this is about reads. */
const wholeDisk: Start = (bench, settings) => bench.cluster({ storageNodes: 1, settings });
const smallDisk: Start = (bench, settings) =>
  bench.cluster({
    storageNodes: 1,
    settings,
    storage: { pool: { bytes: 0 } },
    compute: { cacheBytes: Math.round(dataKb(bench.plan) * 1024 * SMALL_DISK) },
  });
const postgres: Start = (bench, settings) => bench.postgres({ settings });

export const bufferSize: Experiment = {
  name: 'buffer-size',
  question: 'How much of the data must a compute have in memory when storage is remote?',
  paper:
    'X. Pang and J. Wang, Understanding the Performance Implications of the Design Principles in Storage-Disaggregated Databases (SIGMOD 2024). They found that buffers win back most of what reads lose when the disk is at the other end of a network, and less of what writes lose.',
  method: `pgbench with ${CLIENTS} clients, its one-row query and its TPC-B, on rows chosen at random, so that the share of the data in memory equals the share of queries that find their page there. The size is that of shared_buffers, which has ${CATALOGS_KB} kB more for the catalogs. OpenAurora has one storage node where the default is three, so that it keeps one copy, as PostgreSQL does here. The compute with the small disk has no page pool, like one on another host than the node. A compute keeps on its own disk the pages that it has read: all of them, or as many as fit into ${SMALL_DISK * 100} % of the data's size. PostgreSQL reads from its own disk, which here is the system's memory.`,
  expect:
    'A page that is neither in memory nor on the disk of the compute costs a request to a storage node, and another page must be evicted for it, so reads depend on the amount of memory. If the disk holds all pages in use they hardly do, because a miss costs the same as in PostgreSQL. With everything in memory, all setups are alike. Writes wait for the WAL, so memory matters less to them.',
  points: ({ quick }: Plan) =>
    (quick ? [5, 25, 100] : [5, 10, 25, 50, 100]).flatMap((percent) => [
      buffers('OpenAurora, one copy', percent, wholeDisk),
      buffers('OpenAurora, one copy, small disk', percent, smallDisk),
      buffers('PostgreSQL', percent, postgres),
    ]),
  charts: [
    {
      title: 'How fast are reads, by the share of the data in memory?',
      value: 'reads/s',
      kind: 'lines',
      x: { title: 'shared_buffers, of the data', unit: '%', scale: 'log' },
      y: { title: `Reads a second, ${CLIENTS} clients`, unit: '', scale: 'log' },
    },
    {
      title: 'How fast are writes?',
      value: 'writes/s',
      kind: 'lines',
      x: { title: 'shared_buffers, of the data', unit: '%', scale: 'log' },
      y: { title: `Transactions a second, ${CLIENTS} clients`, unit: '', scale: 'log' },
    },
  ],
};
