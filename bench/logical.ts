/**
 * npm run bench -- logical: the first copy of "aurora follow start --logical" into three storage nodes, beside the same
 * database copied into plain PostgreSQL by pg_dump's schema and a subscription. Then the time of a promotion. SCALE (68,
 * which is 1 GB), ROUNDS (3).
 */
import { execFile } from 'node:child_process';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { freePort } from '../src/cluster/ports.js';
import type { LabBench } from '../lab/servers/bench.js';
import { ClusterDriver, PRIMARY } from '../lab/servers/cluster-driver.js';
import type { PlainPostgres } from '../lab/servers/plain-postgres.js';
import { sql } from '../lab/servers/sessions.js';
import { pollUntil } from '../src/base/time/waiting.js';
import { median } from '../lab/statistics.js';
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

const TIMEOUT_MS = 1_800_000;
const ROWS = 'select count(*) from pgbench_accounts';

class Follower extends ClusterDriver {}

const found = {
  plain: [] as number[],
  cluster: [] as number[],
  creation: [] as number[],
  promotion: [] as number[],
};
const urlOf = ({ host, port, user }: PlainPostgres): string =>
  `host=${host} port=${port} user=${user} dbname=postgres`;

async function assertSameRows(source: PlainPostgres, copy: PlainPostgres | Follower): Promise<void> {
  const [there, here] = [JSON.stringify(await sql(source, ROWS)), JSON.stringify(await sql(copy, ROWS))];
  if (there !== here) throw new Error(`the copy has ${here}, and the source ${there}`);
}

/** The server is there beforehand, whereas the cluster's time includes its creation. */
async function intoPlain(bench: LabBench, source: PlainPostgres): Promise<void> {
  const plain = await bench.postgres();
  const run = (program: string, ...args: string[]): Promise<unknown> =>
    promisify(execFile)(path.join(source.primary.install.bindir, program), args);
  const archive = path.join(await bench.folder(), 'schema');
  const isCopied = async (): Promise<boolean> =>
    (await sql(plain, `select from pg_subscription_rel where srsubstate not in ('r', 's')`)).length === 0;
  const copy = async (): Promise<void> => {
    await run('pg_dump', '--schema-only', '-Fc', '-f', archive, urlOf(source));
    await run('pg_restore', '-d', urlOf(plain), archive);
    await sql(source, 'create publication plain for all tables');
    await sql(plain, `create subscription plain connection '${urlOf(source)}' publication plain`);
    if (!(await pollUntil(isCopied, TIMEOUT_MS, 200)))
      throw new Error('the subscription has not copied the tables');
    await sql(plain, 'analyze');
  };
  found.plain.push(await timed(copy));
  await assertSameRows(source, plain);
  await sql(plain, 'drop subscription plain');
  await sql(source, 'drop publication plain');
  await plain.close();
}

async function intoCluster(bench: LabBench, source: PlainPostgres): Promise<void> {
  const folder = await bench.folder();
  await fs.chmod(folder, 0o711); // or the compute's files would be put elsewhere, and stay
  const cluster = new Follower(path.join(folder, 'c'), TIMEOUT_MS);
  const { follow } = cluster.manager;
  try {
    const options = { isLogical: true, port: await freePort(), computeName: PRIMARY, timeoutMs: TIMEOUT_MS };
    const begun = performance.now();
    let createdMs = 0;
    const progress = (line: string): void => {
      if (line.startsWith('starting ')) createdMs = performance.now() - begun;
    };
    found.cluster.push(await timed(() => follow.start(urlOf(source), { ...options, progress })));
    found.creation.push(createdMs);
    cluster.poll();
    await follow.checkPromotion({ timeoutMs: TIMEOUT_MS }); // as before a real move, so that only the pause is timed
    found.promotion.push(await timed(() => follow.promote({ timeoutMs: TIMEOUT_MS })));
    await assertSameRows(source, cluster);
  } finally {
    await cluster.close();
    await fs.rm(cluster.layout.root, { recursive: true, force: true });
  }
}

const machine = describeMachine();
let size = '';
await onBench(async (bench) => {
  const source = await bench.postgres({ settings: { wal_level: 'logical' } });
  await bench.fill(source, numberSetting('SCALE', 68));
  size = (
    await sql<{ size: string }>(source, `select pg_size_pretty(pg_database_size('postgres')) as size`)
  )[0]!.size;
  for (let i = 0; i < numberSetting('ROUNDS', 3); i++) {
    await intoPlain(bench, source);
    await intoCluster(bench, source);
    say(`plain ${secondsText(found.plain[i]!)} s, cluster ${secondsText(found.cluster[i]!)} s`);
  }
});
const [plain, cluster, promotion] = [median(found.plain), median(found.cluster), median(found.promotion)];
print(
  machine,
  table(
    [`A database of ${size}`, 'Seconds'],
    [
      ['first copy into plain PostgreSQL', secondsText(plain)],
      ['first copy into a new cluster', secondsText(cluster)],
      ['of that, the checks and the creation of the cluster', secondsText(median(found.creation))],
      ['promotion', secondsText(promotion)],
    ],
  ),
  judge([
    [
      `the first copy takes at most twice as long: ${(cluster / plain).toFixed(2)} times`,
      cluster <= 2 * plain,
    ],
  ]),
);
