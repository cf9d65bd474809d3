/** Experiment: throughput by the size of the buffers, on a local disk, a remote disk, and with the log as the database. */
import type { Bench, Chart, Experiment, Figures, Plan, Point, Server } from '../../src/experiment/index.js';
import { until } from '../servers/waiting.js';
import { assertCount, assertNoShortcut, countsOf } from './counts.js';

const CLIENTS = 8;
const ROUND_TRIP_US = 200;
/** Size of pgbench's accounts and their index, for each scale. */
const KB_PER_SCALE = 15_400;
/** Size of PostgreSQL's catalogs, which every query reads. */
const CATALOGS_KB = 2000;
/** The compute's disk, which has the catalogs, and changed pages until storage has them. */
const DISK_MB = 4;
const PAGE_BYTES = 8192;
/** By how much misses and fetched pages may differ: a share, and the catalogs that new sessions read. */
const TOLERANCE = 0.03;
const CATALOG_PAGES = CATALOGS_KB / 8;
/** Autovacuum would report its misses late. */
const settings = { autovacuum: 'off' };

const scaleOf = ({ quick }: Plan): number => (quick ? 4 : 40);

/** A server, and the count of the pages that its storage has delivered. */
type System = (bench: Bench) => Promise<{ server: Server; fetched: () => Promise<number> }>;

const SYSTEMS: Readonly<Record<string, System>> = {
  async 'local disk'(bench) {
    const server = await bench.postgres({ settings });
    const bytes = `select sum(read_bytes)::float8 as n from pg_stat_io where object = 'relation'`;
    return { server, fetched: async () => (await numberOf(server, bytes)) / PAGE_BYTES };
  },
  async 'remote disk'(bench) {
    const server = await bench.postgres({ settings, remoteDisk: { roundTripUs: ROUND_TRIP_US } });
    return { server, fetched: async () => (await server.counters()).disk!.readBytes / PAGE_BYTES };
  },
  async 'log as the database'(bench) {
    const switches = { roundTripUs: ROUND_TRIP_US, keepFetched: false, readAhead: false };
    const compute = { switches, cacheBytes: DISK_MB * 2 ** 20 };
    const server = await bench.cluster({ storageNodes: 1, settings, compute });
    const fetched = async (): Promise<number> => {
      await assertNoShortcut(server);
      return (await countsOf(server)).nodes('pages_served_total');
    };
    return { server, fetched };
  },
};

async function numberOf(server: Server, query: string): Promise<number> {
  const client = await server.client();
  const { rows } = await client.query<{ n: number }>(query);
  await client.end();
  return rows[0]!.n;
}

/** A session reports its misses when it ends. */
async function missesOf(server: Server, signal: AbortSignal): Promise<number> {
  const sessions = `select count(*)::int as n from pg_stat_activity where application_name in ('pgbench', 'prewarm')`;
  const hasEnded = async (): Promise<boolean> => (await numberOf(server, sessions)) === 0;
  await until(hasEnded, { failure: 'sessions remain', timeoutMs: 60_000, signal });
  return numberOf(
    server,
    'select sum(heap_blks_read + coalesce(idx_blks_read, 0))::float8 as n from pg_statio_user_tables',
  );
}

/** Reads and writes have servers of their own, so that no read finds a page that a write has left on a compute's disk. */
function point(system: string, kind: 'read' | 'write', percent: number): Point {
  return {
    series: `${system}, ${kind}s`,
    x: percent,
    group: kind,
    async prepare(bench) {
      const { server, fetched } = await SYSTEMS[system]!(bench);
      const scale = scaleOf(bench.plan);
      await bench.fill(server, scale);
      await server.restart({ shared_buffers: `${CATALOGS_KB + (KB_PER_SCALE * scale * percent) / 100}kB` });
      // The buffers are full: a cold start is not measured here.
      const client = await server.client();
      await client.query(`set application_name = prewarm; create extension pg_prewarm;
        select pg_prewarm('pgbench_accounts'), pg_prewarm('pgbench_accounts_pkey')`);
      await client.end();
      await server.settle();
      return {
        async measure(): Promise<Figures> {
          const [missesBefore, fetchedBefore] = [await missesOf(server, bench.signal), await fetched()];
          const { tps, transactions } = await bench.load(server, { clients: CLIENTS, kind });
          const misses = (await missesOf(server, bench.signal)) - missesBefore;
          const pages = Math.round((await fetched()) - fetchedBefore);
          const slack = Math.ceil(TOLERANCE * misses);
          // The faster OpenAurora writes, the more misses find a changed page that is still on its disk.
          const local = kind === 'write' && 'metrics' in server ? Math.round(misses / 2) : 0;
          assertCount(
            `pages fetched for ${misses} misses`,
            pages,
            Math.max(0, misses - slack - local),
            misses + slack + CATALOG_PAGES,
          );
          return {
            [`${kind}s/s`]: tps,
            misses,
            'fetched pages': pages,
            'misses for a transaction': misses / transactions,
          };
        },
      };
    },
  };
}

const byBuffers = (title: string, value: string, y: Chart['y']): Chart => ({
  title,
  value,
  kind: 'lines',
  x: { title: 'shared_buffers, of the data', unit: '%', scale: 'log' },
  y,
});

const experiment: Experiment = {
  name: 'buffer-size',
  question: 'How much of the data must a compute have in memory when storage is remote?',
  paper:
    'X. Pang and J. Wang, Understanding the Performance Implications of the Design Principles in Storage-Disaggregated Databases (SIGMOD 2024). They found that buffers win back most of what reads lose when the disk is at the other end of a network, and less of what writes lose.',
  method: `pgbench with ${CLIENTS} clients, its one-row query or its TPC-B, on rows chosen at random. shared_buffers has a share of the data's size, and ${CATALOGS_KB} kB more for the catalogs. PostgreSQL runs on a local disk, on a remote disk, and as OpenAurora with one storage node, which gets only the log. Remote storage is ${ROUND_TRIP_US} us away. Nothing is read ahead, and no cache lies between it and shared_buffers, except that OpenAurora's compute holds changed pages in about ${DISK_MB} MB until storage has them. Each round compares PostgreSQL's misses with the pages that the remote disk or the storage node has sent, or that were read from the local files. They must agree within ${100 * TOLERANCE} %, except that the catalogs may be fetched besides; for OpenAurora's writes, the changed pages may answer up to half of the misses. All three kinds of storage answer from the kernel's memory. The remote disk gets changed pages only at a checkpoint, which favours it.`,
  expect:
    'With all data in the buffers, the three systems read equally fast. With less, each miss costs remote storage a round trip, so its reads depend on the buffers far more than those of a local disk. A storage node also builds the page, and two daemons pass it on, so its miss costs the most. Every commit waits for a round trip, so large buffers win back less of what writes lose.',
  points: ({ quick }: Plan) =>
    (['read', 'write'] as const).flatMap((kind) =>
      (quick ? [10, 50, 100] : [5, 10, 25, 50, 100]).flatMap((percent) =>
        Object.keys(SYSTEMS).map((system) => point(system, kind, percent)),
      ),
    ),
  charts: [
    byBuffers('How fast are reads, by the share of the data in memory?', 'reads/s', {
      title: `Reads a second, ${CLIENTS} clients`,
      unit: '',
      scale: 'log',
    }),
    byBuffers('How fast are writes?', 'writes/s', {
      title: `Transactions a second, ${CLIENTS} clients`,
      unit: '',
      scale: 'log',
    }),
    byBuffers('How often does a transaction miss?', 'misses for a transaction', {
      title: 'Misses',
      unit: '',
    }),
  ],
};
export default experiment;
