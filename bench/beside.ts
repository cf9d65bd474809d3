/**
 * npm run bench -- beside: small commits during each kind of bulk work, when the link to the storage nodes has
 * low bandwidth or high latency. A statement is cancelled after SECONDS_EACH (4). LINES ("0.5MB,10MB,20ms": a
 * rate per second, or a delay each way), ROWS (300000). Prints Markdown; the exit
 * status is 1 if a commit took a second.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { AuroraCluster } from '../lab/servers/aurora-cluster.js';
import type { Flow } from '../lab/servers/fault-net.js';
import { sql } from '../lab/servers/sessions.js';
import { judge, listSetting, numberSetting, print, timed } from './benchmark.js';
import { onNetwork, WRITER } from './network.js';
import { runSteps, type Step } from './runner.js';

const lines = listSetting('LINES', '0.5MB,10MB,20ms');
const seconds = numberSetting('SECONDS_EACH', 4);
const rows = numberSetting('ROWS', 300_000);
const COMMIT_EVERY_MS = 50;
const COMMIT_MS_MAX = 1000;
const CANCELLED = '57014';

const WORK: Readonly<Record<string, string>> = {
  'CREATE TABLE AS': 'create table copied as table bulk',
  'CREATE INDEX': 'create index on bulk (name)',
  'CREATE INDEX, GIN': 'create index on bulk using gin ((array[name]))',
  CLUSTER: 'cluster bulk using bulk_pkey',
  'VACUUM FULL': 'vacuum full bulk',
  DELETE: 'delete from bulk',
};

function flowOf(line: string): Flow {
  const [, amount, unit] = /^([\d.]+)(MB|ms)$/.exec(line) ?? [];
  if (!unit) throw new Error(`LINES: "${line}" is neither a rate such as 10MB nor a delay such as 20ms`);
  return unit === 'ms' ? Number(amount) : { bytesPerSecond: Number(amount) * 1e6 };
}

/** Runs the statement alongside one-row inserts. Returns the longest of those, and the rate of the WAL. */
async function beside(cluster: AuroraCluster, text: string): Promise<{ longestMs: number; mbs: number }> {
  const [session, other] = [await cluster.client(), await cluster.client()];
  await session.query(`set statement_timeout = ${seconds * 1000}`);
  // Rolled back, so that each statement finds the same table.
  if (!text.startsWith('vacuum')) await session.query('begin');
  const before = await cluster.counters();
  const begun = performance.now();
  let works = true;
  let longestMs = 0;
  const work = session.query(text).catch((err: unknown) => {
    if ((err as { code?: string }).code !== CANCELLED) throw err;
  });
  const commits = async (): Promise<void> => {
    while (works) {
      await sleep(COMMIT_EVERY_MS);
      longestMs = Math.max(longestMs, await timed(() => other.query('insert into small values (1)')));
    }
  };
  await Promise.all([work.finally(() => (works = false)), commits()]);
  const mbs = ((await cluster.counters()).walBytes - before.walBytes) / 1000 / (performance.now() - begun);
  await Promise.all([session.end(), other.end()]);
  return { longestMs, mbs };
}

await onNetwork(async (network) => {
  const { server: cluster, copies } = await network.cluster({ autovacuum: 'off' });
  await sql(
    cluster,
    `create table small (id int);
     create table bulk as select g as id, md5(g::text) as name from generate_series(1, ${rows}) g;
     alter table bulk add primary key (id)`,
  );
  let longestOfAll = 0;
  const steps = lines.map((line): Step<AuroraCluster> => ({
    async prepare() {
      network.net.between(WRITER, copies, flowOf(line));
      // The first load after a sudden change still has the window of the previous link.
      await beside(cluster, WORK['CREATE TABLE AS']!);
    },
    async measure() {
      const figures: Record<string, number> = {};
      for (const [name, text] of Object.entries(WORK)) {
        await cluster.caughtUp();
        const { longestMs, mbs } = await beside(cluster, text);
        figures[`${line}, ${name}: longest commit, ms`] = longestMs;
        figures[`${line}, ${name}: WAL, MB/s`] = mbs;
        longestOfAll = Math.max(longestOfAll, longestMs);
      }
      return figures;
    },
  }));
  const found = await runSteps({ OpenAurora: cluster }, steps, 1);
  print(found.table(''), judge([['no commit takes a second', longestOfAll < COMMIT_MS_MAX]]));
});
