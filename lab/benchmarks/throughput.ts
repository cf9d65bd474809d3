/**
 * npm run bench: OpenAurora compared with plain PostgreSQL, one after the other on this machine in one run,
 * as ratios. SECONDS_EACH (20), SCALE (40), CLIENTS ("8,32"), ROUNDS (1; the best of each counts), COLD_MB
 * ("10,1024"; "" leaves it out). Prints Markdown and exits with status 1 when
 * a goal is missed.
 */
import type { LoadResult, Server } from '../../src/experiment.js';
import { AuroraCluster } from '../servers/aurora-cluster.js';
import type { LabBench } from '../servers/bench.js';
import { sql } from '../servers/sessions.js';
import {
  judge,
  describeMachine,
  numberSetting,
  numbersSetting,
  onBench,
  print,
  say,
  secondsText,
  table,
  timed,
  type Goal,
} from './benchmark.js';
import { coldStarts, type ColdStart } from './cold-start.js';

const seconds = numberSetting('SECONDS_EACH', 20);
const scale = numberSetting('SCALE', 40);
const clients = numbersSetting('CLIENTS', '8,32');
const rounds = numberSetting('ROUNDS', 1);
const coldMb = numbersSetting('COLD_MB', '10,1024');

interface Figures {
  /** By the number of clients. */
  readonly tpcb: ReadonlyMap<number, LoadResult>;
  readonly select: LoadResult;
  readonly walPerTransaction: number;
  /** Bytes sent for each byte of WAL. */
  readonly sentPerWal: number;
  /** Time until storage nodes have applied the bulk load, and the TPC-B load; 0 for PostgreSQL. */
  readonly fillLagMs: number;
  readonly loadLagMs: number;
}

async function measure(bench: LabBench, name: string, server: Server): Promise<Figures> {
  const lagMs = async (): Promise<number> =>
    server instanceof AuroraCluster ? timed(() => server.caughtUp()) : 0;
  let transactions = 0;
  const best = async (count: number, kind: 'write' | 'read'): Promise<LoadResult> => {
    const results: LoadResult[] = [];
    for (let round = 0; round < rounds; round++) {
      const result = await bench.load(server, { clients: count, seconds, kind });
      transactions += result.transactions;
      results.push(result);
      say(
        `   ${kind === 'read' ? 'select-only' : 'TPC-B'} ${count} clients: ${result.tps.toFixed(0)} tps, ${result.latencyMs.toFixed(1)} ms`,
      );
    }
    return results.reduce((a, b) => (b.tps > a.tps ? b : a));
  };

  say(`-- ${name}`);
  await bench.fill(server, scale);
  // Each set-up starts idle: dirty pages written, the WAL of the bulk load applied.
  await sql(server, 'checkpoint');
  const fillLagMs = await lagMs();
  await bench.load(server, { clients: 8 }); // warms up
  const before = await server.counters();
  const tpcb = new Map<number, LoadResult>();
  for (const count of clients) tpcb.set(count, await best(count, 'write'));
  const loadLagMs = await lagMs();
  const after = await server.counters();
  const walBytes = after.walBytes - before.walBytes;
  const walPerTransaction = walBytes / transactions;
  const sentPerWal = (after.sentBytes - before.sentBytes) / walBytes;
  await bench.load(server, { clients: 8, seconds: 3, kind: 'read' }); // warms up
  return { tpcb, select: await best(8, 'read'), walPerTransaction, sentPerWal, fillLagMs, loadLagMs };
}

function report(single: Figures, standbys: Figures, aurora: Figures, cold: readonly ColdStart[]): string[] {
  const rows: string[][] = [];
  const goals: Goal[] = [];
  /** Adds a row, and returns OpenAurora's ratios. */
  const row = (
    name: string,
    pick: (figures: Figures) => number,
    digits = 0,
  ): { toStandbys: number; toSingle: number } => {
    const [toStandbys, toSingle] = [pick(aurora) / pick(standbys), pick(aurora) / pick(single)];
    const cells = [single, standbys, aurora].map((figures) => pick(figures).toFixed(digits));
    rows.push([name, ...cells, toStandbys.toFixed(2), toSingle.toFixed(2)]);
    return { toStandbys, toSingle };
  };
  for (const count of clients) {
    const { toStandbys } = row(`TPC-B, ${count} clients, tps`, ({ tpcb }) => tpcb.get(count)!.tps);
    row(`TPC-B, ${count} clients, mean latency ms`, ({ tpcb }) => tpcb.get(count)!.latencyMs, 1);
    goals.push([`TPC-B with ${count} clients at least 0.5x of two standbys`, toStandbys >= 0.5]);
  }
  const { toSingle } = row('select-only, 8 clients, tps', ({ select }) => select.tps);
  row('WAL bytes per transaction', ({ walPerTransaction }) => walPerTransaction);
  const { loadLagMs, fillLagMs, sentPerWal, walPerTransaction } = aurora;
  goals.push(
    ['select-only at least 0.9x of single PostgreSQL', toSingle >= 0.9],
    ['applied LSN catches up within 5 s', loadLagMs < 5000],
    ...cold.map(({ walMb, auroraMs }): Goal => [
      `cold start with ${walMb} MB of WAL under 3 s`,
      auroraMs < 3000,
    ]),
  );
  const coldTable = table(
    [
      'WAL since creation',
      'OpenAurora: start to first answer, s',
      'PostgreSQL: crash recovery to first answer, s',
    ],
    cold.map(({ walMb, auroraMs, postgresMs }) => [
      `${walMb} MB`,
      secondsText(auroraMs),
      secondsText(postgresMs),
    ]),
  );
  return [
    table(
      [
        '',
        'PostgreSQL single, fsync',
        'PostgreSQL + 2 sync standbys',
        'OpenAurora 3 nodes 2/3',
        'vs standbys',
        'vs single',
      ],
      rows,
    ),
    `Ingest: all three nodes had applied everything ${secondsText(loadLagMs)} s after the load's end (after the bulk load of pgbench -i: ${secondsText(fillLagMs, 1)} s).
Bytes sent by the compute: ${(walPerTransaction * sentPerWal).toFixed(0)} per transaction to all three nodes together (${sentPerWal.toFixed(2)} x its WAL); a physical standby's stream carries PostgreSQL's ${standbys.walPerTransaction.toFixed(0)} per transaction to each standby.`,
    ...(cold.length > 0 ? [coldTable] : []),
    judge(goals),
  ];
}

const machine = describeMachine();
const alone = (name: string, start: (bench: LabBench) => Promise<Server>): Promise<Figures> =>
  onBench(async (bench) => measure(bench, name, await start(bench)));
const single = await alone('PostgreSQL 18, single, fsync', (bench) => bench.postgres());
const standbys = await alone('PostgreSQL 18, two synchronous standbys (ANY 1)', (bench) =>
  bench.postgres({ standbys: 2 }),
);
const aurora = await alone('OpenAurora, 3 storage nodes, 2/3', (bench) => bench.cluster());
const cold: ColdStart[] = [];
for (const mb of coldMb) cold.push(await coldStarts(mb));
print(
  `Machine: ${machine} Scale ${scale}, ${seconds} s each, best of ${rounds}, prepared statements, shared_buffers 512MB.`,
  ...report(single, standbys, aurora, cold),
);
