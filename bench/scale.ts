/**
 * npm run bench -- scale: what spreading the pages gains and costs, in bytes on disk and processor time for each node.
 * SCALE (30; 15 MB each, as in pgbench), PARTS ("six,commits,seventh,dead,nine"; "nine" needs root), EARLIER (a
 * directory with a build, or a commit: a cluster without a placement is compared with it), ROUNDS (3; of the load).
 * For commits: SECONDS_EACH (2), CLIENTS ("1,8"), COMMIT_ROUNDS (15; the median counts).
 * Prints Markdown, and fails if a goal is missed. docs/research/METHODS.md has the method.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { withNodes } from '../src/cluster/connections/node-clients.js';
import type { LabBench } from '../lab/servers/bench.js';
import type { BuildCluster, BuildOptions } from '../lab/servers/build-cluster.js';
import { LimitedDisks } from '../lab/servers/limited-disks.js';
import { DEFAULT_SETTINGS } from '../lab/servers/postgres-instance.js';
import { databaseBytes } from '../lab/servers/sessions.js';
import { median } from '../lab/statistics.js';
import { inTurns } from '../lab/turns.js';
import {
  describeMachine,
  judge,
  namesSetting,
  numberSetting,
  onBench,
  print,
  say,
  secondsText,
  table,
  type Goal,
} from './benchmark.js';
import { buildsToCompare } from './builds.js';
import { commits } from './scale-commits.js';
import {
  addSeventh,
  atMost,
  COPIES,
  loseNode,
  mbText,
  nodeDir,
  nodeIds,
  nodesMs,
  NOISE,
  pagesBytes,
  settledNodes,
  sum,
  type Finding,
} from './scale-moves.js';
import { ScaleTable } from './scale-table.js';

// This is about the nodes' work, which the page pool would spare them when pages are read again.
process.env['AURORA_POOL_SIZE'] ??= '0';

const MIB = 1024 * 1024;
const scale = numberSetting('SCALE', 30);
const tableBytes = scale * 15e6;
const parts = namesSetting('PARTS', ['six', 'commits', 'seventh', 'dead', 'nine']);
const rounds = numberSetting('ROUNDS', 3);
const [own, earlier] = buildsToCompare();

/** Autovacuum would run at an arbitrary time, also during another cluster's turn. */
const SETTINGS = { ...DEFAULT_SETTINGS, autovacuum: 'off' };
/** The table is loaded in parts of at most this size. */
const LOAD_BYTES = 16 * MIB;
/** The volume is this many times the size of a limited disk. */
const OVER_DISK = 1.5;
/** The defaults suit disks of many gigabytes: their WAL, reserve and memtables alone would fill these disks. */
const FOR_SMALL_DISKS = {
  retention: { timeMs: 1000, bytes: 8 * MIB },
  vacuum: { intervalMs: 500, passBytes: 4 * MIB, passMs: 1000 },
  disk: { reserveBytes: 8 * MIB },
  pages: { memtableBytes: 16 * MIB },
  logFileBytes: 4 * MIB,
};

interface Loaded {
  readonly name: string;
  readonly cluster: BuildCluster;
  readonly rows: ScaleTable;
  /** The nodes' processor time for the load, until they were idle. */
  loadMs: number;
  /** Of each node, after the load. */
  bytes: number[];
}

const findings: Finding[] = [];

function report(finding: Finding): void {
  findings.push(finding);
  say(`[${process.uptime().toFixed(0)} s]\n${finding.text}\n${judge(finding.goals)}`);
}

const spreadOver = (nodes: number): BuildOptions => ({
  initdb: [`--storage-nodes=${nodes}`, `--copies=${COPIES}`],
});
const loadMsEach = ({ loadMs, bytes }: Loaded): number => loadMs / bytes.length;

async function start(
  bench: LabBench,
  name: string,
  build: string,
  options: BuildOptions = {},
): Promise<Loaded> {
  say(`starting ${name}`);
  const cluster = await bench.clusterOf(build, SETTINGS, options);
  return { name, cluster, rows: await ScaleTable.create(cluster), loadMs: 0, bytes: [] };
}

/** The clusters take turns, so that a drift of the machine's speed falls on all alike. */
async function load(all: readonly Loaded[]): Promise<void> {
  const steps = Math.ceil(tableBytes / rounds / LOAD_BYTES);
  await inTurns(all, rounds, async (one, turn) => {
    const { name, cluster, rows } = one;
    const before = nodesMs(cluster);
    for (let step = 0; step < steps; step++) await rows.growBy(tableBytes / rounds / steps);
    await cluster.rest();
    one.loadMs += nodesMs(cluster) - before;
    say(`[${process.uptime().toFixed(0)} s] ${name}: loaded ${turn + 1} of ${rounds}`);
  });
  for (const one of all) one.bytes = await pagesBytes(one.cluster, nodeIds(one.cluster.nodePids.length));
}

/** Compares the nodes of `other` with those of `whole`, which hold everything. */
function sizesText(whole: Loaded, other: Loaded): string {
  const row = (one: Loaded): string[] => [
    one.name,
    ...[Math.max(...one.bytes), Math.min(...one.bytes), sum(one.bytes)].map(mbText),
    secondsText(loadMsEach(one)),
  ];
  const head = [
    'Pages on disk, MB',
    'fullest node',
    'emptiest',
    'all',
    "a node's processor time for the load, s",
  ];
  return table(head, [row(whole), row(other)]);
}

const fullestGoal = (whole: Loaded, { bytes }: Loaded, limit: number): Goal =>
  atMost(
    `the part of the pages on the fullest of ${bytes.length} nodes`,
    limit,
    Math.max(...bytes) / median(whole.bytes),
  );

/** Loads the table on nine nodes whose disks are too small for it, and reads from it with an empty cache. */
async function nine(bench: LabBench, whole: Loaded | null): Promise<Finding> {
  const disks = new LimitedDisks(Math.floor(tableBytes / OVER_DISK));
  const over = new AbortController();
  let peakBytes = 0;
  const sampling = (async (): Promise<void> => {
    for (; !over.signal.aborted; await sleep(100)) peakBytes = Math.max(peakBytes, disks.mostUsedBytes);
  })();
  const release = (): void => disks.release();
  bench.signal.addEventListener('abort', release);
  try {
    const one = await start(bench, 'nine nodes', own!.directory, {
      ...spreadOver(9),
      storage: FOR_SMALL_DISKS,
      beforeStart: (root) => Promise.resolve(nodeIds(9).forEach((id) => disks.limit(nodeDir(root, id)))),
    });
    const { cluster, rows } = one;
    say(`[${process.uptime().toFixed(0)} s] nine nodes: started`);
    await load([one]);
    await cluster.stopPrimary();
    await cluster.startPrimaryCold();
    const client = await cluster.client();
    for (let i = 0; i < 500; i++) await rows.visit(client);
    const ratio = (await databaseBytes(cluster)) / disks.bytes;
    const answers = await withNodes(cluster.root, 'bench', (nodes) => nodes.ask((node) => node.status()));
    const isWell = answers.every(({ value }) => value?.state === 'running');
    await cluster.stopAll();
    const use = `Each disk has ${mbText(disks.bytes)} MB; the fullest had ${mbText(peakBytes)} MB in use at its peak.`;
    return {
      text: whole ? `${sizesText(whole, one)}\n\n${use}` : use,
      goals: [
        ...(whole ? [fullestGoal(whole, one, 0.42)] : []),
        [
          `a volume 1.5 times the size of a disk runs on nine nodes: ${ratio.toFixed(2)}`,
          isWell && ratio >= OVER_DISK,
        ],
      ],
    };
  } finally {
    over.abort();
    await sampling;
    release();
  }
}

const has = (...some: typeof parts): boolean => some.some((part) => parts.includes(part));
const machine = describeMachine();

await onBench(async (bench) => {
  const { directory } = own!;
  const startWhole = (): Promise<Loaded> => start(bench, 'three nodes', directory);
  const startSix = (): Promise<Loaded> => start(bench, 'six nodes', directory, spreadOver(6));
  const startOld = async (): Promise<Loaded | null> =>
    earlier ? start(bench, 'earlier', earlier.directory) : null;
  // On clusters of their own: the garbage that commits leave would later count as space that a drop has freed.
  if (has('commits')) {
    const clusters = [await startWhole(), await startSix(), await startOld()] as const;
    report(await commits(bench, ...clusters));
    for (const one of clusters) await one?.cluster.stopAll();
  }
  const whole = has('six') ? await startWhole() : null;
  const old = has('six') ? await startOld() : null;
  const six = has('six', 'seventh', 'dead') ? await startSix() : null;
  await load([whole, old, six].filter((one) => one !== null));
  if (whole && six) {
    await settledNodes(six.cluster);
    report({ text: sizesText(whole, six), goals: [fullestGoal(whole, six, 0.6)] });
  }
  if (whole && old) {
    const what = "the nodes' processor time for the load without a placement, to earlier";
    report({ text: sizesText(whole, old), goals: [atMost(what, NOISE, whole.loadMs / old.loadMs)] });
  }
  for (const one of [whole, old]) await one?.cluster.stopAll();
  if (six && has('seventh')) report(await addSeventh(six.cluster));
  if (six && has('dead')) report(await loseNode(six.cluster, six.rows));
  await six?.cluster.stopAll();
  if (has('nine')) report(await nine(bench, whole));
});
print(
  `Machine: ${machine} Scale ${scale}: ${mbText(tableBytes)} MB.`,
  ...findings.map(({ text }) => text),
  judge(findings.flatMap(({ goals }) => goals)),
);
