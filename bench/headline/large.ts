/**
 * npm run bench -- large: the headline benchmark's second size, beside PostgreSQL with two synchronous standbys.
 * GIGABYTES (3), SECONDS_EACH (10), ROUNDS (3; the median counts). Prints Markdown. From 3 GB on, it also writes
 * its part of the results' file, and the pages from that.
 */
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { findPostgres } from '../../src/postgres/install.js';
import { ownRelease, packageRoot } from '../../src/base/package-root.js';
import { machine } from '../../lab/results/machine.js';
import { DEFAULT_SETTINGS } from '../../lab/servers/postgres-instance.js';
import { databaseBytes } from '../../lab/servers/sessions.js';
import { median } from '../../lab/statistics.js';
import { numberSetting, onBench, print, say } from '../benchmark.js';
import { ROW_BYTES } from '../item-table.js';
import { LargeRun } from './large-steps.js';
import { GB, largeBlock } from './large-table.js';
import { publish } from './manual.js';
import {
  OURS,
  readResults,
  RESULTS_FILE,
  resultsText,
  STANDBYS,
  type LargeResults,
  type LargeSize,
} from './results.js';

const PUBLISHED_GIGABYTES = 3;
/** With the default of 1GB, the size of the WAL would set off PostgreSQL's checkpoints, and not the time. */
const SETTINGS = { ...DEFAULT_SETTINGS, max_wal_size: '4GB' };

const gigabytes = numberSetting('GIGABYTES', PUBLISHED_GIGABYTES);
const rounds = numberSetting('ROUNDS', 3);
const size: LargeSize = {
  rows: Math.ceil((gigabytes * GB) / ROW_BYTES / 1000) * 1000,
  seconds: numberSetting('SECONDS_EACH', 10),
  clients: 4,
  parentRate: 100,
};
if (
  ![rounds, size.seconds, size.rows].every((value) => Number.isInteger(value) && value > 0 && value < 2 ** 31)
)
  throw new Error(
    'GIGABYTES must be above 0 and at most 480; SECONDS_EACH and ROUNDS must be positive whole numbers',
  );

const root = packageRoot();
const about = {
  date: new Date().toISOString().slice(0, 10),
  release: ownRelease(),
  postgres: (await findPostgres()).version,
  machine: machine(),
  size,
  settings: SETTINGS,
};

/** Returns a sentence that says what was written. */
function save(large: LargeResults): string {
  if (gigabytes < PUBLISHED_GIGABYTES)
    return `Wrote nothing: the manual shows ${PUBLISHED_GIGABYTES} GB or more.`;
  writeFileSync(path.join(root, RESULTS_FILE), resultsText({ ...readResults(root), large }));
  return `Wrote ${[RESULTS_FILE, ...publish(root)].join(', ')}.`;
}

await onBench(async (bench) => {
  const cluster = await bench.clusterOf(root, SETTINGS);
  const postgres = await bench.postgres({ standbys: 2, settings: SETTINGS });
  const run = new LargeRun(bench, cluster, postgres, size);
  say(`loading ${size.rows} rows`);
  await run.load();
  const bytes = await databaseBytes(postgres);
  for (let round = 1; round <= rounds; round++) {
    await run.round();
    // After each round, because the load takes too long to lose them to a later failure.
    const figures = run.found.rounds();
    const large = { ...about, bytes, tookSeconds: Math.round(process.uptime()), figures, starts: run.starts };
    const { [OURS]: ours, [STANDBYS]: theirs } = figures['branch reads']!;
    (round < rounds ? say : print)(
      [
        largeBlock(large),
        `A new branch's random reads, to PostgreSQL's: ${(median(ours!) / median(theirs!)).toFixed(2)}.`,
        save(large),
      ].join('\n\n'),
    );
  }
});
