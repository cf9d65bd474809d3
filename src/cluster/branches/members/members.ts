/**
 * Branches have the members of their cluster: each is held by the cluster's voting storage nodes. For a spread
 * cluster, see spread/branch-members.ts.
 */
import { DbError } from '../../../base/errors.js';
import type { Configuration } from '../../../engine/quorum/index.js';
import { whileAwake } from '../../computes/sleep.js';
import { operationOf, type OperationRequest } from '../../operation/operation.js';
import { Cluster } from '../../records/cluster.js';
import { branchDirectory } from '../../directory/layout.js';
import { addStorageNode, removeStorageNode, type ChangeOptions } from '../../members/change.js';
import { ASK_TIMEOUT_MS, withNodes } from '../../connections/node-clients.js';
import { withComputesIn } from '../../status/all-computes.js';
import { syncMembers } from '../../status/sync-members.js';
import { HistoryLoss } from './history-loss.js';
import { syncBranches } from '../registry/hosts.js';
import { directoryOf, MAIN, readRegistry } from '../registry/registry.js';
import { whileElected } from '../../computes/own-writer.js';

/** Runs a change of the cluster's members, and then changes those of its branches. */
export function withBranches<O extends ChangeOptions, R>(
  change: (options: O) => Promise<R>,
  options: O,
): Promise<R> {
  const run = (): Promise<R> =>
    change({ ...options, others: (without) => syncBranchVoters(options, without) });
  const idle = Cluster.use(options.root, ({ layout, manifest: { stored, served } }) =>
    served.volumeId === stored.volumeId ? null : branchDirectory(layout, stored.volumeId),
  );
  // The change needs a writer in the first volume, which has no server after a restore.
  return idle === null ? whileAwake(options.root, run) : withWriter({ ...options, root: idle }, run);
}

/**
 * Gives each branch the cluster's voters. `without`: a node that is about to be removed; data of a branch
 * that only it has must be elsewhere by then. Throws MEMBER_*, CLUSTER_*, QUORUM_LOST.
 */
async function syncBranchVoters(options: ChangeOptions, without?: string): Promise<void> {
  const { root: home, progress } = options;
  await syncBranches(home);
  const { configuration, firstId } = Cluster.use(home, ({ manifest: { stored } }) => ({
    configuration: stored.configuration,
    firstId: stored.volumeId,
  }));
  const entries = readRegistry(home).stored.filter(
    ({ state, volumeId }) => state === 'ready' && volumeId !== firstId,
  );
  if (without !== undefined && !options.force) await assertAllKnown(home, without);
  if (without !== undefined && progress) await new HistoryLoss(home, progress).warn(without);
  const wanted = configuration.members.filter(({ id, voter }) => voter && id !== without);
  for (const entry of entries) {
    const [name, root] = [entry.branch?.name, directoryOf(home, entry)];
    if (isAlike(differenceIn(root, wanted))) continue;
    // A command on another host may have changed its members.
    await Cluster.use(root, (branch) => withNodes(root, 'storage', (nodes) => syncMembers(branch, nodes)));
    const { joining, leaving } = differenceIn(root, wanted);
    if (isAlike({ joining, leaving })) continue;
    progress?.(
      name === undefined
        ? 'a former state, whose pages a branch still shares, follows'
        : `branch "${name}" follows`,
    );
    const change = { ...options, root, progress: undefined };
    // The computes in the cluster's own directory write in the main branch.
    await withWriter({ ...options, root: name === MAIN ? home : root }, async () => {
      for (const { id, host, port, zone } of joining)
        await addStorageNode({ ...change, id, zone, at: { host, port } });
      for (const { id } of leaving) await removeStorageNode({ ...change, id, deleteData: false });
    });
  }
}

type Members = Configuration['members'];
type Difference = Record<'joining' | 'leaving', Members>;

function differenceIn(root: string, wanted: Members): Difference {
  const { members } = Cluster.use(root, ({ manifest }) => manifest.configuration);
  return {
    joining: wanted.filter(({ id }) => !members.some((member) => member.id === id && member.voter)),
    leaving: members.filter(({ id }) => !wanted.some((member) => member.id === id)),
  };
}

const isAlike = ({ joining, leaving }: Difference): boolean => joining.length + leaving.length === 0;

/** As whileElected, but it does not fence a primary on another host. */
async function withWriter<T>(request: OperationRequest, work: () => Promise<T>): Promise<T> {
  const { root, timeoutMs } = operationOf(request);
  const runsElsewhere = await withComputesIn(root, async (_, all) =>
    all.some(({ role, isHere, isRunning }) => role === 'primary' && !isHere && isRunning),
  );
  return runsElsewhere ? whileAwake(root, work) : whileElected(root, timeoutMs, work);
}

/**
 * Checks that this host knows all branches on the nodes. An unknown branch cannot be changed, and would lose its
 * copy with the node. Throws MEMBER_BRANCHES.
 */
export async function assertAllKnown(home: string, node: string): Promise<void> {
  const ours = new Set(readRegistry(home).volumes.map(({ volumeId }) => volumeId));
  await withNodes(home, 'storage', async (nodes) => {
    const answers = await nodes.askAllSettled((client) => client.branches(ASK_TIMEOUT_MS));
    const others = new Set(
      answers
        .flatMap(({ value }) => value ?? [])
        .flatMap(({ volumeId }) => (ours.has(volumeId) ? [] : volumeId)),
    );
    if (others.size === 0) return;
    throw new DbError(
      'MEMBER_BRANCHES',
      `storage node ${node} has copies of ${others.size} branches that this host does not know`,
      {
        hint: 'Run "aurora branch list" on the host that made them, which announces them to the others. With --force the node is removed anyway, and those branches have one copy fewer.',
      },
    );
  });
}
