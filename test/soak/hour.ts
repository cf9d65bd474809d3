/**
 * npm run soak -- hour: an hour of updates at a steady rate, in which the backup destination is down. The disk
 * use of the storage nodes must level off but for new rows and the deltas of pgbench_accounts, which must stay
 * within twice that table's size. Also, no commit may wait for the archive, and once the destination is
 * back everything is in it: it is restored from there, and compared. The destination is down for
 * the soak's time. RATE is in transactions a second; by default a shorter soak writes as much as an hour at 60, at up to 600.
 * SCALE (10). Prints the curve as Markdown.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { openCatalog, restorable } from '../../src/archive/catalog.js';
import { configureBackup } from '../../src/cluster/backup/configure.js';
import { restoreCluster } from '../../src/cluster/create/from-backup/restore.js';
import { startCluster } from '../../src/cluster/daemons/start.js';
import { freePort } from '../../src/cluster/ports.js';
import { parseLsn } from '../../src/engine/lsn.js';
import { pgbench, type PgbenchTarget } from '../../lab/workloads/pgbench.js';
import { aurora } from '../commands/cli.js';
import { eventually, PATIENCE_MS, TestCluster } from '../helpers/cluster.js';
import { S3Server } from '../helpers/s3-server.js';
import { withStorageSettings } from '../helpers/storage-settings.js';
import { SOAK_MS } from './budget.js';

const MIB = 1024 * 1024;
const rate = Number(process.env['RATE'] ?? Math.min(600, Math.ceil((60 * 3_600_000) / SOAK_MS)));
const scale = Number(process.env['SCALE'] ?? 10);
/** Time of load before the backup destination goes down, and after it has come back. */
const AROUND_MS = SOAK_MS / 20;
const NOTE_MS = SOAK_MS / 12;
const SLOW_MS = 1000;
const LAG_BYTES = 64 * MIB;
/** Small beside what an hour writes, so that there is something to level off. */
const SETTINGS = {
  logFileBytes: 16 * MIB,
  retention: { timeMs: 60_000, bytes: 64 * MIB },
};

const mib = (bytes: number): string => `${(bytes / MIB).toFixed(0)} MiB`;
const say = (line: string): void => void process.stderr.write(`${line}\n`);

interface Use {
  readonly log: number;
  readonly pages: number;
}

const server = await S3Server.start();
Object.assign(process.env, server.environment);
const cluster = await withStorageSettings(SETTINGS, () => TestCluster.start());
let copy: TestCluster | null = null;
try {
  const target: PgbenchTarget = { host: cluster.socketDir, port: cluster.port, user: cluster.superuser };
  await pgbench(target, ['-i', '-q', '-s', String(scale)]);
  // A stop writes the loaded table to disk. Otherwise a short soak would count it as growth.
  await cluster.stop();
  await withStorageSettings(SETTINGS, () => cluster.start());
  const to = `s3://${server.bucket}/hour`;
  await configureBackup(cluster.layout.root, { to, schedule: null, maxLagBytes: LAG_BYTES });
  await eventually('the first base', async () => (await cluster.status()).backup?.base, 5 * PATIENCE_MS);

  const seconds = Math.ceil((SOAK_MS + 2 * AROUND_MS) / 1000);
  // Transactions over the limit are counted: a commit that is late because of the archive shows there.
  const load = pgbench(target, [
    '-n',
    '-M',
    'prepared',
    '-c',
    '2',
    '-R',
    String(rate),
    '-T',
    String(seconds),
    '-L',
    String(SLOW_MS),
    '--max-tries=1',
  ]);
  load.catch(() => undefined); // awaited below

  /** Reads the disk use of the node that has the most. */
  const use = async (): Promise<Use> => {
    const all = await Promise.all(
      cluster.storageNodes.map(({ id }) =>
        cluster.withNode(id, async (node) => (await node.status()).vacuum.disk),
      ),
    );
    const [most] = all.sort((a, b) => b.logBytes + b.pagesBytes - a.logBytes - a.pagesBytes);
    return { log: most!.logBytes, pages: most!.pagesBytes };
  };
  const written = async (): Promise<number> =>
    parseLsn(String((await cluster.sql('select pg_current_wal_lsn() as at'))[0]!['at']));
  const from = await written();
  const begun = performance.now();
  const curve: string[] = [];
  /** The versions of the large table on the node that has the most. An hour brings its pages only part of the way to an image. */
  const versionBytes = async (): Promise<number> => {
    const args = ['inspect', 'relation', '--db', 'postgres', 'pgbench_accounts', '--json'];
    const { status, stdout, stderr } = await aurora(args, { env: { AURORA_HOME: cluster.layout.root } });
    if (status !== 0) throw new Error(stderr);
    const kept = Math.max(
      ...(JSON.parse(stdout) as { nodes: { bytes: number }[] }).nodes.map(({ bytes }) => bytes),
    );
    const size = Number((await cluster.sql(`select pg_table_size('pgbench_accounts') as size`))[0]!['size']);
    if (!(kept > 0 && kept <= 2 * size))
      throw new Error(`a node keeps ${mib(kept)} for a table of ${mib(size)}`);
    return kept;
  };
  /** `live`: those versions, and the table that the load adds to. */
  const after: Array<Use & { live: number }> = [];
  const note = async (place: string): Promise<void> => {
    const [{ log, pages }, bytes] = [await use(), (await written()) - from];
    const [{ rows }] = (await cluster.sql(`select pg_table_size('pgbench_history')::int as rows`)) as [
      { rows: number },
    ];
    if (place === 'away') after.push({ log, pages, live: rows + (await versionBytes()) });
    const row = [(performance.now() - begun) / 60_000, bytes / MIB, log / MIB, pages / MIB].map((value) =>
      value.toFixed(0),
    );
    curve.push(`| ${row.join(' | ')} | ${place} |`);
    say(curve.at(-1)!);
  };

  await sleep(AROUND_MS);
  await note('there');
  server.faults = [{ kind: 'away' }];
  const until = performance.now() + SOAK_MS;
  while (performance.now() < until) {
    await sleep(Math.min(NOTE_MS, until - performance.now()));
    await note('away');
  }
  const { problem } = (await cluster.status()).backup!;
  if (problem === null) throw new Error('status does not report that the place is away');
  say(`status: ${problem}`);
  server.faults = [];
  const back = performance.now();
  await eventually(
    'no problem any more',
    async () => (await cluster.status()).backup!.problem === null,
    5 * PATIENCE_MS,
  );
  say(`${((performance.now() - back) / 1000).toFixed(0)} s after the place is back, status has no problem`);
  const told = await load;
  await note('there');

  const end = await written();
  await eventually(
    'all is archived',
    async () => parseLsn((await cluster.status()).backup!.archivedLsn ?? '0/0') >= end,
  );
  const sums =
    'select (select sum(abalance) from pgbench_accounts)::text as a, (select sum(delta) from pgbench_history)::text as h, (select count(*) from pgbench_history)::int as n';
  const [ours] = await cluster.sql(sums);
  const catalog = await openCatalog(to, null);
  say(`${(await restorable(catalog)).length} ranges can be restored`);
  copy = await TestCluster.place();
  const root = copy.layout.root;
  copy.port = await freePort();
  await restoreCluster({ root, port: copy.port, storageNodes: 1, catalog, target: { kind: 'latest' } });
  copy.poll();
  await startCluster({ root, timeoutMs: PATIENCE_MS, wait: true, settings: {} });
  const [theirs] = await copy.sql(sums);
  await copy.amcheck();
  if (JSON.stringify(ours) !== JSON.stringify(theirs) || ours!['a'] !== ours!['h'])
    throw new Error(`restored: ${JSON.stringify(theirs)}, and not ${JSON.stringify(ours)}`);

  // RocksDB merges now and then, and the size after a merge is the real one.
  const middle = after.length >> 1;
  const [early, late] = [after.slice(0, middle), after.slice(middle)].map((part) =>
    part.reduce((least, one) => (one.pages < least.pages ? one : least)),
  );
  const log = Math.max(...after.map((use) => use.log));
  process.stdout.write(
    `| minute | log written, MiB | log on disk | pages on disk | place for backups |\n|---:|---:|---:|---:|---|\n${curve.join('\n')}\n\n${told}`,
  );
  if (late!.pages > 1.25 * early!.pages + Math.max(0, late!.live - early!.live))
    throw new Error(`pages take ${mib(late!.pages)}, and took ${mib(early!.pages)} in the first half`);
  if (log > LAG_BYTES + SETTINGS.retention.bytes) throw new Error(`the log takes ${mib(log)}`);
} finally {
  for (const name of Object.keys(server.environment)) delete process.env[name];
  await copy?.destroy();
  await cluster.destroy();
  await server.close();
}
