/**
 * What one storage node costs once its store has aged, beside a PostgreSQL standby. Each round loads ROWS (200000) rows
 * of 0.9 kB with a random unique key, and updates a twentieth as many scattered ones. The history is short and garbage
 * collection is not paced, so each round pays for its own garbage. Cold reads follow. ROUNDS (6), PEERS
 * ("uncollected,standby": this build without garbage collection, and PostgreSQL).
 */
import type { DaemonSettings, Figures } from '../src/experiment/index.js';
import type { LabBench } from '../lab/servers/bench.js';
import { BuildCluster } from '../lab/servers/build-cluster.js';
import type { PlainPostgres } from '../lab/servers/plain-postgres.js';
import { DEFAULT_SETTINGS, diskBytes } from '../lab/servers/postgres-instance.js';
import { postgresMs, procField } from '../lab/servers/processor-time.js';
import { sql } from '../lab/servers/sessions.js';
import { namesSetting, numberSetting, timed } from './benchmark.js';
import type { Build } from './builds.js';
import type { Comparison } from './comparison.js';
import { runSteps, type Step, type System } from './runner.js';

// This is about the nodes' work, which the page pool would spare them when pages are read again.
process.env['AURORA_POOL_SIZE'] ??= '0';

const rows = numberSetting('ROWS', 200_000);
const rounds = numberSetting('ROUNDS', 6);
const peers = namesSetting('PEERS', ['uncollected', 'standby']);
const LOADS = 10;
const LOOKUPS = 2000;
/** The history has a little over half the WAL of a round. */
const RETENTION = { bytes: Math.round(rows * 671), leaseMs: 15_000 };
const COLLECTING = { retention: RETENTION, vacuum: { dutyPercent: 100, intervalMs: 1000 } };
/** Longer than a node pauses between two passes. */
const IDLE_MS = 2500;
const MIB = 1024 * 1024;

const SCHEMA = `create table item (id serial primary key, key uuid unique default gen_random_uuid(), n int default 0, body text);
  create unlogged table body as select (select string_agg(md5(g || '-' || i), ' and so on ') from generate_series(1, 20) i)
    from generate_series(1, ${rows / LOADS}) g`;

interface Contender extends System {
  readonly server: BuildCluster | PlainPostgres;
  /** At the end of its last round. Work that continues during the others' turns counts for its next round. */
  used?: Awaited<ReturnType<typeof usage>>;
}

/** The processor time and the written bytes of the node or the standby so far, and the end of the WAL. */
async function usage({ server }: Contender): Promise<{ ms: number; written: number; wal: number }> {
  const [row] = await sql<{ wal: number }>(server, `select (pg_current_wal_lsn() - '0/0')::float8 as wal`);
  if (server instanceof BuildCluster)
    return { ...row!, ms: server.nodesMs(), written: procField(server.nodePids[0]!, 'io', 'wchar') };
  return { ...row!, ms: postgresMs([...server.standbys][0]!.pid).others, written: NaN };
}

/** The sizes of the first node. */
export async function sizesOf({ root, nodePids }: BuildCluster, when: string): Promise<Figures> {
  return {
    [`${when}: store, MiB`]: (await diskBytes(`${root}/storage/1/pages`)) / MIB,
    [`${when}: memory, MiB`]: procField(nodePids[0]!, 'status', 'VmRSS') / 1024,
  };
}

const write = (round: number): Step<Contender> => ({
  async measure(one) {
    const { server } = one;
    const before = one.used ?? (await usage(one));
    for (let i = 0; i < LOADS; i++) await sql(server, 'insert into item (body) select * from body');
    const scattered = `select random(1, ${round * rows}) from generate_series(1, ${rows / 20})`;
    await sql(server, `update item set n = n + 1 where id in (${scattered})`);
    await one.rest();
    const after = (one.used = await usage(one));
    const time = { [`round ${round}: processor time, s`]: (after.ms - before.ms) / 1000 };
    if (!(server instanceof BuildCluster)) return time;
    return {
      ...time,
      [`round ${round}: bytes written per byte of WAL`]:
        (after.written - before.written) / (after.wal - before.wal),
      ...(await sizesOf(server, `round ${round}`)),
    };
  },
});

const coldRead = (title: string, text: string): Step<Contender> => ({
  async measure({ server }): Promise<Figures> {
    if (!(server instanceof BuildCluster)) return {};
    await server.stopPrimary();
    await server.startPrimaryCold();
    const before = server.nodesMs();
    const ms = await timed(() => sql(server, text));
    return {
      [`${title}, s`]: ms / 1000,
      [`${title}: processor time, s`]: (server.nodesMs() - before) / 1000,
    };
  },
});

const STEPS = [
  ...Array.from({ length: rounds }, (_, i) => write(i + 1)),
  // These take only seconds, so one sample says little. Each reads other pages.
  ...[1, 2, 3].map((sample) =>
    coldRead(
      `${LOOKUPS} cold lookups, sample ${sample}`,
      `select sum((select n from item where key >= k order by key limit 1))
         from (select gen_random_uuid() k from generate_series(1, ${LOOKUPS})) s`,
    ),
  ),
  coldRead('a cold scan', 'select sum(n) from item'),
];

export async function agedStore(bench: LabBench, builds: readonly Build[]): Promise<Comparison> {
  const node = async (build: string, storage: DaemonSettings): Promise<Contender> => {
    const server = await bench.clusterOf(build, {}, { initdb: ['--storage-nodes=1'], storage });
    return { server, rest: () => server.rest(IDLE_MS) };
  };
  const all: Record<string, Contender> = {};
  for (const { name, directory } of builds) all[name] = await node(directory, COLLECTING);
  if (peers.includes('uncollected'))
    all['without garbage collection'] = await node(builds[0]!.directory, { vacuum: { enabled: false } });
  if (peers.includes('standby')) {
    const server = await bench.postgres({ standbys: 1, settings: DEFAULT_SETTINGS });
    all['PostgreSQL standby'] = { server, rest: () => server.rest() };
  }
  for (const { server } of Object.values(all)) await sql(server, SCHEMA);
  return runSteps(all, STEPS, 1);
}
