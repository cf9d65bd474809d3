/**
 * npm run bench -- follow: a cluster of three storage nodes that follows a plain PostgreSQL under TPC-B, beside a plain
 * standby of the same server. It measures how soon each shows a commit, and then the time from the command that promotes
 * the cluster to its first commit. RATE (500 transactions a second), SCALE (10), CLIENTS (8), SECONDS_EACH (30), ROUNDS
 * (3; each makes a new copy).
 */
import { execFile } from 'node:child_process';
import path from 'node:path';
import { promisify } from 'node:util';
import { freePort } from '../../src/cluster/ports.js';
import type { Reader } from '../../src/experiment.js';
import { ClusterDriver, PRIMARY } from '../servers/cluster-driver.js';
import type { LabBench } from '../servers/bench.js';
import { measureLags, PROBE_TABLE } from '../servers/lag.js';
import type { PlainPostgres } from '../servers/plain-postgres.js';
import { sql } from '../servers/sessions.js';
import { median, quantile } from '../statistics.js';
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
const seconds = numberSetting('SECONDS_EACH', 30);
/** Probes in a row would be a load of their own, and most of them would fall into the times without lag. */
const PROBE_PAUSE_MS = 50;
const TIMEOUT_MS = 120_000;
const AURORA = path.join(import.meta.dirname, '../../bin/run.js');

class Follower extends ClusterDriver {}

const found = {
  ours: [] as number[],
  theirs: [] as number[],
  tps: [] as number[],
  copyMs: [] as number[],
  promoteMs: [] as number[],
};

async function round(bench: LabBench, source: PlainPostgres): Promise<void> {
  const lagsOf = async (reader: Pick<Reader, 'client'>): Promise<number[]> => {
    const sessions = [await source.client(), await reader.client()] as const;
    const load = bench.load(source, { clients, seconds, rate });
    const lags = await measureLags(...sessions, load, Infinity, PROBE_PAUSE_MS);
    found.tps.push((await load).tps);
    for (const session of sessions) await session.end();
    return lags;
  };
  const standby = await source.addReader('select 1');
  found.theirs.push(...(await lagsOf(standby)));
  await standby.remove();

  const cluster = new Follower(path.join(await bench.folder(), 'c'), TIMEOUT_MS);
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
    found.ours.push(...(await lagsOf(cluster)));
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
const row = (name: string, lags: number[]): (string | number)[] => [
  name,
  ...[0.5, 0.99, 1].map((share) => quantile(lags, share).toFixed(1)),
  lags.length,
];
const [slowest, promoteMs] = [Math.min(...found.tps), Math.max(...found.promoteMs)];
print(
  machine,
  table(
    ['Lag, ms', 'Median', '99th percentile', 'Longest', 'Probes'],
    [row('a cluster that follows', found.ours), row("PostgreSQL's standby", found.theirs)],
  ),
  `The source made at least ${slowest.toFixed(0)} transactions a second. The first copy took ${secondsText(median(found.copyMs))} s.`,
  `From the promotion to the first commit: ${found.promoteMs.map((ms) => secondsText(ms)).join(', ')} s.`,
  judge([
    [
      `lag under 1 s at the 99th percentile, at ${rate} transactions a second`,
      quantile(found.ours, 0.99) < 1000 && slowest > 0.95 * rate,
    ],
    ['the first commit within 5 s of a promotion', promoteMs < 5000],
  ]),
);
