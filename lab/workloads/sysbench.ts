/** Runs sysbench's OLTP tests, and parses their output. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { onPath } from '../../src/postgres/machine.js';
import { DbError } from '../../src/base/errors.js';
import type { LoadResult } from '../../src/experiment/index.js';
import { recordedFill, recordFill } from './filled.js';
import { latenciesOf, Timeline } from './latencies.js';
import { workloadError, type Fill, type Load } from './options.js';
import { DATABASE, runProgram, withDirectory, withSession, type Target } from './target.js';

interface Size {
  readonly rows: number;
  readonly tables: number;
}

const FIRST_TABLE = 'sbtest1';

function findSysbench(): string {
  const program = onPath('sysbench');
  if (program !== null) return program;
  throw workloadError(
    'this workload needs the program sysbench, which is not on the PATH',
    'Install it on the machine of the clients, for example with "apt-get install sysbench".',
  );
}

async function output(target: Target, args: readonly string[], signal: AbortSignal): Promise<string> {
  const { host, port, user } = target;
  const server = [`--pgsql-host=${host}`, `--pgsql-port=${port}`, `--pgsql-user=${user}`];
  const all = ['--db-driver=pgsql', ...server, `--pgsql-db=${DATABASE}`, ...args];
  const { status, out, err } = await runProgram(target, findSysbench(), all, { signal });
  // Each thread prints the same errors, on the standard output.
  const errors = [...new Set(out.match(/^FATAL: .*/gm))].slice(0, 5);
  if (status === 0 && errors.length === 0) return out;
  throw new DbError('LAB_LOAD', `sysbench ended with ${status}: ${[...errors, err].join('\n').trim()}`);
}

const numberAfter = (label: string, out: string): number =>
  Number(new RegExp(`${label}:\\s+([\\d.]+)`).exec(out)?.[1]);

/** Runs a command on one table, with keys that are spread evenly. Returns the seconds and the events of a `run`. */
export async function sysbench(
  target: Target,
  rows: number,
  args: readonly string[],
  signal: AbortSignal,
): Promise<{ seconds: number; events: number }> {
  const out = await output(
    target,
    [`--table-size=${rows}`, '--rand-type=uniform', '--time=0', ...args],
    signal,
  );
  return { seconds: numberAfter('total time', out), events: numberAfter('total number of events', out) };
}

/** sysbench takes the seed 0 to mean the current time. */
const argumentsOf = ({ rows, tables }: Size, seed: number, keys = 'uniform'): string[] => [
  `--table-size=${rows}`,
  `--tables=${tables}`,
  `--rand-seed=${seed + 1}`,
  `--rand-type=${keys}`,
];

export async function fillSysbench(
  target: Target,
  { rows, tables = 1, seed = 0 }: Extract<Fill, { workload: 'sysbench' }>,
  signal: AbortSignal,
): Promise<void> {
  findSysbench();
  await withSession(target, signal, async (session) => {
    const old = await session.query<{ name: string }>(
      `select tablename as name from pg_tables where schemaname = current_schema and tablename ~ '^sbtest[0-9]+$'`,
    );
    if (old.rows.length > 0) await session.query(`drop table ${old.rows.map(({ name }) => name).join(', ')}`);
  });
  await output(target, [...argumentsOf({ rows, tables }, seed), 'oltp_read_write', 'prepare'], signal);
  await withSession(target, signal, async (session) => {
    for (let table = 1; table <= tables; table++) await session.query(`vacuum analyze sbtest${table}`);
    await recordFill(session, FIRST_TABLE, { rows, tables } satisfies Size);
  });
}

/** The stock test, with a report of counts: sysbench's own has only rounded rates. */
const scriptFor = (test: string): string => `
require("${test}")
function sysbench.hooks.report_intermediate(stat)
  print(string.format("interval %.3f %d", stat.time_total, stat.events))
end
`;

/** Parses the output of a run that has just ended. */
export function sysbenchResult(out: string, { seconds, seed }: Pick<Load, 'seconds' | 'seed'>): LoadResult {
  const events = numberAfter('total number of events', out);
  const totalMs = numberAfter('total time', out) * 1000;
  // Values are printed to the microsecond, so neighbouring buckets may have the same one.
  const buckets = new Map<number, number>();
  for (const [, value, count] of out.matchAll(/^ *([\d.]+) \|[* ]* (\d+)$/gm))
    buckets.set(Number(value), (buckets.get(Number(value)) ?? 0) + Number(count));
  const histogram = { values: [...buckets.keys()], counts: [...buckets.values()] };
  const latencies = latenciesOf(histogram, numberAfter('sum', out) / events);
  if (latencies.transactions !== events || !(totalMs > 0))
    throw workloadError(
      `cannot read sysbench's report: it has ${events} events, and its histogram ${latencies.transactions}`,
      'Use sysbench 1.0.',
    );
  const timeline = new Timeline();
  let [reportedMs, rest] = [0, events];
  for (const [, time, count] of out.matchAll(/^interval ([\d.]+) (\d+)$/gm)) {
    if (Number(count) > 0) timeline.add((reportedMs + Number(time) * 1000) / 2, Number(count));
    reportedMs = Number(time) * 1000;
    rest -= Number(count);
  }
  // The rest ended after the last report: in the last second, however long a stall has made the run.
  if (rest > 0) timeline.add(Math.max((reportedMs + totalMs) / 2, totalMs - 500), rest);
  return {
    ...latencies,
    tps: (events * 1000) / totalMs,
    perSecond: timeline.perSecond(seconds),
    startedAt: Math.round(Date.now() - totalMs),
    seed,
    retries: numberAfter('ignored errors', out),
  };
}

export async function runSysbench(target: Target, load: Load, signal: AbortSignal): Promise<LoadResult> {
  const { clients, seconds, rate = 0, seed, keys, workload } = load;
  findSysbench();
  const size = await withSession(target, signal, (session) =>
    recordedFill<Size>(session, FIRST_TABLE, `{ workload: 'sysbench', rows: 100000 }`),
  );
  return withDirectory(async (directory) => {
    const script = path.join(directory, 'load.lua');
    await fs.writeFile(script, scriptFor(String(workload).replace('sysbench:', '')));
    const args = [...argumentsOf(size, seed, keys), `--threads=${clients}`, `--time=${seconds}`];
    args.push(`--rate=${rate}`, '--histogram=on', '--report-interval=1', script, 'run');
    return sysbenchResult(await output(target, args, signal), load);
  });
}
