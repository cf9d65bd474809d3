/**
 * npm run chaos: the fault matrix against real processes, each round on a new cluster.
 *
 *   npm run chaos                                  all rounds
 *   npm run chaos -- --only "partition/one node"   rounds whose name holds this; may be given more than once
 *   npm run chaos -- --seed 7                      other victims, moments and positions (default 1)
 *   npm run chaos -- --spread                      on six nodes with three copies, while groups move
 *   npm run chaos -- --results FILE                keeps results there, and takes those of rounds that are not run from there
 *   npm run chaos -- --keep                        keeps the daemons' logs of rounds that pass, too
 *   npm run chaos -- --pause 500                   clients pause for up to 500 ms after each transaction, for a slow machine
 *   npm run chaos -- --list
 *   npm run soak -- chaos                          as many rounds as fit into its time, in the seed's order
 */
import { existsSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { parseArgs } from 'node:util';
import { sample, SEED } from '../soak/budget.js';
import { ChaosCluster } from './cluster.js';
import { onInterrupt } from './interrupt.js';
import { hash } from './random.js';
import { openBooks, runRound } from './one-round.js';
import { allRounds, spreadSettings, STORAGE_SETTINGS, type Round } from './all-rounds.js';
import { MATRIX_LEGEND, matrixTable, rowOf, type Row } from './report.js';

/** Six nodes ingest all WAL, so clients at full speed would leave little processor time for repairs. */
const SPREAD_IDLE_MS = 100;

/** The cluster of the round that runs. */
let cluster: ChaosCluster | null = null;

const { values: flags } = parseArgs({
  options: {
    only: { type: 'string', multiple: true },
    seed: { type: 'string', default: String(SEED) },
    spread: { type: 'boolean', default: false },
    list: { type: 'boolean', default: false },
    keep: { type: 'boolean', default: false },
    pause: { type: 'string' },
    results: { type: 'string' },
  },
});
const seed = Number(flags.seed);
if (!Number.isInteger(seed)) throw new Error(`--seed must be a whole number, not "${flags.seed}"`);
const pauseMs = Number(flags.pause ?? (flags.spread ? SPREAD_IDLE_MS : 0));
if (!(pauseMs >= 0)) throw new Error(`--pause must be a number of milliseconds, not "${flags.pause}"`);
/** The flags that repeat this run. */
const same = `--seed ${seed}${flags.spread ? ' --spread' : ''}${flags.pause ? ` --pause ${pauseMs}` : ''}`;
const rounds = allRounds().filter(
  ({ name }) => !flags.only || flags.only.some((part) => name.includes(part)),
);
if (rounds.length === 0) throw new Error(`no round is called like "${flags.only?.join('", "')}": see --list`);
if (flags.list) for (const { name, skip } of rounds) console.log(skip ? `${name}  (none: ${skip})` : name);
else process.exitCode = await runAll();

async function runAll(): Promise<number> {
  onInterrupt(async () => cluster?.destroy());
  const rows: Row[] = [];
  const failed: string[] = [];
  const begun = Date.now();
  for (const round of sample(rounds)) {
    if (round.skip !== null) {
      rows.push(rowOf(round, null));
      continue;
    }
    console.log(`${round.name}, seed ${seed}`);
    const row = await one(round);
    rows.push(row);
    if (flags.results) withEarlier(flags.results, rows); // an interrupted run keeps what it has
    if (row.failure !== null) failed.push(round.name);
  }
  const { table, notes } = matrixTable(flags.results ? withEarlier(flags.results, rows) : rows);
  console.log(`\n${table}\n\n${notes}\n\n${MATRIX_LEGEND}\n`);
  const minutes = ((Date.now() - begun) / 60_000).toFixed(1);
  console.log(
    `${rows.filter((row) => row.result).length} rounds passed, ${failed.length} failed, in ${minutes} minutes`,
  );
  for (const name of failed) console.log(`again: npm run chaos -- --only "${name}" ${same}`);
  return failed.length === 0 ? 0 : 1;
}

async function one(round: Round): Promise<Row> {
  const roundSeed = (seed * 1_000_003 + hash(round.name)) >>> 0;
  const log = (line: string): void => console.log(line);
  try {
    cluster = await ChaosCluster.start({
      storageSettings: flags.spread ? spreadSettings(round) : STORAGE_SETTINGS,
      isSpread: flags.spread,
    });
    const load = await openBooks(cluster, roundSeed, pauseMs);
    const checksAll =
      round.target === null || round.target === 'all at once' || round.fault?.name === 'bit flip, pages';
    const options = { seed: roundSeed, short: false, checksAll, log };
    const result = round.run
      ? await round.run(cluster, load, options)
      : await runRound(cluster, load, round.fault!, round.target!, options);
    if (flags.keep) await keepLogs(cluster);
    return rowOf(round, result);
  } catch (err) {
    console.log(`    FAILED: ${(err as Error).stack}`);
    if (cluster) await keepLogs(cluster);
    console.log(`    again: npm run chaos -- --only "${round.name}" ${same}`);
    return rowOf(round, null, (err as Error).message);
  } finally {
    await cluster?.destroy();
    cluster = null;
  }
}

async function keepLogs(cluster: ChaosCluster): Promise<void> {
  const kept = mkdtempSync(path.join(os.tmpdir(), 'openaurora-chaos-'));
  await cluster.keepLogs(kept);
  console.log(`    the daemons' logs: ${kept}`);
}

/** Merges new results into those of the file, saves them, and returns all rounds in their order. */
function withEarlier(file: string, rows: readonly Row[]): Row[] {
  const known = new Map<string, Row>();
  const earlier = existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as Row[]) : [];
  for (const row of [...earlier, ...rows]) known.set(row.name, row);
  const all = allRounds().flatMap(({ name }) => known.get(name) ?? []);
  writeFileSync(file, JSON.stringify(all, null, 2));
  return all;
}
