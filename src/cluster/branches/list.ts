/** The list of branches, with their servers and sizes. */
import type { BranchStatus } from '../../net/node-status.js';
import { asleepSince } from '../computes/sleep.js';
import { Cluster } from '../directory/cluster.js';
import { clusterLayout } from '../directory/layout.js';
import { computePid } from '../directory/running.js';
import { ASK_TIMEOUT_MS, withNodes } from '../status/node-clients.js';
import { deleteExpired } from './delete.js';
import { followBranches } from './hosts.js';
import { homeOf } from './branch-directory.js';
import { BranchRegistry, MAIN, type Branch } from './registry.js';

export interface ListedBranch extends Branch {
  /** Name of the branch that it was made from; null when that is gone. */
  readonly parent: string | null;
  /** For every command's -D. */
  readonly directory: string;
  /** Pid of its primary; null while it does not run. */
  readonly pid: number | null;
  readonly port: number | null;
  /** ISO 8601; null unless its primary is asleep. */
  readonly asleepSince: string | null;
  /** Disk space of its unshared data, on the node where that is largest; null: no node reports it. */
  readonly bytes: number | null;
}

/** Lists the branches by name, after deleting expired ones. Throws CLUSTER_MISSING. */
export async function listBranches(root: string, warn: (line: string) => void): Promise<ListedBranch[]> {
  const home = homeOf(root);
  await followBranches(home);
  await deleteExpired(home, warn);
  const all = BranchRegistry.use(home, (registry) =>
    registry.all.map((branch) => ({ branch, directory: registry.directory(branch) })),
  );
  if (all.length === 0) return [];
  const sizes = await sizesOf(home);
  const mainId = Cluster.use(home, ({ manifest }) => manifest.volume.volumeId);
  const names = new Map([
    [mainId, MAIN],
    ...all.map(({ branch }) => [branch.volumeId, branch.name] as const),
  ]);
  const listed = all.map(async ({ branch, directory }) => ({
    ...branch,
    parent: names.get(branch.parentId) ?? null,
    directory,
    bytes: sizes.get(branch.volumeId) ?? null,
    ...(branch.state === 'ready' ? await primaryOf(directory) : NO_PRIMARY),
  }));
  return Promise.all(listed);
}

/** Throws BRANCH_UNKNOWN, and as listBranches. */
export async function showBranch(
  root: string,
  name: string,
  warn: (line: string) => void,
): Promise<ListedBranch> {
  if (name === MAIN) return showMain(homeOf(root));
  const found = (await listBranches(root, warn)).find((branch) => branch.name === name);
  if (found) return found;
  throw BranchRegistry.use(homeOf(root), (registry) => registry.unknown(name));
}

async function showMain(home: string): Promise<ListedBranch> {
  await followBranches(home);
  const { main, parent } = BranchRegistry.use(home, ({ main, all }) => ({
    main,
    parent: all.find(({ volumeId }) => volumeId === main.parentId)?.name ?? null,
  }));
  const answers = await withNodes(home, 'branch get', (nodes) =>
    nodes.askAllSettled((client) => client.status(ASK_TIMEOUT_MS)),
  );
  const sizes = answers.flatMap(({ value }) =>
    value?.vacuum.disk ? value.vacuum.disk.logBytes + value.vacuum.disk.pagesBytes : [],
  );
  const bytes = sizes.length === 0 ? null : Math.max(...sizes);
  return { ...main, parent, directory: home, bytes, ...(await primaryOf(home)) };
}

const NO_PRIMARY = { pid: null, port: null, asleepSince: null };

async function primaryOf(directory: string): Promise<Pick<ListedBranch, keyof typeof NO_PRIMARY>> {
  const { primary, volume } = Cluster.use(directory, ({ manifest: { computes, volume } }) => ({
    primary: computes[0],
    volume,
  }));
  if (!primary) return NO_PRIMARY;
  const { name, port } = primary;
  return {
    pid: computePid(clusterLayout(directory), name),
    port,
    asleepSince: await asleepSince(volume, name),
  };
}

async function sizesOf(home: string): Promise<Map<string, number>> {
  return withNodes(home, 'branch list', async (nodes) => {
    const answers = await nodes.askAllSettled((client) => client.branches(ASK_TIMEOUT_MS));
    const sizes = new Map<string, number>();
    const states: BranchStatus[] = answers.flatMap(({ value }) => value ?? []);
    for (const { volumeId, bytes } of states) sizes.set(volumeId, Math.max(bytes, sizes.get(volumeId) ?? 0));
    return sizes;
  });
}
