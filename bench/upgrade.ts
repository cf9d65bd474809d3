/**
 * How long clients wait during a major upgrade, and how much a node's page stores grow, for databases of several sizes.
 * The wait is the longest time between two commits of a client that connects again at once. Each upgrade is undone.
 *
 *   npm run bench -- upgrade        (MB=100,5000 ROUNDS=3 FILL=100)
 */
import { readdir } from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { DEFAULT_MAJOR, MAJORS } from '../src/engine/majors.js';
import { packageRoot } from '../src/base/package-root.js';
import { PAGES_DIRECTORY } from '../src/storage/directories.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { DEFAULT_SETTINGS, diskBytes } from '../lab/servers/postgres-instance.js';
import { sql } from '../lab/servers/sessions.js';
import { quantile } from '../lab/statistics.js';
import {
  describeMachine,
  judge,
  numberSetting,
  numbersSetting,
  onBench,
  print,
  say,
  secondsText,
  table,
  timed,
} from './benchmark.js';
import { PageFiller } from './filler.js';

const sizes = numbersSetting('MB', '100,5000').sort((a, b) => a - b);
const rounds = numberSetting('ROUNDS', 3);
const GOAL_MS = 30_000;
const PAUSE_MS = 50;

async function longestWaitMs(cluster: BuildCluster, work: Promise<unknown>): Promise<number> {
  let isWorking = true;
  const ended = Promise.allSettled([work]).then(() => (isWorking = false));
  let [last, longest] = [performance.now(), 0];
  const commit = async (): Promise<void> => {
    await sql(cluster, 'insert into beat default values');
    longest = Math.max(longest, performance.now() - last);
    last = performance.now();
  };
  // A refusal is part of the wait.
  while (isWorking) await Promise.allSettled([commit()]).then(() => Promise.race([pause(PAUSE_MS), ended]));
  await work;
  await commit();
  return longest;
}

const machine = describeMachine();
await onBench(async (bench) => {
  const { postgresMajor } = MAJORS[0]!;
  const cluster = await bench.clusterOf(packageRoot(), DEFAULT_SETTINGS, { postgresMajor });
  await sql(cluster, 'create table beat ()');
  const filler = await PageFiller.create(cluster, numberSetting('FILL', 100));
  /** Of all volumes on one node. A stopped node has written everything to files. */
  const storeBytes = async (): Promise<number> => {
    await cluster.stopAll();
    const node = path.join(cluster.root, 'storage', '1');
    const stores = (await readdir(node, { recursive: true })).filter(
      (name) => path.basename(name) === PAGES_DIRECTORY,
    );
    const bytes = await Promise.all(stores.map((name) => diskBytes(path.join(node, name))));
    await cluster.startAll();
    await cluster.findProcesses();
    await cluster.rest();
    return bytes.reduce((sum, one) => sum + one);
  };
  const results: { mb: number; waitMs: number; commandMs: number; undoMs: number; growth: number }[] = [];
  for (const mb of sizes) {
    say(`loading up to ${mb} MB`);
    await filler.growTo(mb);
    await cluster.rest();
    const runs: number[][] = [];
    while (runs.length < rounds) {
      const before = await storeBytes();
      const upgrade = timed(() => cluster.aurora('upgrade', `--to=${DEFAULT_MAJOR.postgresMajor}`));
      const waitMs = await longestWaitMs(cluster, upgrade);
      await filler.assertLastPage();
      const growth = (await storeBytes()) - before;
      const undoMs = await longestWaitMs(cluster, cluster.aurora('upgrade', '--undo'));
      runs.push([waitMs, await upgrade, undoMs, growth]);
    }
    const median = (column: number): number =>
      quantile(
        runs.map((run) => run[column]!),
        0.5,
      );
    results.push({ mb, waitMs: median(0), commandMs: median(1), undoMs: median(2), growth: median(3) });
  }
  print(
    machine,
    table(
      [`Medians of ${rounds}`, 'clients wait, s', 'command, s', 'undo: clients wait, s', 'stores grow, MB'],
      results.map(({ mb, waitMs, commandMs, undoMs, growth }) => [
        `${mb} MB`,
        ...[waitMs, commandMs, undoMs].map((ms) => secondsText(ms, 1)),
        (growth / 1e6).toFixed(1),
      ]),
    ),
    judge([
      ['clients wait under 30 s', results.every(({ waitMs }) => waitMs < GOAL_MS)],
      ['at most 1.5 times as long for the largest size', results.at(-1)!.waitMs <= 1.5 * results[0]!.waitMs],
    ]),
  );
});
