/** What helps when so many storage nodes are away or wiped that the cluster does not repair itself. */
import type { Placement } from '../../engine/placement/placement.js';
import { outageOf } from '../../engine/placement/plan-members.js';
import type { NodeStatus } from '../../net/node-status.js';
import type { StorageNodeInfo } from '../records/manifest.js';
import { shellWord } from '../../base/shell-word.js';
import type { NodeAnswer } from './node-clients.js';

/** A member of the volume, and its status if it has answered. */
export interface AskedMember {
  readonly id: string;
  /** '' if it has none. */
  readonly zone: string;
  readonly voter: boolean;
  /** Whether it runs on this host. */
  readonly isHere: boolean;
  readonly status: NodeStatus | null;
}

export function askedMembers(
  configured: readonly Pick<AskedMember, 'id' | 'zone' | 'voter'>[],
  nodes: readonly StorageNodeInfo[],
  answers: readonly NodeAnswer<NodeStatus>[],
): AskedMember[] {
  return configured.map(({ id, zone, voter }) => ({
    id,
    zone,
    voter,
    isHere: nodes.some((node) => node.id === id && node.dir !== ''),
    status: answers.find((answer) => answer.id === id)?.value ?? null,
  }));
}

/** `root`: the directory of the cluster or branch. */
export function wayOutWithoutQuorum(root: string): string {
  return `restore a backup, or save what the other nodes have, which may lack the last commits: aurora export -D NEWDIR --cluster ${shellWord(root)}`;
}

export function nodesText(ids: readonly string[]): string {
  return `storage node${ids.length === 1 ? '' : 's'} ${ids.join(', ')}`;
}

/** The voters that have lost their state, if they are a majority. The others are then too few to let them vote again. */
export function wipedMajority(members: readonly AskedMember[]): string[] {
  const voters = members.filter(({ voter }) => voter);
  const wiped = voters.filter(({ status }) => status?.learnerReason === 'amnesia');
  return 2 * wiped.length > voters.length ? wiped.map(({ id }) => id) : [];
}

/** Null unless a majority of the voters is away or wiped, so that the members cannot change. */
export function quorumHint(members: readonly AskedMember[], root: string): string | null {
  const wiped = wipedMajority(members);
  if (wiped.length > 0 && wiped.length === members.length)
    return `All storage nodes have lost their data, or the record of it. Restore a backup. If their WAL and pages are still there, this saves them instead: aurora export -D NEWDIR --cluster ${shellWord(root)}`;
  if (wiped.length > 0)
    return `Most voters have lost their data (${nodesText(wiped)}), and too few are left to let them vote again or to change the members. If that lasts, ${wayOutWithoutQuorum(root)}`;
  const voters = members.filter(({ voter }) => voter);
  const silent = voters.filter(({ status }) => status === null).map(({ id }) => id);
  const learners = voters.filter(({ status }) => status?.learnerReason === 'amnesia');
  if (2 * (silent.length + learners.length) <= voters.length) return null;
  return `Bring back ${nodesText(silent)}: the members cannot change without a majority of the voters. If the data is lost for good, ${wayOutWithoutQuorum(root)}`;
}

/** Null unless the balancer would leave the `awaited` nodes in place however long they stay away. */
export function outageHint(
  placement: Placement,
  members: readonly AskedMember[],
  awaited: readonly string[],
  home: string,
): string | null {
  const outage = outageOf(
    placement,
    members.map((member) => ({ ...member, deadMs: member.status ? null : 0 })),
  );
  if (outage === null) return null;
  // Voters first: until they are replaced, one more loss may stop all commits.
  const lost = members
    .filter(({ id }) => awaited.includes(id))
    .sort((a, b) => Number(b.voter) - Number(a.voter));
  const directory = `-D ${shellWord(home)}`;
  // A replacement is created on this host, whatever its zone is called.
  const commands = lost.map(
    ({ id, isHere }) => `aurora storage ${isHere ? 'replace' : 'remove'} ${id} ${directory}`,
  );
  const zones = new Set(lost.flatMap(({ zone, isHere }) => (isHere ? [] : zone)));
  const inZone = [...zones].flatMap((zone) => (zone === '' ? [] : ` with --zone ${zone}`)).join(' and');
  const join = zones.size === 0 ? '' : `, let new hosts join${inZone}, then`;
  return `Bring back ${nodesText(awaited)}: no node takes over while ${outage}. After a loss for good${join}: ${commands.join(' && ')}`;
}
