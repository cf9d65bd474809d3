/**
 * npm run bench -- throughput: pgbench on OpenAurora beside plain PostgreSQL, with two synchronous standbys and alone. STEPS
 * ("tpcb,select,beside,bulk"), SCALE (40), SECONDS_EACH (8), CLIENTS ("1,8,32"), BULK_ROWS (1000000), STANDBYS
 * ("2,0": a PostgreSQL for each number), ROUNDS (3; the median counts). The exit status is 1 if a goal is missed.
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import type { Figures } from '../../src/experiment/index.js';
import { AuroraCluster } from '../servers/aurora-cluster.js';
import type { LabBench } from '../servers/bench.js';
import type { PlainPostgres } from '../servers/plain-postgres.js';
import { postgresMs, processorMs } from '../servers/processor-time.js';
import { sql } from '../servers/sessions.js';
import {
  describeMachine,
  judge,
  namesSetting,
  numberSetting,
  numbersSetting,
  onBench,
  print,
  timed,
  type Goal,
} from './benchmark.js';
import { besideBulkLoad } from './bulk-load.js';
import { runSteps, type Step } from './runner.js';

type Server = AuroraCluster | PlainPostgres;

const chosen = namesSetting('STEPS', ['tpcb', 'select', 'beside', 'bulk']);
const scale = numberSetting('SCALE', 40);
const seconds = numberSetting('SECONDS_EACH', 8);
const clients = numbersSetting('CLIENTS', '1,8,32');
const bulkRows = numberSetting('BULK_ROWS', 1_000_000);
const standbys = numbersSetting('STANDBYS', '2,0');
const rounds = numberSetting('ROUNDS', 3);

const nameOf = (count: number): string =>
  count === 0 ? 'PostgreSQL alone' : `PostgreSQL, ${count} standbys`;
const tpcbTitle = (count: number): string => `TPC-B, ${count} clients, tps`;
const SELECT_TITLE = 'select-only, 8 clients, tps';

/** What a server has used so far. Its copies are storage nodes or standbys. */
async function usage(server: Server): Promise<Figures> {
  const isOurs = server instanceof AuroraCluster;
  const { walBytes, sentBytes, processorMs: all } = await server.counters();
  const copies = isOurs
    ? server.nodes().map(({ pid }) => processorMs(pid))
    : [...server.standbys].map(({ pid }) => postgresMs(pid).others);
  return {
    'processor ms': all,
    'of which the copies': copies.reduce((sum, ms) => sum + ms, 0),
    'WAL senders': postgresMs(isOurs ? server.postgresPid() : server.primary.pid).senders,
    "the compute's daemon": isOurs ? processorMs(server.computePid()) : 0,
    'bytes of WAL': walBytes,
    'bytes sent': sentBytes,
  };
}

/** The growth of each figure since `before`, for each of `count` units of work. */
async function usedSince(server: Server, before: Figures, title: string, count = 1): Promise<Figures> {
  const used = Object.entries(await usage(server)).filter(([part, now]) => now > before[part]!);
  return Object.fromEntries(used.map(([part, now]) => [`${title}: ${part}`, (now - before[part]!) / count]));
}

/** Autovacuum is off: it would run at an arbitrary time, and be charged to another statement. */
const BULK_TABLES = `drop table if exists bare, keyed, made;
  create table bare (id int, amount int, name text, at timestamptz) with (autovacuum_enabled = off);
  create table keyed (like bare, primary key (id)) with (autovacuum_enabled = off)`;

/** Measures bulk statements until they return, and their cost until their pages are on disk. */
function bulkStatements(bench: LabBench): Step<Server> {
  const file = path.join(bench.root, 'rows.copy');
  const line = (_: unknown, id: number): string =>
    `${id}\t${id % 1000}\t${`customer ${id}`.padEnd(32, '.')}\t2026-01-01 12:00:00+00\n`;
  // Each works on what those before it have left.
  const statements = {
    COPY: `copy bare from '${file}'`,
    'COPY with a primary key': `copy keyed from '${file}'`,
    'UPDATE with a primary key': 'update keyed set amount = amount + 1',
    'CREATE TABLE AS, CREATE INDEX': `create table made as select g as id, md5(g::text) as name from generate_series(1, ${bulkRows}) g;
      create index on made (name)`,
  };
  return {
    async prepare() {
      await fs.writeFile(file, Array.from({ length: bulkRows }, line).join(''));
      await fs.chmod(file, 0o644); // PostgreSQL may run under another account
    },
    async measure(server) {
      await sql(server, BULK_TABLES);
      await server.settle();
      const figures: Record<string, number> = {};
      for (const [title, text] of Object.entries(statements)) {
        const before = await usage(server);
        figures[`${title}, ms`] = await timed(() => sql(server, text));
        await server.settle();
        Object.assign(figures, await usedSince(server, before, title));
      }
      return figures;
    },
  };
}

function stepsOn(bench: LabBench): Record<(typeof chosen)[number], Step<Server>[]> {
  const tpcb = (count: number): Step<Server> => ({
    prepare: (server) => bench.load(server, { clients: count }), // warms up
    async measure(server) {
      const before = await usage(server);
      const { tps, transactions } = await bench.load(server, { clients: count, seconds });
      const each = await usedSince(server, before, `a commit of ${count} clients`, transactions);
      return { [tpcbTitle(count)]: tps, ...each };
    },
  });
  const select: Step<Server> = {
    prepare: (server) => bench.load(server, { clients: 8, kind: 'read' }),
    measure: async (server) => ({
      [SELECT_TITLE]: (await bench.load(server, { clients: 8, seconds, kind: 'read' })).tps,
    }),
  };
  return {
    tpcb: clients.map(tpcb),
    select: [select],
    beside: [besideBulkLoad(bench, { bulkRows, seconds })],
    bulk: [bulkStatements(bench)],
  };
}

const machine = describeMachine();
const found = await onBench(async (bench) => {
  const servers: Record<string, Server> = { OpenAurora: await bench.cluster() };
  for (const count of standbys) servers[nameOf(count)] = await bench.postgres({ standbys: count });
  for (const server of Object.values(servers)) {
    await bench.fill(server, scale);
    await server.settle();
  }
  const steps = stepsOn(bench);
  return runSteps(
    servers,
    chosen.flatMap((name) => steps[name]),
    rounds,
  );
});

/** No goal if one of the two figures was not measured. */
function goal(title: string, other: string, least: number): Goal[] {
  const ratio = found.ratio(title, other);
  return Number.isNaN(ratio) ? [] : [[`${title}: at least ${least} of ${other}`, ratio >= least]];
}
print(
  `Machine: ${machine} Scale ${scale}, rounds: ${rounds}, prepared statements, shared_buffers 512MB.`,
  found.table(''),
  judge([
    ...clients.filter((count) => count >= 8).flatMap((count) => goal(tpcbTitle(count), nameOf(2), 0.5)),
    ...goal(SELECT_TITLE, nameOf(0), 0.9),
  ]),
);
