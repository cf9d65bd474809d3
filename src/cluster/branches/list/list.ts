/** The list of branches, with their servers and sizes. */
import type { BranchStatus } from '../../../net/node-status.js';
import { asleepSince } from '../../computes/sleep.js';
import { Cluster } from '../../records/cluster.js';
import { clusterLayout } from '../../directory/layout.js';
import { computePid } from '../../directory/running.js';
import { ASK_TIMEOUT_MS, withNodes } from '../../connections/node-clients.js';
import { accessAt, addressElsewhere, addressHere, type AccessOptions } from '../access.js';
import { deleteExpired } from '../delete/delete.js';
import { syncBranches } from '../registry/hosts.js';
import { homeOf } from '../registry/branch-directory.js';
import { directoryOf, MAIN, readRegistry, type Branch, type BranchRegistry } from '../registry/registry.js';
import { shownBranch, type ShownBranch } from '../registry/shown.js';
import type { Connection } from '../url.js';

export interface ListedBranch extends ShownBranch {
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

/** The three fields are null for an unfinished branch, and on a host that knows no server of the branch. */
export interface BranchDetails extends ListedBranch {
  /** For libpq, pg and postgres.js. It includes the branch's own password, if it has one. */
  readonly url: string | null;
  /** The same for JDBC. */
  readonly jdbcUrl: string | null;
  readonly connection: Connection | null;
}

/** Lists the branches by name, after deleting expired ones. Throws CLUSTER_MISSING. */
export async function listBranches(root: string, warn: (line: string) => void): Promise<ListedBranch[]> {
  const home = homeOf(root);
  await syncBranches(home);
  await deleteExpired(home, warn);
  const registry = readRegistry(home);
  const { all } = registry;
  if (all.length === 0) return [];
  const sizes = await sizesOf(home);
  const listed = all.map(async (branch) => ({
    ...withParent(registry, branch),
    directory: directoryOf(home, branch),
    bytes: sizes.get(branch.volumeId) ?? null,
    ...(branch.state === 'ready' ? await primaryOf(directoryOf(home, branch)) : NO_PRIMARY),
  }));
  return Promise.all(listed);
}

/** Throws BRANCH_UNKNOWN, and as listBranches. */
export async function showBranch(
  root: string,
  name: string,
  warn: (line: string) => void,
  wanted: AccessOptions = {},
): Promise<BranchDetails> {
  const branch = await findListed(root, name, warn);
  const { directory, state } = branch;
  const address = state === 'ready' ? ((await addressElsewhere(directory)) ?? addressHere(directory)) : null;
  const access = address
    ? accessAt(directory, address, wanted)
    : { url: null, jdbcUrl: null, connection: null };
  return { ...branch, ...access };
}

async function findListed(root: string, name: string, warn: (line: string) => void): Promise<ListedBranch> {
  if (name === MAIN) return showMain(homeOf(root));
  const found = (await listBranches(root, warn)).find((branch) => branch.name === name);
  if (found) return found;
  throw readRegistry(homeOf(root)).unknown(name);
}

async function showMain(home: string): Promise<ListedBranch> {
  await syncBranches(home);
  const registry = readRegistry(home);
  const statuses = await withNodes(home, 'branch get', (nodes) => nodes.liveStatuses());
  const sizes = statuses.flatMap(({ vacuum: { disk } }) => (disk ? disk.logBytes + disk.pagesBytes : []));
  const bytes = sizes.length === 0 ? null : Math.max(...sizes);
  return { ...withParent(registry, registry.main), directory: home, bytes, ...(await primaryOf(home)) };
}

function withParent(registry: BranchRegistry, branch: Branch): ShownBranch & Pick<ListedBranch, 'parent'> {
  const shown = shownBranch(registry, branch);
  return { ...shown, parent: registry.holderOf(shown.parentId)?.name ?? null };
}

const NO_PRIMARY = { pid: null, port: null, asleepSince: null };

async function primaryOf(directory: string): Promise<Pick<ListedBranch, keyof typeof NO_PRIMARY>> {
  const { volume, computes } = Cluster.read(directory);
  if (!computes[0]) return NO_PRIMARY;
  const { name, port } = computes[0];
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
