/**
 * npm run soak -- cache: a database four times as large as what its compute may keep on disk, under TPC-B and a scan of its
 * largest table at the same time, with a kill in every fourth part. After each part the balances must agree, and the disk
 * is watched all the time. Then it does the same in turns with PostgreSQL, which has all of it on its disk and as much
 * memory: once with two synchronous standbys, and once alone. Each of the two
 * takes half of the time. SCALE (40, some 600 MB), CLIENTS (4). Prints Markdown.
 */
import { numberSetting, onBench, print, say, table } from '../../bench/benchmark.js';
import { load, pgbench } from '../../lab/workloads/pgbench.js';
import { databaseBytes, sql } from '../../lab/servers/sessions.js';
import { median } from '../../lab/statistics.js';
import { inTurns } from '../../lab/turns.js';
import type { Server } from '../../src/experiment/index.js';
import { TestCluster } from '../helpers/cluster.js';
import { withEnvironment } from '../helpers/storage-settings.js';
import { SOAK_MS } from './budget.js';

// After each kill, the rows must come from storage.
process.env['AURORA_WARM_START'] = 'off';

const scale = numberSetting('SCALE', 40);
const clients = numberSetting('CLIENTS', 4);
const MIB = 1024 * 1024;
/** As many as the comparison has. */
const PARTS = 12;
const PART_SECONDS = Math.max(3, Math.round(SOAK_MS / 1000 / (2 * PARTS)));
const PARTS_PER_KILL = 4;
/** The time into a part at which the compute is killed. */
const KILL_MS = (PART_SECONDS * 1000) / 3;
/** Rounds of the comparison, after one that fills the caches; the median counts. */
const ROUNDS = 3;
const WATCH_MS = 500;
const BUFFERS_MIB = 64;
const SETTINGS = { shared_buffers: `${BUFFERS_MIB}MB`, max_wal_size: '4GB', checkpoint_timeout: '15min' };

type Target = Pick<Server, 'host' | 'port' | 'user' | 'client'>;

/** Throws unless the four sums, which are of the same transactions, are equal. */
async function check(target: Target): Promise<void> {
  const rows = await sql<{ sums: string[] }>(
    target,
    `select array[(select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers),
                  (select sum(bbalance) from pgbench_branches), (select coalesce(sum(delta), 0) from pgbench_history)]::text[] as sums`,
  );
  const { sums } = rows[0]!;
  if (new Set(sums).size !== 1) throw new Error(`the balances do not agree: ${sums.join(', ')}`);
}

/** Runs TPC-B for one part, while another session scans. */
async function part(target: Target): Promise<number> {
  const client = await target.client();
  let running = true;
  const scans = (async (): Promise<void> => {
    while (running) await client.query('select count(*), sum(abalance) from pgbench_accounts');
  })();
  // If the server is killed, the scans fail before they are awaited.
  const failure = scans.then(
    () => null,
    (err: unknown) => err as Error,
  );
  try {
    const { tps } = await load(target, { clients, seconds: PART_SECONDS });
    running = false;
    const err = await failure;
    if (err) throw err;
    return tps;
  } finally {
    running = false;
    await failure;
    await client.end();
  }
}

/** Measures our cluster in turns with PostgreSQL with standbys and alone. Returns the three medians. */
function compare(ours: Target, limitMib: number): Promise<number[]> {
  return onBench(async (bench) => {
    const settings = { ...SETTINGS, shared_buffers: `${BUFFERS_MIB + limitMib}MB`, debug_io_direct: 'data' };
    const replicated = await bench.postgres({ standbys: 2 });
    await replicated.restart(settings); // for the primary alone
    const single = await bench.postgres({ settings });
    for (const server of [replicated, single]) await bench.fill(server, scale);
    const all = Object.entries({
      OpenAurora: ours,
      'PostgreSQL, two standbys': replicated,
      'PostgreSQL alone': single,
    });
    const found = await inTurns(all, 1 + ROUNDS, async ([name, server]) => {
      const tps = await part(server);
      say(`${name}: ${tps.toFixed(0)} tps`);
      return tps;
    });
    for (const [, server] of all) await check(server);
    return found.map((tps) => median(tps.slice(1)));
  });
}

const cluster = await TestCluster.create({ settings: SETTINGS });
let medians: number[];
/** Sizes in bytes, and how often the compute was killed. */
const seen = { database: 0, limit: 0, worst: 0, kills: 0 };
try {
  await cluster.start();
  const { socketDir: host, port, superuser: user } = cluster;
  const target = { host, port, user, client: () => cluster.client() };
  await pgbench(target, ['-i', '-q', '-s', String(scale)]);
  seen.database = await databaseBytes(target);
  seen.limit = Math.ceil(seen.database / 4 / MIB) * MIB;
  await cluster.stop();
  const start = (): Promise<void> =>
    withEnvironment({ AURORA_COMPUTE_SETTINGS: JSON.stringify({ cacheBytes: seen.limit }) }, () =>
      cluster.start(),
    );
  await start();
  let last = 0;
  const watch = setInterval(() => (seen.worst = Math.max(seen.worst, cluster.bytesOnDisk())), WATCH_MS);
  try {
    for (let i = 1; i <= PARTS; i++) {
      if (i % PARTS_PER_KILL === 0) {
        const cut = part(target).then(
          () => false,
          () => true,
        );
        await new Promise((resolve) => setTimeout(resolve, KILL_MS));
        await cluster.killCompute();
        if (!(await cut)) throw new Error('the load did not notice that its server was killed');
        await start();
        seen.kills++;
      } else last = await part(target);
      await check(target);
      say(
        `${i * PART_SECONDS} s: ${last.toFixed(0)} tps, at most ${Math.round(seen.worst / MIB)} MiB of ${seen.limit / MIB} on disk, ${seen.kills} kills`,
      );
    }

    medians = await compare(target, seen.limit / MIB);
  } finally {
    clearInterval(watch);
  }
} finally {
  await cluster.destroy();
}
const [ours, replicated, single] = medians as [number, number, number];
const cell = (theirs: number): string => `${theirs.toFixed(0)} tps (${(ours / theirs).toFixed(2)})`;
print(
  table(
    [
      'Database',
      'limit',
      'most on disk',
      'kills',
      'OpenAurora',
      'PostgreSQL, two synchronous standbys',
      'PostgreSQL alone',
    ],
    [
      [
        ...[seen.database, seen.limit, seen.worst].map((bytes) => `${Math.round(bytes / MIB)} MiB`),
        seen.kills,
        `${ours.toFixed(0)} tps`,
        cell(replicated),
        cell(single),
      ],
    ],
  ),
);
