/** What every status says about a spread cluster: whether all pages have their copies, and what helps if not. */
import { coverageOf, type Coverage } from '../../engine/placement/coverage.js';
import { namedGroups, type Placement } from '../../engine/placement/placement.js';
import type { NodeStatus } from '../../net/node-status.js';
import { shellWord } from '../../base/shell-word.js';
import {
  askedMembers,
  nodesText,
  outageHint,
  quorumHint,
  type AskedMember,
} from '../connections/lost-nodes.js';
import { ASK_TIMEOUT_MS, type NodeAnswer, type NodeClients } from '../connections/node-clients.js';

/** The pages of a spread cluster. The numbers of groups cover all branches. */
export interface PlacementSummary {
  version: number;
  /** The number of nodes that each page should be on. */
  copies: number;
  /** The number of groups that the pages are divided into. */
  groups: number;
  /** Whether the balancer is paused. */
  paused: boolean;
  /** How long a node must be dead before others take over its groups and its vote. */
  replaceAfterMs: number;
  /** The copies of the group that has the fewest. */
  fewestCopies: number;
  /** Groups with too few copies, including the unavailable ones. */
  groupsLackingCopies: number;
  /** Groups that no node serves. Queries that need their pages wait or fail. */
  groupsUnavailable: number;
  /** Groups that a node has yet to copy or to delete. That alone is no problem. */
  groupsMoving: number;
  /** An estimate of the pages that the nodes have yet to copy, before compression. */
  bytesLeft: number;
  problem: string | null;
  /** The command that helps. */
  hint: string | null;
}

/** A storage node's part in a spread cluster. */
export interface NodeGroups {
  /** The groups that it serves; null when it cannot be asked. */
  held: number | null;
  /** The groups that it should hold. */
  named: number;
  /** Whether it is being emptied, to be removed. */
  draining: boolean;
}

export interface Spread {
  readonly placement: Placement;
  readonly members: readonly AskedMember[];
  readonly coverage: Coverage;
  readonly summary: PlacementSummary;
  groupsOf(nodeId: string): NodeGroups;
}

/**
 * Fetches the newest placement that the members know, and compares their statuses with it. Null, without a request,
 * if none has reported a placement.
 */
export async function askSpread(
  nodes: NodeClients,
  configured: readonly Pick<AskedMember, 'id' | 'zone' | 'voter'>[],
  statuses: readonly NodeAnswer<NodeStatus>[],
): Promise<Spread | null> {
  const knowing = statuses.filter(
    ({ id, value }) => value?.placementVersion !== undefined && configured.some((member) => member.id === id),
  );
  if (knowing.length === 0) return null;
  const answers = await nodes.askAllSettled(
    (client) => client.placement(ASK_TIMEOUT_MS),
    ({ id }) => knowing.some((member) => member.id === id),
  );
  const [newest] = answers.flatMap(({ value }) => value ?? []).sort((a, b) => b.version - a.version);
  if (!newest) return null;
  return spreadOf(newest, askedMembers(configured, nodes.members().nodes, statuses), nodes.home);
}

/** `home` is the cluster's directory, for the hint. */
export function spreadOf(placement: Placement, members: readonly AskedMember[], home: string): Spread {
  const coverage = coverageOf(placement, members);
  const { groups, lacking, unavailable, moving } = coverage;
  return {
    placement,
    members,
    coverage,
    summary: {
      version: placement.version,
      copies: placement.copies,
      groups: groups.length,
      paused: placement.isPaused,
      replaceAfterMs: placement.replaceAfterMs,
      fewestCopies: Math.min(...groups.map(({ copies }) => copies)),
      groupsLackingCopies: lacking.length,
      groupsUnavailable: unavailable.length,
      groupsMoving: moving.length,
      bytesLeft: members.reduce((sum, { status }) => sum + (status?.moves?.bytesLeft ?? 0), 0),
      problem: lackText(coverage),
      hint: lackHint(placement, coverage, members, home),
    },
    groupsOf: (nodeId) => ({
      held: members.some(({ id, status }) => id === nodeId && status)
        ? groups.filter(({ holders }) => holders.includes(nodeId)).length
        : null,
      named: namedGroups(placement, nodeId).length,
      draining: placement.draining.includes(nodeId),
    }),
  };
}

function lackText({ wanted, groups, lacking, unavailable }: Coverage): string | null {
  if (lacking.length === 0) return null;
  const some = ({ length }: readonly unknown[]): string => `${length} of ${groups.length} groups`;
  return unavailable.length > 0
    ? `${some(unavailable)} ${unavailable.length === 1 ? 'is' : 'are'} unavailable: no holder answers`
    : `${some(lacking)} ${lacking.length === 1 ? 'has' : 'have'} fewer than ${wanted} copies`;
}

function lackHint(
  placement: Placement,
  { wanted, lacking, unavailable }: Coverage,
  members: readonly AskedMember[],
  home: string,
): string | null {
  if (lacking.length === 0) return null;
  const { isPaused, draining } = placement;
  const directory = `-D ${shellWord(home)}`;
  const silent = members.filter(({ status }) => status === null).map(({ id }) => id);
  // A former holder may have the only copy, although the placement no longer names it.
  if (unavailable.length > 0 && silent.length > 0)
    return `Bring back ${nodesText(silent)}. Pages whose holders are all lost must be restored from a backup.`;
  const withoutQuorum = quorumHint(members, home);
  if (withoutQuorum !== null) return withoutQuorum;
  const awaited = silent.filter((id) => lacking.some(({ named }) => named.includes(id)));
  if (awaited.length === 0) {
    const resume = `aurora storage configure --balancer resume ${directory}`;
    const full = members.filter(({ status }) => status?.state === 'disk-full').map(({ id }) => id);
    if (full.length > 0) {
      const other = isPaused
        ? `let other nodes take over some pages: ${resume}`
        : `add a node that takes over some pages: aurora storage add ${directory}`;
      return `Free some disk space on ${nodesText(full)}, or ${other}`;
    }
    const missing = wanted - members.filter(({ id }) => !draining.includes(id)).length;
    if (missing > 0)
      return `Add ${missing === 1 ? 'a storage node' : `${missing} storage nodes`}: aurora storage add ${directory}`;
    return isPaused && lacking.some(({ named }) => named.length < wanted)
      ? `Resume the balancer: ${resume}`
      : `See what the nodes are copying: aurora inspect placement ${directory}`;
  }
  const inOutage = outageHint(placement, members, awaited, home);
  if (inOutage !== null) return inOutage;
  const bringBack = `Bring back ${nodesText(awaited)}`;
  if (members.length - silent.length < wanted)
    return `${bringBack}, or add a node: aurora storage add ${directory}`;
  return isPaused
    ? `${bringBack}, or let the others take over: aurora storage configure --balancer resume ${directory}`
    : `${bringBack}, or see when the others take over: aurora inspect placement ${directory}`;
}
