/** The everyday jobs. docs/research/METHODS.md describes them. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { freePort } from '../../src/cluster/ports.js';
import type { Figures } from '../../src/experiment/index.js';
import type { LabBench } from '../../lab/servers/bench.js';
import { BuildCluster } from '../../lab/servers/build-cluster.js';
import { firstQuery, sql } from '../../lab/servers/sessions.js';
import { timed } from '../benchmark.js';
import type { EverydaySize } from '../headline/results.js';
import { count } from '../headline/text.js';
import { postgresContender } from '../page-steps.js';
import type { Step } from '../runner.js';
import type { Site } from './site.js';

const LOOKUPS = 5000;
const COMMITS = 1000;
/** Between the first commits and the later ones. */
const WARM_UP_COMMITS = 3000;
const TRUNCATED = 100;
/** Short jobs run this often in each round, and their mean counts. */
const REPEATS = 5;
const SCAN = 'select sum(abalance) from pgbench_accounts';

type Job = Step<Site>;

const tablesScript = (tables: number): string =>
  Array.from(
    { length: tables },
    (_, i) =>
      `create table t${i} (id serial primary key, name text unique, at timestamptz);\n` +
      `insert into t${i} (name) values ('${i}');\n`,
  ).join('');

const copyOfAccounts = (table: string, rows: number): string =>
  `create table ${table} as select * from pgbench_accounts where aid <= ${rows}`;

async function meanMs(work: () => Promise<unknown>): Promise<number> {
  let ms = 0;
  for (let i = 0; i < REPEATS; i++) ms += await timed(work);
  return ms / REPEATS;
}

/** Stops all processes of the server, which also empties a cluster's page pool. Returns the time of the start. */
async function stopAndStart({ server }: Site): Promise<number> {
  if (!(server instanceof BuildCluster)) {
    await server.primary.stop();
    return timed(() => server.restart());
  }
  await server.stopAll();
  const ms = await timed(() => server.startAll());
  await server.findProcesses();
  return ms;
}

async function newReplicaScanMs({ server }: Site): Promise<number> {
  if (server instanceof BuildCluster) {
    await server.ensureReplica();
    const ms = await timed(() => firstQuery(server.replicaAddress, SCAN));
    await server.removeReplica();
    return ms;
  }
  const { name, host, port } = await server.startBaseBackup('select');
  const ms = await timed(() => firstQuery({ host, port, user: server.user }, SCAN));
  await server.removeReader(name);
  return ms;
}

function readingJobs(): Record<string, Job> {
  return {
    replica: {
      prepare: ({ server }) => sql(server, SCAN),
      measure: async (site) => ({ "a new replica's first scan": await newReplicaScanMs(site) }),
    },
    lookups: {
      async measure(site) {
        const { server } = site;
        if (server instanceof BuildCluster) {
          await stopAndStart(site);
          await server.stopPrimary();
          await server.startPrimaryCold({}, { prewarms: true });
        } else await postgresContender(server).prepare('erase');
        const ms = await timed(() => site.run('pgbench', '-nS', `-t${LOOKUPS}`, '--random-seed=1'));
        await sql(server, SCAN); // for the jobs that follow
        return { [`${count(LOOKUPS)} random lookups after a cold start`]: ms };
      },
    },
  };
}

function writingJobs({ rows, tables }: EverydaySize): Record<string, Job> {
  return {
    commits: {
      async prepare(site) {
        await site.write('commit.sql', 'insert into commits values (1)');
        await sql(site.server, 'create table commits (n int)');
      },
      async measure(site) {
        const eachMs = async (commits: number): Promise<number> =>
          (await timed(() => site.run('pgbench', '-n', `-t${commits}`, '-fcommit.sql'))) / commits;
        await stopAndStart(site);
        const first = await eachMs(COMMITS);
        await eachMs(WARM_UP_COMMITS);
        return {
          [`one client's commit, of the first ${count(COMMITS)} after a start`]: first,
          "one client's commit": await eachMs(COMMITS),
        };
      },
    },
    tables: {
      prepare: (site) => site.write('tables.sql', tablesScript(tables)),
      async measure(site) {
        const truncate = `truncate ${Array.from({ length: TRUNCATED }, (_, i) => `t${i}`).join()} restart identity`;
        await sql(site.server, 'create database many');
        await site.rest();
        const created = await timed(() => site.psql('-qf', 'tables.sql', 'many'));
        await site.rest();
        const session = await site.server.client('many');
        const truncated = await meanMs(() => session.query(truncate));
        await session.end();
        await sql(site.server, 'drop database many');
        return {
          [`creating ${count(tables)} tables`]: created,
          [`truncating ${TRUNCATED} tables`]: truncated,
        };
      },
    },
    update: {
      async measure(site) {
        await sql(site.server, copyOfAccounts('updated', rows));
        await site.rest();
        const ms = await timed(() => sql(site.server, 'update updated set abalance = 1'));
        await sql(site.server, 'drop table updated');
        return { 'updating a whole table': ms };
      },
    },
    pg_restore: {
      async prepare(site) {
        await site.psql(
          '-c',
          copyOfAccounts('dumped', rows),
          '-c',
          'alter table dumped add primary key (aid)',
        );
        await site.run('pg_dump', '-Fc', '-Z1', '-tdumped', '-fdump');
        await sql(site.server, 'drop table dumped');
      },
      async measure(site) {
        const ms = await timed(() => site.run('pg_restore', '-j2', '-dpostgres', 'dump'));
        await sql(site.server, 'drop table dumped');
        return { '`pg_restore`': ms };
      },
    },
  };
}

function psqlJobs({ rows }: EverydaySize): Record<string, Job> {
  const query = `select * from pgbench_accounts limit ${rows}`;
  const job = (title: string, ...args: string[]): Job => ({
    skipsRests: true,
    prepare: (site) => site.ownPsql(...args),
    measure: async (site) => ({ [title]: await timed(() => site.ownPsql(...args)) }),
  });
  return {
    csv: job('`psql`: CSV output', '--csv', '-c', query),
    copy: job(
      '`psql`: `\\copy` out and in',
      `-c\\copy (${query}) to rows`,
      '-ccreate temp table copied (like pgbench_accounts)',
      '-c\\copy copied from rows',
    ),
  };
}

function inspectJob({ rows }: EverydaySize): Job {
  const ranges = new Map<Site, string[]>();
  return {
    skipsRests: true,
    async prepare(site) {
      const lsn = async (which: string): Promise<string> =>
        (await sql<{ at: string }>(site.server, `select pg_current_wal_${which}_lsn() as at`))[0]!.at;
      const from = await lsn('insert');
      await sql(site.server, `create table logged as select generate_series(1, ${2 * rows})`);
      ranges.set(site, ['-s', from, '-e', await lsn('flush')]);
    },
    async measure(site) {
      const { server } = site;
      const dump = (...flags: string[]): Promise<void> =>
        server instanceof BuildCluster
          ? site.aurora('inspect', 'wal', ...flags)
          : site.run('pg_waldump', '-p', path.join(server.primary.dir, 'pg_wal'), ...flags);
      const range = ranges.get(site)!;
      return {
        '`inspect wal`, or `pg_waldump`': await timed(() => dump(...range)),
        'the same with `--stats`': await timed(() => dump('--stats=record', ...range)),
      };
    },
  };
}

function backupJob(bench: LabBench): Job {
  return {
    async measure(site) {
      const directory = await bench.folder();
      const ms = await timed(async () => {
        if (!site.cluster) return site.run('pg_basebackup', '-cfast', '-Ft', '-Zzstd:1', '-D', directory);
        await site.aurora('backup', 'configure', '--to', pathToFileURL(directory).href);
        await site.aurora('backup', 'start', '--wait');
      });
      if (site.cluster) await site.aurora('backup', 'configure', '--off');
      await fs.rm(directory, { recursive: true });
      return { 'a base backup, or `pg_basebackup` with zstd': ms };
    },
  };
}

/** A job that plain PostgreSQL does not have. */
const onCluster =
  (measure: (site: Site, cluster: BuildCluster) => Promise<Figures>): Job['measure'] =>
  async (site) =>
    site.cluster ? measure(site, site.cluster) : {};

/** Their time is mostly that of starting processes. */
export const COMMAND_JOBS: Readonly<Record<string, Job>> = {
  start: { measure: async (site) => ({ '`start`': await stopAndStart(site) }) },
  restart: {
    async measure(site) {
      const { server } = site;
      const ms = await timed(() =>
        server instanceof BuildCluster ? site.aurora('restart') : server.restart(),
      );
      await site.cluster?.findProcesses();
      return { '`restart`': ms };
    },
  },
  branch: {
    measure: onCluster(async (site, cluster) => {
      const port = await freePort();
      const created = await timed(() => site.aurora('branch', 'create', 'copied', `--port=${port}`));
      await site.rest();
      const reset = await timed(() => site.aurora('branch', 'reset', 'copied'));
      await cluster.aurora('branch', 'delete', 'copied');
      return { '`branch create`': created, '`branch reset`': reset };
    }),
  },
  query: {
    skipsRests: true,
    prepare: (site) => site.ownPsql('-cselect 1'),
    measure: async (site) => ({ '`psql -c`': await meanMs(() => site.ownPsql('-cselect 1')) }),
  },
  status: {
    skipsRests: true,
    measure: onCluster(async (site) => ({ '`status`': await meanMs(() => site.aurora('status')) })),
  },
};

/** All jobs by name, in the order in which they run. Their figures are milliseconds. pgbench's tables must be there. */
export const everydayJobs = (bench: LabBench, size: EverydaySize): Record<string, Job> => ({
  ...COMMAND_JOBS,
  ...psqlJobs(size),
  backup: backupJob(bench),
  ...readingJobs(),
  inspect: inspectJob(size),
  ...writingJobs(size),
});
