/** The parts of bench -- scale in which pages move: a node is added to six, and a node dies. */
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { clusterLayout, storageDir } from '../src/cluster/directory/layout.js';
import { withNodes, type NodeClients } from '../src/cluster/connections/node-clients.js';
import { errorMessage } from '../src/base/errors.js';
import { groupsIn } from '../src/engine/placement/group-mask.js';
import { inspectPlacement } from '../src/inspect/placement/inspect.js';
import type { PlacedNode } from '../src/inspect/placement/report.js';
import { processOf, signalTo } from '../src/base/daemon/signals.js';
import type { NodeStatus } from '../src/net/node-status.js';
import { PAGES_DIRECTORY } from '../src/storage/directories.js';
import { DirectoryUse } from '../src/storage/volume/disk.js';
import type { BuildCluster } from '../lab/servers/build-cluster.js';
import { processorMs, useOf } from '../lab/servers/processor-time.js';
import { say, secondsText, table, type Goal } from './benchmark.js';
import type { ScaleTable } from './scale-table.js';

export const COPIES = 3;
/** Two runs of the same build differ by about this factor. */
export const NOISE = 1.05;
const TIMEOUT_MS = 900_000;
const POLL_MS = 500;
const SPACE_BACK = { share: 0.8, withinMs: 300_000 };
/** Between two queries while a node is dead. */
const QUERY_PAUSE_MS = 20;

/** A part's table, and its goals. */
export interface Finding {
  readonly text: string;
  readonly goals: readonly Goal[];
}

export const atMost = (what: string, limit: number, value: number): Goal => [
  `${what}, at most ${limit}: ${value.toFixed(2)}`,
  value <= limit,
];
export const nodesMs = ({ nodePids }: BuildCluster): number => useOf(nodePids).ms;
export const mbText = (bytes: number): string => (bytes / 1e6).toFixed(0);
export const sum = (numbers: readonly number[]): number => numbers.reduce((a, b) => a + b, 0);
export const nodeIds = (count: number): string[] => Array.from({ length: count }, (_, i) => String(i + 1));
export const nodeDir = (root: string, id: string): string => storageDir(clusterLayout(root), id);

/** The size of the files in each node's page store. */
export function pagesBytes({ root }: BuildCluster, ids: readonly string[]): Promise<number[]> {
  return Promise.all(
    ids.map((id) => new DirectoryUse(path.join(nodeDir(root, id), PAGES_DIRECTORY)).bytes()),
  );
}

/** Waits until no move is left and no group lacks copies. */
export async function settledNodes({ root }: BuildCluster): Promise<PlacedNode[]> {
  const wait = { timeoutMs: TIMEOUT_MS, onWait: (): void => undefined };
  return (await inspectPlacement(root, { wait })).report.nodes;
}

async function liveStatuses(nodes: NodeClients): Promise<NodeStatus[]> {
  return (await nodes.ask((client) => client.status())).flatMap(({ value }) => value ?? []);
}

/** Polls the live nodes until `isDone`, and returns their last statuses. */
function watch(
  { root }: BuildCluster,
  what: string,
  isDone: (statuses: NodeStatus[]) => boolean,
): Promise<NodeStatus[]> {
  return withNodes(root, 'bench', async (nodes) => {
    for (
      const deadline = performance.now() + TIMEOUT_MS;
      performance.now() < deadline;
      await sleep(POLL_MS)
    ) {
      const statuses = await liveStatuses(nodes);
      if (isDone(statuses)) return statuses;
    }
    throw new Error(`${what} within ${TIMEOUT_MS / 1000} s`);
  });
}

const statusesOf = ({ root }: BuildCluster): Promise<NodeStatus[]> => withNodes(root, 'bench', liveStatuses);
const copiedBytes = (statuses: readonly NodeStatus[]): number =>
  sum(statuses.map(({ moves }) => moves!.copiedBytes));
const heldGroups = (statuses: readonly NodeStatus[]): number =>
  sum(statuses.map(({ moves }) => groupsIn(moves?.heldInAll ?? '').length));
const processorSeconds = (statuses: readonly NodeStatus[]): number =>
  sum(statuses.map(({ pid }) => processorMs(pid))) / 1000;

/** Adds a seventh node to an idle cluster, and waits for the others' space. */
export async function addSeventh(cluster: BuildCluster): Promise<Finding> {
  const old = nodeIds(6);
  const ofOld = <T extends { id: string }>(all: readonly T[]): T[] =>
    all.filter(({ id }) => old.includes(id));
  const heldBytes = (nodes: readonly PlacedNode[]): number =>
    sum(ofOld(nodes).map((node) => node.heldBytes!));
  const heldBefore = heldBytes(await settledNodes(cluster));
  const [before, diskBefore] = [await statusesOf(cluster), sum(await pagesBytes(cluster, old))];
  const usedBefore = processorSeconds(before);
  await cluster.aurora('storage', 'add', '7');
  await watch(cluster, 'no group was dropped', (all) => heldGroups(ofOld(all)) < heldGroups(before));
  const droppedAtMs = performance.now();
  const droppedBytes = diskBefore * (1 - heldBytes(await settledNodes(cluster)) / heldBefore);
  const back = async (): Promise<number> => (diskBefore - sum(await pagesBytes(cluster, old))) / droppedBytes;
  const sinceDropMs = (): number => performance.now() - droppedAtMs;
  while ((await back()) < SPACE_BACK.share && sinceDropMs() < SPACE_BACK.withinMs) await sleep(POLL_MS);
  const backMs = sinceDropMs();
  await cluster.findProcesses();
  await cluster.rest(2000);
  const [after, backShare] = [await statusesOf(cluster), await back()];
  const seventh = after.filter(({ id }) => !old.includes(id));
  const share = heldBefore / 7;
  const ratio = copiedBytes(seventh) / share;
  return {
    text: table(
      ['A seventh node', ''],
      [
        ['its share, MB', mbText(share)],
        ['received, MB', mbText(copiedBytes(seventh))],
        ['moved between the other six, MB', mbText(copiedBytes(ofOld(after)) - copiedBytes(before))],
        ['its processor time, s', processorSeconds(seventh).toFixed(1)],
        ['that of each other node, s', ((processorSeconds(ofOld(after)) - usedBefore) / 6).toFixed(1)],
        ['dropped by the six, MB', mbText(droppedBytes)],
        ['of that, back in the end', backShare.toFixed(2)],
      ],
    ),
    goals: [
      [`a seventh node receives at most 1.2 times its share: ${ratio.toFixed(2)}`, ratio <= 1.2],
      [
        `80 % of dropped space is back within five minutes of the first drop: ${secondsText(backMs, 0)} s`,
        backMs < SPACE_BACK.withinMs,
      ],
    ],
  };
}

/** Kills a page node, while a compute with an empty disk reads and commits. */
export async function loseNode(cluster: BuildCluster, rows: ScaleTable): Promise<Finding> {
  const dead = '6';
  await cluster.aurora('storage', 'configure', '--replace-after', '10s');
  await settledNodes(cluster);
  await cluster.stopPrimary();
  await cluster.startPrimaryCold();
  const blocksBefore = await cluster.blocksServed();
  const all = await statusesOf(cluster);
  const before = all.filter(({ id }) => id !== dead);
  const usedBefore = processorSeconds(before);
  const over = new AbortController();
  const querying = query(cluster, rows, over.signal);
  signalTo(processOf(all.find(({ id }) => id === dead)!.pid), 'SIGKILL');
  // The last poll before the copying began, so that the rate is never overstated.
  let begunMs = performance.now();
  const isRestored = (statuses: NodeStatus[]): boolean => {
    const live = statuses.filter(({ id }) => id !== dead);
    if (copiedBytes(live) === copiedBytes(before)) begunMs = performance.now();
    const held = live.flatMap(({ moves }) => groupsIn(moves?.heldInAll ?? ''));
    const copies = Array.from({ length: all[0]!.holdings!.striping.groups }, () => 0);
    for (const group of held) copies[group]!++;
    return copies.every((count) => count >= COPIES);
  };
  const after = await watch(cluster, 'the copies have not returned', isRestored).finally(() => over.abort());
  const seconds = (performance.now() - begunMs) / 1000;
  const { queries, failed, longestMs } = await querying;
  const copied = copiedBytes(after) - copiedBytes(before);
  return {
    text: table(
      [`One of ${all.length} nodes dies`, ''],
      [
        ['copied again, MB', mbText(copied)],
        ['rate of all nodes together, MB/s', (copied / 1e6 / seconds).toFixed(1)],
        [
          'processor time of each live node, s',
          ((processorSeconds(after) - usedBefore) / after.length).toFixed(1),
        ],
        ['queries meanwhile', queries],
        ['blocks that they read from storage', (await cluster.blocksServed()) - blocksBefore],
        ['the longest, ms', longestMs.toFixed(0)],
      ],
    ),
    goals: [
      [`a dead node's copies return with no failed query: ${failed} of ${queries} failed`, failed === 0],
    ],
  };
}

async function query(
  cluster: BuildCluster,
  rows: ScaleTable,
  signal: AbortSignal,
): Promise<{ queries: number; failed: number; longestMs: number }> {
  const found = { queries: 0, failed: 0, longestMs: 0 };
  const client = await cluster.client();
  for (; !signal.aborted; await sleep(QUERY_PAUSE_MS)) {
    const begun = performance.now();
    await rows.visit(client).catch((err: unknown) => {
      if (found.failed++ === 0) say(`a query failed: ${errorMessage(err)}`);
    });
    found.queries++;
    found.longestMs = Math.max(found.longestMs, performance.now() - begun);
  }
  await client.end();
  return found;
}
