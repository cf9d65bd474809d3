/**
 * npm run bench -- follow: a cluster of three storage nodes that follows a plain PostgreSQL under TPC-B, beside a plain
 * standby of the same server. It measures how soon each has a commit, and then the time from the command that promotes
 * the cluster to its first commit. RATE (500 transactions a second), SCALE (10), CLIENTS (8), SECONDS_EACH (15), ROUNDS
 * (3; each makes a new copy).
 */
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { freePort } from '../src/cluster/ports.js';
import type { Session } from '../src/experiment/index.js';
import { ClusterDriver, PRIMARY } from '../lab/servers/cluster-driver.js';
import type { LabBench } from '../lab/servers/bench.js';
import { measureLags, PROBE_TABLE } from '../lab/servers/lag.js';
import type { PlainPostgres } from '../lab/servers/plain-postgres.js';
import { sql } from '../lab/servers/sessions.js';
import { median, quantile } from '../lab/statistics.js';
import {
  describeMachine,
  judge,
  numberSetting,
  onBench,
  print,
  say,
  secondsText,
  table,
  timed,
} from './benchmark.js';

const rate = numberSetting('RATE', 500);
const clients = numberSetting('CLIENTS', 8);
const seconds = numberSetting('SECONDS_EACH', 15);
/** Probes in a row would be a load of their own, and most of them would fall into the times without lag. */
const PROBE_PAUSE_MS = 50;
const READ_ALL =
  'select (select sum(abalance) from pgbench_accounts), (select count(*) from (select from pgbench_accounts order by aid) a)';
const TIMEOUT_MS = 120_000;
const AURORA = path.join(import.meta.dirname, '../bin/run.js');

class Follower extends ClusterDriver {}

const LAGS = {
  stored: "until a write quorum of the cluster's nodes has a commit",
  cold: "until the cluster's standby shows it, with an empty cache",
  warm: 'the same, once it has read the tables',
  plain: "until PostgreSQL's standby shows it",
};
type Lag = keyof typeof LAGS;
const lags: Record<Lag, number[]> = { stored: [], cold: [], warm: [], plain: [] };
const found = { tps: [] as number[], copyMs: [] as number[], promoteMs: [] as number[] };

/** Stands in for a reader in measureLags(): it has a row once the follower has confirmed the WAL up to that row. */
function confirmations(source: Session): Session {
  let wanted = { id: null as unknown, lsn: '' };
  const query = async (_: string, [id]: unknown[]): Promise<unknown> => {
    if (id !== wanted.id) {
      const { rows } = await source.query<{ lsn: string }>('select pg_current_wal_lsn() as lsn');
      wanted = { id, lsn: rows[0]!.lsn };
    }
    return source.query('select from pg_stat_replication where flush_lsn >= $1', [wanted.lsn]);
  };
  return { query, end: () => source.end() } as Session;
}

async function round(bench: LabBench, source: PlainPostgres): Promise<void> {
  const measure = async (lag: Lag, reader: Session): Promise<void> => {
    const writer = await source.client();
    const load = bench.load(source, { clients, seconds, rate });
    lags[lag].push(...(await measureLags(writer, reader, load, PROBE_PAUSE_MS)));
    found.tps.push((await load).tps);
    for (const session of [writer, reader]) await session.end();
  };
  const standby = await source.addReader('select 1');
  await measure('plain', await standby.client());
  await standby.remove();

  const folder = await bench.folder();
  await fs.chmod(folder, 0o711); // or the compute's files would be put elsewhere, and stay
  const cluster = new Follower(path.join(folder, 'c'), TIMEOUT_MS);
  try {
    const url = `host=${source.host} port=${source.port} user=${source.user}`;
    const options = {
      port: await freePort(),
      computeName: PRIMARY,
      checkpoint: 'fast',
      timeoutMs: TIMEOUT_MS,
    } as const;
    found.copyMs.push(await timed(() => cluster.manager.follow.start(url, options)));
    cluster.poll();
    await measure('cold', await cluster.client());
    await sql(cluster, READ_ALL);
    await measure('stored', confirmations(await source.client()));
    await measure('warm', await cluster.client());
    await source.primary.stop();
    const promote = async (): Promise<void> => {
      await promisify(execFile)(process.execPath, [AURORA, 'follow', 'promote', '-D', cluster.layout.root]);
      await sql(cluster, 'insert into probe default values');
    };
    found.promoteMs.push(await timed(promote));
    say(`the first commit came ${secondsText(found.promoteMs.at(-1)!)} s after "aurora follow promote"`);
  } finally {
    await cluster.close();
  }
  await source.restart({});
  await sql(source, 'select pg_drop_replication_slot(slot_name) from pg_replication_slots');
}

const machine = describeMachine();
await onBench(async (bench) => {
  const source = await bench.postgres();
  await bench.fill(source, numberSetting('SCALE', 10));
  await sql(source, PROBE_TABLE);
  for (let i = 0; i < numberSetting('ROUNDS', 3); i++) await round(bench, source);
});
const row = (lag: Lag): (string | number)[] => [
  LAGS[lag],
  ...[0.5, 0.99, 1].map((share) => quantile(lags[lag], share).toFixed(1)),
  lags[lag].length,
];
const [slowest, promoteMs] = [Math.min(...found.tps), Math.max(...found.promoteMs)];
print(
  machine,
  table(['Lag, ms', 'Median', '99th percentile', 'Longest', 'Probes'], (Object.keys(LAGS) as Lag[]).map(row)),
  `The source made at least ${slowest.toFixed(0)} transactions a second. The first copy took ${secondsText(median(found.copyMs))} s.`,
  `From the promotion to the first commit: ${found.promoteMs.map((ms) => secondsText(ms)).join(', ')} s.`,
  judge([
    [
      `lag under 1 s at the 99th percentile, with a warm cache, at ${rate} transactions a second`,
      Math.max(quantile(lags.stored, 0.99), quantile(lags.warm, 0.99)) < 1000 && slowest > 0.95 * rate,
    ],
    ['the first commit within 5 s of a promotion', promoteMs < 5000],
  ]),
);
