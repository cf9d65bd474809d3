/**
 * What a branch for one test costs: the library creates it, one query runs over TCP, and it is deleted. With EARLIER (a
 * directory with a build, or a commit) the two builds take turns.
 *
 *   npm run bench -- branch-cost        (ROUNDS=15 NODES=1 EARLIER)
 */
import assert from 'node:assert/strict';
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import pg from 'pg';
import { childrenOf } from '../../src/compute/postgres/children.js';
import { isAbsent } from '../../src/engine/errors.js';
import type * as Library from '../../src/index.js';
import { procField, useOf } from '../servers/processor-time.js';
import { median } from '../statistics.js';
import { inTurns } from '../turns.js';
import { describeMachine, judge, numberSetting, print, say, table, timed } from './benchmark.js';
import { buildsToCompare } from './builds.js';

const rounds = numberSetting('ROUNDS', 15);
const storageNodes = numberSetting('NODES', 1);
/** They compile code, and leave some of it for later daemons. */
const WARM_UP_ROUNDS = 2;
const ROWS = 1000;
const GOAL = 0.6;
const TITLES = {
  ms: 'creation, one query and deletion, ms',
  processorMs: 'their processor time, ms',
  mib: "memory of the branch's processes, MiB",
  processes: 'processes',
  resetMs: 'a reset, ms',
};
type Cost = Record<keyof typeof TITLES, number>;

interface System {
  readonly cluster: Library.LocalCluster;
  /** Its storage nodes, and main's daemon. */
  readonly daemons: readonly number[];
  readonly costs: Cost[];
}

async function query(url: string, text: string): Promise<unknown[]> {
  const client = new pg.Client(url);
  await client.connect();
  return (await client.query<object>(text).finally(() => client.end())).rows;
}

async function childrenBut(known: readonly number[]): Promise<number[]> {
  return (await childrenOf(process.pid)).filter((pid) => !known.includes(pid));
}

async function withDescendants(pids: readonly number[]): Promise<number[]> {
  const below = await Promise.all(pids.map(async (pid) => withDescendants(await childrenOf(pid))));
  return [...pids, ...below.flat()];
}

/** Programs and libraries are left out, because all branches share them. */
function ownKib(pid: number): number {
  try {
    return procField(pid, 'smaps_rollup', 'Pss_Anon') + procField(pid, 'smaps_rollup', 'Pss_Shmem');
  } catch (err) {
    if (isAbsent(err) || (err as NodeJS.ErrnoException).code === 'ESRCH') return 0; // the query's session
    throw err;
  }
}

async function measure({ cluster, daemons }: System): Promise<Cost> {
  const known = await childrenBut([]);
  // A branch's processes count as ended children of this one.
  const usedMs = (): number => useOf([process.pid, ...daemons]).ms;
  const [usedBefore, begun] = [usedMs(), performance.now()];
  const branch = await cluster.createBranch();
  assert.deepEqual(await query(branch.url, 'select count(*)::int from item'), [{ count: ROWS }]);
  const [answeredMs, usedUntilAnswer] = [performance.now() - begun, usedMs() - usedBefore];
  const pids = await withDescendants(await childrenBut(known));
  const mib = pids.reduce((sum, pid) => sum + ownKib(pid), 0) / 1024;
  const usedBeforeDeletion = usedMs();
  const ms = answeredMs + (await timed(() => branch.delete()));
  const processorMs = usedUntilAnswer + usedMs() - usedBeforeDeletion;

  const other = await cluster.createBranch();
  const resetMs = await timed(() => other.reset());
  await other.delete();
  return { ms, processorMs, mib, processes: pids.length, resetMs };
}

const machine = describeMachine();
const builds = buildsToCompare();
const systems: System[] = [];
try {
  for (const { name, directory } of builds) {
    say(`creating a cluster: ${name}`);
    const known = await childrenBut([]);
    const library = (await import(
      pathToFileURL(path.join(directory, 'dist/src/index.js')).href
    )) as typeof Library;
    const cluster = await library.createCluster({ storageNodes });
    systems.push({ cluster, daemons: await childrenBut(known), costs: [] });
    await query(cluster.url(), `create table item as select generate_series(1, ${ROWS})`);
  }
  await inTurns(systems, WARM_UP_ROUNDS + rounds, async (system, round) => {
    const cost = await measure(system);
    if (round >= WARM_UP_ROUNDS) system.costs.push(cost);
  });
} finally {
  for (const { cluster } of systems) await cluster.close();
}

const medians = (key: keyof Cost): number[] =>
  systems.map(({ costs }) => median(costs.map((cost) => cost[key])));
const ratio = (key: keyof Cost): number => medians(key)[0]! / medians(key)[1]!;
const compares = builds.length > 1;
print(
  `Machine: ${machine} Storage nodes: ${storageNodes}, rounds: ${rounds}.`,
  table(
    ['Median', ...builds.map(({ name }) => name), ...(compares ? ['ratio'] : [])],
    (Object.keys(TITLES) as (keyof Cost)[]).map((key) => [
      TITLES[key],
      ...medians(key).map(Math.round),
      ...(compares ? [ratio(key).toFixed(2)] : []),
    ]),
  ),
);
if (compares)
  print(
    judge([
      [`at most ${GOAL} of the earlier time`, ratio('ms') <= GOAL],
      [`at most ${GOAL} of the earlier memory`, ratio('mib') <= GOAL],
    ]),
  );
