/**
 * npm run bench: the figures of docs/research/PERFORMANCE.md, beside PostgreSQL with two synchronous
 * standbys and alone. It writes the results' file, and those pages from it. ROWS (500000; of sysbench's table),
 * SECONDS_EACH (5), SCALE (10; of pgbench), ROUNDS (3; the median counts). large.ts has the second size.
 *
 * With --check it writes nothing: it runs at the size of the published run, and fails if a ratio has clearly fallen.
 */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { findPostgres } from '../../src/postgres/install.js';
import { ownRelease, packageRoot } from '../../src/base/package-root.js';
import { machine } from '../../lab/results/machine.js';
import { SHARED_SETTINGS } from '../../lab/servers/postgres-instance.js';
import { judge, numberSetting, onBench, print, say } from '../benchmark.js';
import { auroraContender, postgresContender, type Contender } from '../page-steps.js';
import { runSteps } from '../runner.js';
import { blocksOf, publish } from './manual.js';
import {
  ALONE,
  fallenRatios,
  OURS,
  readResults,
  RESULTS_FILE,
  resultsText,
  STANDBYS,
  type Results,
  type Size,
} from './results.js';
import { CLIENTS, headlineSteps, loadSysbench, type Measured } from './steps.js';

/** Autovacuum would run at an arbitrary time, also during another server's turn. */
const SETTINGS = { ...SHARED_SETTINGS, autovacuum: 'off' };
/** Standbys would wait 5 s after each restart of their primary. */
const POSTGRES_SETTINGS = { ...SETTINGS, wal_retrieve_retry_interval: '100ms' };

/** Garbage collection would begin near the end of the run, when the history is full, and be charged to what runs then. */
const STORAGE = { vacuum: { enabled: false } };

const root = packageRoot();
const { check } = parseArgs({ options: { check: { type: 'boolean' } } }).values;
const published = check ? readResults(root) : null;
const size: Size = published?.size ?? {
  rows: numberSetting('ROWS', 500_000),
  seconds: numberSetting('SECONDS_EACH', 5),
  scale: numberSetting('SCALE', 10),
  rounds: numberSetting('ROUNDS', 3),
};
if (!Object.values(size).every((value) => Number.isInteger(value) && value > 0))
  throw new Error('ROWS, SECONDS_EACH, SCALE and ROUNDS must be positive whole numbers');

const about = {
  date: new Date().toISOString().slice(0, 10),
  release: ownRelease(),
  postgres: (await findPostgres()).version,
  sysbench: execFileSync('sysbench', ['--version'], { encoding: 'utf8' }).trim(),
  machine: machine(),
  size,
  clients: CLIENTS,
  sharedBuffers: SETTINGS.shared_buffers,
};
const found = await onBench(async (bench) => {
  const measured = (one: Contender): Measured => ({ ...one, rest: () => one.server.rest() });
  const postgres = async (standbys: number): Promise<Measured> =>
    measured(postgresContender(await bench.postgres({ standbys, settings: POSTGRES_SETTINGS })));
  const systems = {
    [OURS]: measured(auroraContender(await bench.clusterOf(root, SETTINGS, { storage: STORAGE }))),
    [STANDBYS]: await postgres(2),
    [ALONE]: await postgres(0),
  };
  say(`loading ${size.rows} rows`);
  await Promise.all(Object.values(systems).map(({ server }) => loadSysbench(bench, server, size)));
  await Promise.all(Object.values(systems).map((one) => one.rest()));
  return runSteps(systems, headlineSteps(bench, size), size.rounds);
});
const results: Results = { ...about, tookSeconds: Math.round(process.uptime()), figures: found.rounds() };

if (published) {
  const { run, elapsed, processors } = blocksOf(results);
  const fallen = fallenRatios(published, results).map((text) => [text, false] as const);
  print(run, elapsed, processors, judge([['no ratio has clearly fallen', fallen.length === 0], ...fallen]));
} else {
  writeFileSync(path.join(root, RESULTS_FILE), resultsText({ ...readResults(root), ...results }));
  // From the file, whose figures are rounded.
  const { run, elapsed, processors } = blocksOf(readResults(root));
  print(run, elapsed, processors, `Wrote ${[RESULTS_FILE, ...publish(root)].join(', ')}.`);
}
