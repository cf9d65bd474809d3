/**
 * npm run bench -- pool: reads through the page pool, on a table that sysbench's oltp_read_write has changed all over
 * and is still writing to. PostgreSQL is restarted, and reads from the kernel's cache. EARLIER (none; another OpenAurora
 * to compare with: a directory with a build, or a commit), ROWS (600000), RATE (20; the writer's transactions a
 * second), SECONDS_EACH (5), SCALE (10; of pgbench), ROUNDS (3; the median counts), STEPS
 * ("branch,tenth,ten,miss,write"). Prints Markdown.
 */
import path from 'node:path';
import { freePort } from '../src/cluster/ports.js';
import type { ClusterReport } from '../src/cluster/status/status.js';
import type { Figures } from '../src/experiment/index.js';
import { BuildCluster } from '../lab/servers/build-cluster.js';
import type { PgbenchTarget } from '../lab/workloads/pgbench.js';
import type { PlainPostgres } from '../lab/servers/plain-postgres.js';
import { DEFAULT_SETTINGS, diskBytes } from '../lab/servers/postgres-instance.js';
import { databaseBytes, Sessions, sql } from '../lab/servers/sessions.js';
import { sysbench } from '../lab/workloads/sysbench.js';
import {
  describeMachine,
  judge,
  namesSetting,
  numberSetting,
  onBench,
  print,
  timed,
  type Goal,
} from './benchmark.js';
import { buildsToCompare } from './builds.js';
import { runSteps, type Step, type System } from './runner.js';
import { median } from '../lab/statistics.js';

const rows = numberSetting('ROWS', 600_000);
const rate = numberSetting('RATE', 20);
const seconds = numberSetting('SECONDS_EACH', 5);
const scale = numberSetting('SCALE', 10);
const rounds = numberSetting('ROUNDS', 3);
const chosen = namesSetting('STEPS', ['branch', 'tenth', 'ten', 'miss', 'write']);
const LOOKUPS = 5000;
const BRANCHES = 10;
const CLIENTS = 8;
/** Each transaction changes three rows, and a block has 38, so nearly every block changes. */
const AGEING = [
  '--threads=8',
  `--events=${Math.ceil(rows / 30)}`,
  '--point-selects=1',
  '--range-selects=off',
];
const SETTINGS = { autovacuum: 'off', shared_buffers: DEFAULT_SETTINGS.shared_buffers };
const POSTGRES = 'PostgreSQL';
const MIB = 1024 * 1024;

const SCAN = 'a second new branch: first scan, s';
const FIRST_LOOKUPS = `a second new branch: ${LOOKUPS} first lookups, s`;
const TENTH = 'lookups a second with a disk for a tenth of the data';
const ADDED = `disk and pool after a scan by ${BRANCHES} branches, in sizes of the table`;
const MISSED_SCAN = 'a scan that misses, s';
const MISSED_LOOKUPS = `${LOOKUPS / 5} lookups that miss, s`;
const START = 'a start of the cluster, s';
const LOAD = '`pgbench -i`, s';
const TPC_B = 'TPC-B, transactions a second';

interface Contender extends System {
  readonly server: BuildCluster | PlainPostgres;
  /** Whether it is this build. */
  readonly isOwn: boolean;
}

const machine = describeMachine();
const builds = buildsToCompare();

await onBench(async (bench) => {
  const oltp = (target: PgbenchTarget, ...args: string[]): ReturnType<typeof sysbench> =>
    sysbench(target, rows, args, bench.signal);
  let seed = 0;
  let branches = 0;
  const added: number[] = [];

  async function scan(target: PgbenchTarget): Promise<number> {
    const sessions = new Sessions();
    try {
      const session = await sessions.connect(target);
      return (await timed(() => session.query('select sum(length(c)) from sbtest1'))) / 1000;
    } finally {
      await sessions.end();
    }
  }

  const lookups = async (target: PgbenchTarget, count = LOOKUPS): Promise<number> =>
    (await oltp(target, `--events=${count}`, `--rand-seed=${++seed}`, 'oltp_point_select', 'run')).seconds;

  async function whileWriting<T>(server: PgbenchTarget, work: () => Promise<T>): Promise<T> {
    const done = new AbortController();
    const signal = AbortSignal.any([done.signal, bench.signal]);
    const writer = sysbench(server, rows, [`--rate=${rate}`, 'oltp_read_write', 'run'], signal);
    const ended = writer.then(
      () => new Error('the writer has ended'),
      (err: unknown) => (done.signal.aborted ? null : err),
    );
    const result = await work().finally(() => done.abort());
    const failure = await ended;
    if (failure) throw failure;
    return result;
  }

  async function newBranch(cluster: BuildCluster): Promise<PgbenchTarget & { name: string }> {
    const [name, port] = [`b${++branches}`, await freePort()];
    await cluster.aurora('branch', 'create', name, `--port=${port}`);
    const { socketDir } = JSON.parse(
      await cluster.aurora('status', '--json', `--branch=${name}`),
    ) as ClusterReport;
    return { name, host: socketDir, port, user: cluster.user };
  }

  /** Runs `read` on a new branch, or on PostgreSQL after a restart, while main is written to. */
  async function fresh(
    { server }: Contender,
    read: (target: PgbenchTarget) => Promise<number>,
  ): Promise<number> {
    if (!(server instanceof BuildCluster)) {
      await server.restart({});
      return whileWriting(server, () => read(server));
    }
    return whileWriting(server, async () => {
      const branch = await newBranch(server);
      const result = await read(branch);
      await server.aurora('branch', 'delete', branch.name);
      return result;
    });
  }

  /** Empties the pool and the primary's disk. Returns the milliseconds of a warm start of the whole cluster. */
  async function restart(cluster: BuildCluster): Promise<number> {
    await cluster.stopAll();
    const ms = await timed(() => cluster.startAll());
    await cluster.findProcesses();
    await cluster.stopPrimary();
    await cluster.startPrimaryCold();
    await cluster.rest();
    return ms;
  }

  const poolBytes = async (cluster: BuildCluster): Promise<number> =>
    (JSON.parse(await cluster.aurora('status', '--json')) as ClusterReport).storage[0]!.pool?.usedBytes ?? 0;

  const steps: Record<(typeof chosen)[number], Step<Contender>> = {
    branch: {
      prepare: (one) => fresh(one, async (first) => (await scan(first)) + (await lookups(first))),
      measure: async (one) => ({
        [SCAN]: await fresh(one, scan),
        [FIRST_LOOKUPS]: await fresh(one, lookups),
      }),
    },
    ten: {
      rounds: 1,
      async measure({ server, isOwn }): Promise<Figures> {
        if (!(server instanceof BuildCluster)) return {};
        await restart(server);
        const [table] = await sql<{ size: number }>(
          server,
          `select pg_relation_size('sbtest1')::float8 as size`,
        );
        const used = (): Promise<number> => diskBytes(path.join(server.root, 'branches'));
        const names: string[] = [];
        let bytes = 0;
        await whileWriting(server, async () => {
          while (names.length < BRANCHES) {
            const branch = await newBranch(server);
            names.push(branch.name);
            bytes -= await used();
            await scan(branch);
            bytes += await used();
          }
        });
        // The restart has emptied it.
        bytes += await poolBytes(server);
        for (const name of names) await server.aurora('branch', 'delete', name);
        if (isOwn) added.push(bytes / table!.size);
        return { [ADDED]: bytes / table!.size };
      },
    },
    miss: {
      async measure({ server }): Promise<Figures> {
        if (!(server instanceof BuildCluster)) return {};
        const startMs = await restart(server);
        const missed = await lookups(server, LOOKUPS / 5);
        await restart(server);
        return { [START]: startMs / 1000, [MISSED_LOOKUPS]: missed, [MISSED_SCAN]: await scan(server) };
      },
    },
    write: {
      async measure({ server }): Promise<Figures> {
        if (!(server instanceof BuildCluster)) return {};
        const loadMs = await timed(() => bench.fill(server, scale));
        await server.rest();
        return {
          [LOAD]: loadMs / 1000,
          [TPC_B]: (await bench.load(server, { clients: CLIENTS, seconds })).tps,
        };
      },
    },
    // It is the last, because it changes the servers' settings.
    tenth: {
      async prepare({ server }) {
        const tenth = Math.ceil((await databaseBytes(server)) / 10 / MIB);
        if (server instanceof BuildCluster) {
          await sql(server, `alter system set shared_buffers = '${2 * tenth}MB'`);
          await server.stopPrimary();
          await server.startPrimaryCold({ cacheBytes: tenth * MIB });
        } else await server.restart({ shared_buffers: `${2 * tenth}MB` });
        await scan(server);
        await lookups(server);
      },
      measure: ({ server }) =>
        whileWriting(server, async () => {
          const run = await oltp(
            server,
            `--threads=${CLIENTS}`,
            `--time=${seconds}`,
            'oltp_point_select',
            'run',
          );
          return { [TENTH]: run.events / run.seconds };
        }),
    },
  };

  const all: Record<string, Contender> = {};
  for (const [i, { name, directory }] of builds.entries()) {
    const server = await bench.clusterOf(directory, SETTINGS);
    all[name] = { server, isOwn: i === 0, rest: () => server.rest() };
  }
  if (chosen.includes('branch') || chosen.includes('tenth')) {
    const server = await bench.postgres({ settings: SETTINGS });
    all[POSTGRES] = { server, isOwn: false, rest: () => server.rest() };
  }
  await Promise.all(
    Object.values(all).map(async ({ server }) => {
      await oltp(server, 'oltp_read_write', 'prepare');
      await sql(server, 'vacuum analyze');
      await oltp(server, ...AGEING, 'oltp_read_write', 'run');
      // This prunes the pages, as the reads that AGEING leaves out would have.
      await scan(server);
    }),
  );
  const taken = Object.entries(steps).flatMap(([name, step]) =>
    chosen.some((one) => one === name) ? [step] : [],
  );
  const found = await runSteps(all, taken, rounds);

  const goal = (title: string, other: string, bound: 'at most' | 'at least', limit: number): Goal[] => {
    const ratio = found.ratio(title, other);
    const isMet = bound === 'at most' ? ratio <= limit : ratio >= limit;
    return Number.isNaN(ratio) ? [] : [[`${title}: ${bound} ${limit} times that of ${other}`, isMet]];
  };
  print(
    `Machine: ${machine} ${rows} rows, ${rate} transactions a second on main, rounds: ${rounds}.`,
    found.table('The pool'),
    judge([
      ...goal(SCAN, POSTGRES, 'at most', 2),
      ...goal(FIRST_LOOKUPS, POSTGRES, 'at most', 2.5),
      ...goal(TENTH, POSTGRES, 'at least', 0.5),
      ...(added.length > 0 ? [[`${ADDED}: at most 2`, median(added) <= 2] as const] : []),
      ...[MISSED_SCAN, MISSED_LOOKUPS, START, LOAD].flatMap((title) =>
        goal(title, 'earlier', 'at most', 1.05),
      ),
      ...goal(TPC_B, 'earlier', 'at least', 0.95),
    ]),
  );
});
