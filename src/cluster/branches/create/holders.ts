/**
 * Waits until a new branch of a spread cluster has enough holders of each group. A node's copy of the branch begins
 * with the groups whose history the node has at the branch's LSN. It fills the groups that it received later.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../../base/errors.js';
import { allGroups } from '../../../engine/placement/group-mask.js';
import { holdsGroup } from '../../../engine/placement/held-groups.js';
import { namedNodes } from '../../../engine/placement/placement.js';
import type { NodeStatus } from '../../../net/node-status.js';
import { announcedPlacement } from '../../placement/change-placement.js';
import { withNodes, type NodeAnswer, type NodeClients } from '../../connections/node-clients.js';

/** With fewer, the loss of one node would lose the branch. */
const HOLDERS = 2;
const ROUND_MS = 300;
/** The time limit for a wait during which no node copies anything. */
const STALL_MS = 60_000;

export interface NewCopies {
  /** The branch's directory. */
  readonly root: string;
  /** The nodes that have made their copy of it. */
  readonly made: readonly string[];
  /** The other members, and why they have not. */
  readonly missing: readonly NodeAnswer<unknown>[];
}

/** `parent`: connections to the parent volume. Throws MOMENT_TOO_OLD, BRANCH_NO_HOLDER, CLUSTER_TIMEOUT. */
export async function awaitHolders(
  parent: NodeClients,
  { root, made, missing }: NewCopies,
  progress: (line: string) => void,
): Promise<void> {
  const placement = await announcedPlacement(parent);
  if (!placement) return;
  const groups = allGroups(placement.striping);
  const statusesOf = (nodes: NodeClients): Promise<NodeStatus[]> =>
    nodes.liveStatuses(({ id }) => made.includes(id));
  const holders = (statuses: readonly NodeStatus[], group: number): string[] =>
    statuses.filter((status) => holdsGroup(status, group)).map(({ id }) => id);
  await withNodes(root, 'branch create', async (branch) => {
    for (let last = { state: '', atMs: 0, groups: 0 }; ; await sleep(ROUND_MS)) {
      const inBranch = await statusesOf(branch);
      const few = groups.filter((group) => holders(inBranch, group).length < HOLDERS);
      if (few.length === 0) return;
      const inParent = await statusesOf(parent);
      const lost = few.filter((group) => holders(inBranch, group).length === 0);
      if (lost.length > 0 && inBranch.length === made.length)
        throw noHolder(
          lost.length,
          missing,
          lost.every((group) => holders(inParent, group).length > 0),
        );
      // Only a node that is named for a group, and has it in the parent, fills it in the branch.
      const willFill = (group: number): boolean =>
        holders(inParent, group).some(
          (id) => namedNodes(placement, group).includes(id) && !holders(inBranch, group).includes(id),
        );
      const awaited = few.filter((group) => lost.includes(group) || willFill(group)).length;
      if (awaited === 0)
        return progress(`warning: ${few.length} groups of the branch's pages have only one copy so far`);
      if (awaited !== last.groups) progress(`waiting for a second copy of ${awaited} groups of pages`);
      const state = String([awaited, ...inParent.map(({ moves }) => moves?.copiedBytes)]);
      if (state !== last.state) last = { state, atMs: performance.now(), groups: awaited };
      if (performance.now() - last.atMs > STALL_MS)
        throw new DbError('CLUSTER_TIMEOUT', `${awaited} groups of the branch's pages get no second copy`, {
          hint: 'Check the storage nodes with: aurora inspect placement',
        });
    }
  });
}

/** `areHeldNow`: the parent has holders of all these groups, so only their history is missing. */
function noHolder(groups: number, missing: NewCopies['missing'], areHeldNow: boolean): DbError {
  const absent = missing.map(({ id, problem }) => `${id} (${problem})`).join(', ');
  if (areHeldNow)
    return new DbError(
      'MOMENT_TOO_OLD',
      `${groups} groups of pages have moved to other storage nodes since then, and their history is not available`,
      {
        hint: `Choose a later time.${absent === '' ? '' : ` These nodes could not take part: ${absent}`}`,
      },
    );
  return new DbError(
    'BRANCH_NO_HOLDER',
    `${groups} groups of pages are only on storage nodes that cannot make the branch: ${absent}`,
    { hint: 'Check them with: aurora storage status' },
  );
}
