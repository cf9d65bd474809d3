/**
 * Lets rebuilt storage nodes vote again in volumes that have no writer: main and the branches that are stopped or asleep.
 * Only a writer can vouch for a node's WAL (engine/quorum/disk-generations.ts). Without one, nodes that lose their disks
 * one after the other would leave such a volume with no voter.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { ignoring, isDbError } from '../base/errors.js';
import { quorumOf } from '../engine/quorum/index.js';
import { rebuildText } from '../net/node-problems.js';
import type { NodeStatus } from '../net/node-status.js';
import { ensureDirectory, homeOf, removeDirectory } from './branches/registry/branch-directory.js';
import { syncBranches } from './branches/registry/hosts.js';
import { MAIN, readRegistry } from './branches/registry/registry.js';
import { suspendCompute } from './computes/sleep.js';
import type { Operation } from './operation/operation.js';
import { Cluster } from './records/cluster.js';
import { clusterLayout } from './directory/layout.js';
import { whileChanging, whileNaming } from './directory/lock.js';
import { statusesOf } from './members/steps.js';
import { AnyWriter } from './spread/any-writer.js';
import { syncMembers } from './status/sync-members.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from './connections/node-clients.js';

const POLL_MS = 100;
const SUSPEND_MS = 3000;

/**
 * Returns the names of the branches in which all nodes that answer vote now, and warns of the others. `timeoutMs` is for
 * each volume. Throws INSPECT_NO_NODE.
 */
export async function rejoinVolumes({ root, timeoutMs, warn }: Operation): Promise<string[]> {
  const home = homeOf(root);
  await syncBranches(home);
  const rejoined: string[] = [];
  for (const volumeId of await volumesWithLearners(home))
    try {
      await inVolume(home, volumeId, async (name, directory) => {
        const obstacle = await rejoin(home, directory, timeoutMs);
        if (obstacle === null) rejoined.push(name);
        else warn(`branch "${name}": ${obstacle}`);
      });
    } catch (err) {
      if (!isDbError(err)) throw err;
      warn(`volume ${volumeId}: ${err.message}`);
    }
  return rejoined;
}

function volumesWithLearners(home: string): Promise<Set<string>> {
  return Cluster.use(home, (cluster) => {
    const { volumeId } = cluster.manifest.cluster.firstVolume;
    return withNodes(home, { clientId: 'rejoin', volumeId }, async (nodes) => {
      await syncMembers(cluster, nodes);
      const answers = await nodes.ask((client) => client.status(ASK_TIMEOUT_MS));
      return new Set(answers.flatMap(({ value }) => value?.lacksVoteIn ?? []));
    });
  });
}

/**
 * Runs `work` with the volume's name and the directory of its computes. A volume may have no name, if the host that
 * was making it was lost. It still gets its votes, or the node would never count as whole.
 */
async function inVolume(
  home: string,
  volumeId: string,
  work: (name: string, directory: string) => Promise<void>,
): Promise<void> {
  const layout = clusterLayout(home);
  const entryNow = () => readRegistry(home).entry(volumeId);
  if (entryNow()?.branch?.id === MAIN) return work(MAIN, home);
  const directory = await whileChanging(layout, () =>
    whileNaming(layout, () => ensureDirectory(home, volumeId)),
  );
  try {
    await work(entryNow()?.branch?.name ?? volumeId, directory);
  } finally {
    await whileNaming(layout, async () => entryNow() ?? removeDirectory(directory));
  }
}

/** Returns what is still in the way, or null. */
function rejoin(home: string, directory: string, timeoutMs: number): Promise<string | null> {
  return Cluster.use(directory, (cluster) =>
    // These connections also keep a branch open on all nodes, so that the learner can reach its peers there.
    withNodes(directory, 'rejoin', async (nodes) => {
      await syncMembers(cluster, nodes);
      const writer = new AnyWriter(directory);
      try {
        // The lock keeps the election away from a restore or a reset, which has a writer of its own.
        const ensure = (): Promise<void> => whileChanging(clusterLayout(home), () => writer.ensure());
        return await awaitVotes(cluster, nodes, ensure, performance.now() + timeoutMs);
      } finally {
        await writer.close();
        // Otherwise a rebuild would leave hundreds of servers running. One that has found a client stays awake.
        if (writer.hasWoken)
          await suspendCompute(directory, 'primary', SUSPEND_MS).catch(ignoring('COMPUTE_BUSY'));
      }
    }),
  );
}

async function awaitVotes(
  { manifest }: Cluster,
  nodes: NodeClients,
  ensureWriter: () => Promise<void>,
  deadline: number,
): Promise<string | null> {
  const { voters, electQuorum, rejoinQuorum } = quorumOf(manifest.configuration);
  for (; ; await sleep(POLL_MS)) {
    const statuses = [...(await statusesOf(nodes)).values()].filter(({ id }) => voters.includes(id));
    const learners = statuses.filter(({ learnerReason }) => learnerReason === 'amnesia');
    const [voting, needed] = [
      statuses.filter(({ voter }) => voter).length,
      Math.max(electQuorum, rejoinQuorum),
    ];
    if (voting < needed) return `only ${voting} storage nodes answer and vote, and ${needed} are needed`;
    if (learners.length === 0) return null;
    if (!learners.some(hasPages) || performance.now() > deadline)
      return learners.map((node) => `storage node ${node.id}: ${rebuildText(node)}`).join('; ');
    await ensureWriter();
  }
}

function hasPages({ rebuild }: NodeStatus): boolean {
  return rebuild?.state === 'following';
}
