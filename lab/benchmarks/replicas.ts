/**
 * npm run bench -- replicas: OpenAurora with replicas compared with PostgreSQL with streaming standbys, one
 * after the other on this machine in one run. It measures a new reader's time to its first answer and its
 * disk use, for a small and a large database; the primary's throughput by the number of readers; and a
 * reader's lag under the same load and at the primary's full speed. SECONDS_EACH (15), ROUNDS (2; the best
 * throughput counts), WARM_SECONDS (60: load before these, in which readers fill their caches), SCALE (20),
 * CLIENTS (8), RATE (400 transactions a second: the same load), REPLICAS ("0,1"), STANDBYS ("0,1"), SIZES_MB
 * ("10,1000"), CREATIONS (3 of each; the median counts), PROBES (400). "" leaves a part out. Prints Markdown
 * for docs/PERFORMANCE.md.
 */
import type { Reader } from '../../src/experiment.js';
import { spreadOf } from '../report/spread.js';
import type { AuroraCluster, Replica } from '../servers/aurora-cluster.js';
import type { LabBench } from '../servers/bench.js';
import { measureLags, PROBE_TABLE } from '../servers/lag.js';
import type { PlainPostgres } from '../servers/plain-postgres.js';
import { databaseBytes, sql } from '../servers/sessions.js';
import { median, quantile } from '../statistics.js';
import {
  describeMachine,
  numberSetting,
  numbersSetting,
  onBench,
  print,
  say,
  secondsText,
  table,
} from './benchmark.js';
import { Filler } from './filler.js';

const seconds = numberSetting('SECONDS_EACH', 15);
const rounds = numberSetting('ROUNDS', 2);
const warmSeconds = numberSetting('WARM_SECONDS', 60);
const scale = numberSetting('SCALE', 20);
const clients = numberSetting('CLIENTS', 8);
const rate = numberSetting('RATE', 400);
const sizesMb = numbersSetting('SIZES_MB', '10,1000');
const creations = numberSetting('CREATIONS', 3);
const probesMax = numberSetting('PROBES', 400);

type Primary = AuroraCluster | PlainPostgres;

/** PostgreSQL has fsync on. Its standbys are asynchronous, as most are that serve reads. */
const SYSTEMS = [
  {
    name: 'OpenAurora',
    start: (bench: LabBench) => bench.cluster(),
    counts: numbersSetting('REPLICAS', '0,1'),
  },
  {
    name: 'PostgreSQL 18',
    start: (bench: LabBench) => bench.postgres(),
    counts: numbersSetting('STANDBYS', '0,1'),
  },
];

/** Makes and removes readers of a database that grows. Returns a row of the table for each size. */
async function creation(name: string, server: Primary): Promise<string[][]> {
  const rows: string[][] = [];
  const filler = await Filler.create(server);
  for (const mb of sizesMb) {
    await filler.growTo(mb);
    await sql(server, 'vacuum analyze filler');
    await server.settle();
    const made: (Reader | Replica)[] = [];
    for (let i = 0; i < creations; i++) {
      const reader = await server.addReader(`select v from filler where id = ${filler.rows}`);
      made.push(reader);
      await reader.remove();
    }
    const time = spreadOf(made.map(({ createdMs }) => createdMs));
    const processorMs = made.flatMap((reader) =>
      'createdProcessorMs' in reader ? reader.createdProcessorMs : [],
    );
    rows.push([
      `${((await databaseBytes(server)) / 1e6).toFixed(0)} MB`,
      name,
      `${secondsText(time.median)} s (${secondsText(time.low)} to ${secondsText(time.high)})`,
      processorMs.length > 0 ? `${secondsText(median(processorMs))} s` : '-',
      `${(median(made.map(({ createdBytes }) => createdBytes)) / 1e6).toFixed(1)} MB`,
    ]);
    say(rows.at(-1)!.join(' | '));
  }
  return rows;
}

/** Measures a reader's lag at a rate of the load; without a rate, at full speed. */
async function lagText(bench: LabBench, server: Primary, reader: Reader, at?: number): Promise<string> {
  await server.rest();
  const [writing, reading] = [await server.client(), await reader.client()];
  const load = bench.load(server, { clients, seconds, rate: at });
  const lags = await measureLags(writing, reading, load, probesMax);
  await writing.end();
  await reading.end();
  return `${quantile(lags, 0.5).toFixed(1)} / ${quantile(lags, 0.99).toFixed(1)} ms (${lags.length} probes, ${(await load).tps.toFixed(0)} tps)`;
}

/** Returns a row of the table for each number of readers. */
async function underLoad(
  bench: LabBench,
  name: string,
  server: Primary,
  counts: readonly number[],
): Promise<string[][]> {
  await bench.fill(server, scale);
  await sql(server, PROBE_TABLE);
  await server.settle();
  await bench.load(server, { clients }); // warms up
  const tps = async (): Promise<number> => {
    await server.rest();
    return (await bench.load(server, { clients, seconds })).tps;
  };
  const rows: string[][] = [];
  const readers: Reader[] = [];
  for (const count of counts) {
    while (readers.length < count) readers.push(await server.addReader('select 1'));
    const first = await tps();
    if (warmSeconds > 0) await bench.load(server, { clients, seconds: warmSeconds });
    let best = 0;
    for (let round = 0; round < rounds; round++) best = Math.max(best, await tps());
    const [reader] = readers;
    const lags = reader
      ? [await lagText(bench, server, reader, rate), await lagText(bench, server, reader)]
      : ['-', '-'];
    rows.push([name, String(readers.length), first.toFixed(0), best.toFixed(0), ...lags]);
    say(rows.at(-1)!.join(' | '));
  }
  return rows;
}

const machine = describeMachine();
const created: string[][] = [];
const loaded: string[][] = [];
for (const { name, start, counts } of SYSTEMS) {
  if (sizesMb.length > 0)
    created.push(...(await onBench(async (bench) => creation(name, await start(bench)))));
  if (counts.length > 0)
    loaded.push(...(await onBench(async (bench) => underLoad(bench, name, await start(bench), counts))));
}
print(
  `Machine: ${machine}`,
  table(
    [
      'database',
      'system',
      `first query on a new reader: median of ${creations}`,
      'processor time of it',
      'on its disk by then',
    ],
    created,
  ),
  table(
    [
      'system',
      'readers',
      `primary, TPC-B tps (${clients} clients, scale ${scale}), first ${seconds} s with them`,
      `${warmSeconds} s later`,
      `lag p50 / p99 at ${rate} tps`,
      'lag p50 / p99 at full speed',
    ],
    loaded,
  ),
);
