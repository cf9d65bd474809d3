/**
 * Lets a storage node that was rebuilt vote again in every branch. That needs a writer (engine/quorum/disk-generations.ts),
 * and a branch that is stopped or asleep has none. Without this, hosts that lose their disks one after the other would
 * leave such a branch with no voter.
 */
import { syncBranches } from '../../cluster/branches/registry/hosts.js';
import { BranchRegistry } from '../../cluster/branches/registry/registry.js';
import { Cluster } from '../../cluster/directory/cluster.js';
import { AnyWriter } from '../../cluster/spread/any-writer.js';
import { ASK_TIMEOUT_MS, withNodes } from '../../cluster/status/node-clients.js';
import { isDbError } from '../../engine/errors.js';
import { withHint, withoutRepeats, type Say } from '../output.js';
import { pause } from '../pause.js';
import { readProgress, recordProgress } from './progress.js';

const ROUND_MS = 500;
/** Then the next branch has its turn: the node copies them in an order of its own. */
const TURN_MS = 15_000;

export function awaitsBranchVotes(root: string): boolean {
  const progress = readProgress(root);
  return progress?.step === 'member' && progress.awaitsBranches === true;
}

/** Returns when this host's nodes vote in all branches, or `stop` has fired. */
export async function regainBranchVotes(root: string, say: Say, stop: AbortSignal): Promise<void> {
  const done = new Set<string>();
  const sayOnce = withoutRepeats(say);
  do {
    try {
      await syncBranches(root);
      const { mainId, own } = Cluster.use(root, ({ manifest }) => ({
        mainId: manifest.cluster.mainId,
        own: manifest.storageNodes.filter(({ dir }) => dir !== '').map(({ id }) => id),
      }));
      const left = BranchRegistry.use(root, (registry) =>
        registry.volumes
          .filter(({ state, volumeId }) => state === 'ready' && volumeId !== mainId && !done.has(volumeId))
          .map((branch) => ({ ...branch, root: registry.directory(branch) })),
      );
      if (left.length === 0) return recordProgress(root, { step: 'member' });
      for (const branch of left) {
        const problem = await regainVote(branch.root, own, stop);
        if (stop.aborted) return;
        if (problem === null) done.add(branch.volumeId);
        else sayOnce(`waiting: this host does not count in branch "${branch.name}" yet: ${problem}`);
      }
    } catch (err) {
      if (!isDbError(err)) throw err;
      sayOnce(`waiting: the branches are not known yet: ${withHint(err)}`);
    }
  } while (await pause(ROUND_MS, stop));
}

/** Returns what is still in the way, or null. */
async function regainVote(root: string, own: readonly string[], stop: AbortSignal): Promise<string | null> {
  const writer = new AnyWriter(root);
  const deadline = performance.now() + TURN_MS;
  try {
    return await withNodes(root, 'serve', async (nodes) => {
      for (;;) {
        const answers = await nodes.askAllSettled(
          (client) => client.status(ASK_TIMEOUT_MS),
          ({ id }) => own.includes(id),
        );
        const learner = answers.find(({ value }) => value === null || value.learnerReason === 'amnesia');
        if (!learner) return null;
        const hasPages = learner.value?.rebuild?.state === 'following';
        if (hasPages) await writer.ensure();
        if (performance.now() > deadline || !(await pause(ROUND_MS, stop)))
          return learner.problem ?? (hasPages ? 'it waits for a writer' : 'its pages are being copied');
      }
    });
  } catch (err) {
    if (!isDbError(err)) throw err;
    return withHint(err);
  } finally {
    await writer.close();
  }
}
