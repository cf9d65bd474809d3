/**
 * npm run bench -- commit: the cost of a commit, and where its time goes. OpenAurora and PostgreSQL with two
 * synchronous standbys both run, and are measured in turns, so that their ratio holds on a machine whose speed
 * changes. SECONDS_EACH (8), ROUNDS (3; the median of each figure counts), SCALE (40), CLIENTS ("1,8,32"),
 * BULK_ROWS (1500000; 0: no bulk load), STANDBYS ("on"; "": OpenAurora alone), RUNS ("local,bandwidth";
 * bandwidth.ts describes the second). Prints Markdown for docs/PERFORMANCE.md.
 */
import type { Figures, Server } from '../../src/experiment.js';
import { spreadIn } from '../report/spread.js';
import type { LabBench } from '../servers/bench.js';
import { postgresMs, processorMs } from '../servers/processor-time.js';
import { inTurns } from '../turns.js';
import { withLimitedBandwidth } from './bandwidth.js';
import {
  listSetting,
  namesSetting,
  numberSetting,
  numbersSetting,
  onBench,
  print,
  say,
  secondsText,
  table,
} from './benchmark.js';
import { commitsBesideBulkLoad } from './bulk-load.js';

const seconds = numberSetting('SECONDS_EACH', 8);
const rounds = numberSetting('ROUNDS', 3);
const scale = numberSetting('SCALE', 40);
const clients = numbersSetting('CLIENTS', '1,8,32');
const bulkRows = numberSetting('BULK_ROWS', 1_500_000);
const withStandbys = listSetting('STANDBYS', 'on').length > 0;
const runs = namesSetting('RUNS', ['local', 'bandwidth']);

interface Contender {
  readonly name: string;
  readonly server: Server;
  /** The figures of all its measurements. */
  readonly measured: Figures[];
  /** Reads the processor time and the syncs of its processes so far. */
  counters(): Promise<Figures>;
  /** Waits until the WAL of earlier loads is applied. */
  caughtUp(): Promise<unknown>;
}

const mean = (values: readonly number[]): number =>
  values.reduce((sum, value) => sum + value, 0) / values.length;

async function aurora(bench: LabBench): Promise<Contender> {
  const server = await bench.cluster();
  const syncsOf = async ({ host, port }: { host: string; port: number }): Promise<number> => {
    const text = await (await fetch(`http://${host}:${port}/metrics`)).text();
    return Number(/log_syncs_total(?:\{[^}]*\})? (\d+)/.exec(text)?.[1] ?? NaN);
  };
  const counters = async (): Promise<Figures> => {
    const nodes = server.nodes();
    const { daemon, postmaster } = server.computePids();
    const { senders, others } = postgresMs(postmaster);
    return {
      'syncs of a node': mean(await Promise.all(nodes.map(syncsOf))),
      'storage node ms': mean(nodes.map(({ pid }) => processorMs(pid))),
      'compute daemon ms': processorMs(daemon),
      'WAL sender ms': senders,
      'PostgreSQL ms': others,
    };
  };
  return { name: 'OpenAurora', server, measured: [], counters, caughtUp: () => server.caughtUp() };
}

async function standbys(bench: LabBench): Promise<Contender> {
  const server = await bench.postgres({ standbys: 2 });
  const counters = (): Promise<Figures> => {
    const { senders, others } = postgresMs(server.primary.pid);
    return Promise.resolve({
      'standby ms': mean([...server.standbys].map(({ pid }) => postgresMs(pid).others)),
      'WAL sender ms': senders,
      'PostgreSQL ms': others,
    });
  };
  return {
    name: 'PostgreSQL, 2 standbys',
    server,
    measured: [],
    counters,
    caughtUp: () => Promise.resolve(),
  };
}

/** Measures TPC-B with `count` clients, and each counter for one transaction. */
async function throughput(
  bench: LabBench,
  { name, server, counters }: Contender,
  count: number,
): Promise<Figures> {
  const before = await counters();
  const { tps, transactions } = await bench.load(server, { clients: count, seconds });
  const each = Object.entries(await counters()).map(
    ([part, after]) => [part, (after - before[part]!) / transactions] as const,
  );
  say(
    `   ${name}: ${count} clients, ${tps.toFixed(0)} tps; each: ${each.map(([part, value]) => `${part} ${value.toFixed(2)}`).join(', ')}`,
  );
  return Object.fromEntries(
    [['tps', tps] as const, ...each].map(([part, value]) => [`${part} ${count}`, value]),
  );
}

async function besideBulkLoad(bench: LabBench, { name, server, caughtUp }: Contender): Promise<Figures> {
  const { p50, p99, max, bulkMs } = await commitsBesideBulkLoad(bench, server, caughtUp, {
    bulkRows,
    seconds,
  });
  say(
    `   ${name}: beside a bulk load p50 ${p50.toFixed(1)} ms, p99 ${p99.toFixed(1)} ms, longest ${max.toFixed(0)} ms; the load took ${secondsText(bulkMs, 1)} s`,
  );
  return { p50, p99, max, 'bulk s': bulkMs / 1000 };
}

function report(ours: Contender, theirs: Contender | undefined): string[] {
  const value = (of: Contender | undefined, figure: string): number =>
    spreadIn(of?.measured ?? [], figure)?.median ?? NaN;
  const cell = (number: number, digits: number): string =>
    Number.isNaN(number) ? '' : number.toFixed(digits);
  const row = (title: string, figure: string, digits: number): string[] => {
    const [a, b] = [value(ours, figure), value(theirs, figure)];
    return [title, cell(a, digits), cell(b, digits), cell(a / b, 2)];
  };
  const rows = clients.map((count) => row(`TPC-B, ${count} clients, tps`, `tps ${count}`, 0));
  if (bulkRows > 0)
    rows.push(
      row('one client beside a bulk load, p50, ms', 'p50', 1),
      row('the same, p99, ms', 'p99', 1),
      row('the same, longest, ms', 'max', 0),
      row('that bulk load, s', 'bulk s', 1),
    );
  const part = (of: Contender | undefined, figure: string, title: string): string[][] =>
    of ? [[title, ...clients.map((count) => cell(value(of, `${figure} ${count}`), 2))]] : [];
  return [
    table(['', 'OpenAurora', 'PostgreSQL, 2 standbys', 'ratio'], rows),
    table(
      ['Processor time of a commit, ms', ...clients.map((count) => `${count} clients`)],
      [
        ...part(ours, 'storage node ms', 'each storage node'),
        ...part(ours, 'compute daemon ms', "the compute's daemon"),
        ...part(ours, 'WAL sender ms', 'its WAL sender'),
        ...part(ours, 'PostgreSQL ms', 'the rest of its PostgreSQL'),
        ...part(theirs, 'standby ms', 'PostgreSQL: each standby'),
        ...part(theirs, 'WAL sender ms', 'both WAL senders'),
        ...part(theirs, 'PostgreSQL ms', 'the rest of the primary'),
        [
          'commits that a sync serves',
          ...clients.map((count) => cell(1 / value(ours, `syncs of a node ${count}`), 1)),
        ],
      ],
    ),
  ];
}

async function locally(bench: LabBench): Promise<void> {
  const all = [await aurora(bench), ...(withStandbys ? [await standbys(bench)] : [])];
  for (const { server, caughtUp } of all) {
    await bench.fill(server, scale);
    await caughtUp();
    await bench.load(server, { clients: 8 }); // warms up
  }
  const measurements = [
    ...clients.map((count) => (one: Contender) => throughput(bench, one, count)),
    ...(bulkRows > 0 ? [(one: Contender) => besideBulkLoad(bench, one)] : []),
  ];
  const points = measurements.flatMap((measure) => all.map((one) => ({ measure, one })));
  await inTurns(points, rounds, async ({ measure, one }) => {
    await one.caughtUp();
    one.measured.push(await measure(one));
  });
  print(...report(all[0]!, all[1]));
}

if (runs.includes('local')) await onBench(locally);
if (runs.includes('bandwidth')) print(...(await withLimitedBandwidth()));
