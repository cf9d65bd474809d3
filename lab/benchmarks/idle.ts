/**
 * The processor time and the wake-ups of an idle cluster, by process, compared with plain PostgreSQL: with a
 * compute, without
 * one, and without one when the nodes hold many branches. Nodes close a branch after `branches.idleMs`, which
 * is 5 minutes
 * for users and shorter here.
 *
 *   npm run bench -- idle        (SECONDS_IDLE=60 BRANCHES=50)
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { createBranch } from '../../src/cluster/branches/create/create.js';
import { withNodes } from '../../src/cluster/status/node-clients.js';
import type { AuroraCluster } from '../servers/aurora-cluster.js';
import { DEFAULT_SETTINGS } from '../servers/postgres-instance.js';
import { childrenOf, useOf, type Use } from '../servers/processor-time.js';
import { describeMachine, judge, numberSetting, onBench, print, say, table } from './benchmark.js';

const seconds = numberSetting('SECONDS_IDLE', 60);
const branches = numberSetting('BRANCHES', 50);
/** Time for the work that follows a start: the first records of PostgreSQL, V8's collections, the cache's sweeper. */
const SETTLE_MS = 75_000;
const BRANCH_IDLE_MS = 60_000;
/**
 * V8 releases the heap of closed branches in three full collections, 0.2 s a node, up to two minutes later.
 */
const HEAP_RETURN_MS = 120_000;
const GOAL_MS = { compute: 600, storage: 200 };

/** The processes of each row. They are listed again for each reading, because PostgreSQL's come and go. */
type Rows = Readonly<Record<string, () => (number | null)[]>>;
type Minute = ReadonlyMap<string, Use>;

const withChildren = (pid: number | null): (number | null)[] => [pid, ...childrenOf(pid)];

function storageRows(cluster: AuroraCluster): Rows {
  const nodes = cluster.nodes();
  return {
    ...Object.fromEntries(nodes.map(({ id, pid }) => [`storage node ${id}`, () => [pid]])),
    'their stand-by processes': () => nodes.flatMap(({ pid }) => childrenOf(pid)),
  };
}

function computeRows(cluster: AuroraCluster): Rows {
  const [daemon, postmaster] = [cluster.computePid(), cluster.postgresPid()];
  return {
    "compute's daemon and its helpers": () => withChildren(daemon).filter((pid) => pid !== postmaster),
    "compute's PostgreSQL": () => withChildren(postmaster),
  };
}

/** Returns the use of each row in a minute. */
async function watch(what: string, rows: Rows): Promise<Minute> {
  say(`watching ${what}`);
  await sleep(SETTLE_MS);
  const read = (): Use[] => Object.values(rows).map((pids) => useOf(pids()));
  const before = read();
  await sleep(seconds * 1000);
  const after = read();
  const grown = (i: number, key: keyof Use): number => ((after[i]![key] - before[i]![key]) * 60) / seconds;
  return new Map(
    Object.keys(rows).map((name, i) => [name, { ms: grown(i, 'ms'), wakeUps: grown(i, 'wakeUps') }]),
  );
}

function total(minute: Minute): Use {
  const sum = (key: keyof Use): number => [...minute.values()].reduce((all, use) => all + use[key], 0);
  return { ms: sum('ms'), wakeUps: sum('wakeUps') };
}

const cell = (use: Use | undefined): string =>
  use ? `${use.ms.toFixed(0)} (${use.wakeUps.toFixed(0)})` : '';

async function addBranches({ root }: AuroraCluster): Promise<void> {
  say(`making ${branches} branches`);
  const from = { name: 'main', moment: null };
  for (let i = 0; i < branches; i++)
    await createBranch({ root, name: `idle-${i}`, from, expiresAt: null, isAwaited: true, progress: say });
  await sleep(BRANCH_IDLE_MS + HEAP_RETURN_MS);
}

/** Counts the branches that each node holds. */
function branchesHeld({ root }: AuroraCluster): Promise<number[]> {
  return withNodes(root, 'benchmark', async (nodes) =>
    (await nodes.askAllSettled((client) => client.branches())).map(({ value }) => value?.length ?? 0),
  );
}

const machine = describeMachine();
await onBench(async (bench) => {
  // Stand-by processes are part of what users run.
  process.env['AURORA_RESTART'] = 'on';
  process.env['AURORA_STORAGE_SETTINGS'] = JSON.stringify({ branches: { idleMs: BRANCH_IDLE_MS } });
  const postgres = await bench.postgres({ settings: DEFAULT_SETTINGS });
  const cluster = await bench.cluster({ settings: DEFAULT_SETTINGS });
  const storage = storageRows(cluster);
  const [running, plain] = await Promise.all([
    watch('a cluster with a compute', { ...storage, ...computeRows(cluster) }),
    watch('plain PostgreSQL', { postgres: () => withChildren(postgres.primary.pid) }),
  ]);
  await cluster.stopPrimary();
  const alone = await watch('its storage nodes alone', storage);
  await addBranches(cluster);
  const branched = await watch('them with branches', storage);
  const held = await branchesHeld(cluster);
  const minutes = [running, alone, branched];
  print(
    `Machine: ${machine} Milliseconds of processor time (and wake-ups) in an idle minute, from ${seconds} s.`,
    table(
      ['', 'with a compute', 'without', `without, ${branches} branches`],
      [
        ...[...running.keys()].map((name) => [name, ...minutes.map((minute) => cell(minute.get(name)))]),
        ['**all**', ...minutes.map((minute) => cell(total(minute)))],
        ['plain PostgreSQL', cell(total(plain)), '', ''],
      ],
    ),
    judge([
      [`under ${GOAL_MS.compute} ms with a compute`, total(running).ms < GOAL_MS.compute],
      [`under ${GOAL_MS.storage} ms without`, total(alone).ms < GOAL_MS.storage],
      [
        `under ${GOAL_MS.storage} ms with ${branches} branches on each node`,
        total(branched).ms < GOAL_MS.storage && held.every((count) => count === branches),
      ],
    ]),
  );
});
