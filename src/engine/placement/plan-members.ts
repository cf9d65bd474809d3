/** What the balancer knows about the members when it plans, and the rules about members that are away. */
import { shortBelow } from './disk-room.js';
import type { GroupMask } from './group-mask.js';
import { namedGroups, type Placement } from './placement.js';

export interface PlanMember {
  readonly id: string;
  /** '' if it has none. */
  readonly zone: string;
  readonly host: string;
  readonly voter: boolean;
  /** Null if it answers. Otherwise the time for which it has been dead: 0 until gossip agrees. */
  readonly deadMs: number | null;
  /** It answers, has the common part, and applies WAL. False while it is being rebuilt or its disk is full. */
  readonly isReady: boolean;
  /** The disk of its pages; null if that is not known. */
  readonly disk: PlanDisk | null;
  /** The groups that it serves in every volume, and in at least one. Ignored unless it answers. */
  readonly heldInAll: GroupMask;
  readonly heldInAny: GroupMask;
  /** The groups that it copied so recently that it lacks part of their history. */
  readonly recent: GroupMask;
}

export interface PlanDisk {
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** The node stops writing when less than this is free. */
  readonly reserveBytes: number;
}

/** What the rules about outages need to know of a member. */
type Presence = Pick<PlanMember, 'id' | 'zone' | 'voter' | 'deadMs'>;

export function isAway({ deadMs }: Presence): boolean {
  return deadMs !== null;
}

/** Whether it answers, but accepts no WAL for lack of disk space. It resumes at a little more than its reserve. */
export function isFull(member: PlanMember): boolean {
  return !member.isReady && isShort(member);
}

/** Whether it answers, but has too little disk space to copy groups. */
export function isShort(member: PlanMember): boolean {
  return !isAway(member) && member.disk !== null && member.disk.freeBytes < shortBelow(member.disk);
}

/** Whether it has been dead for long enough to be replaced. */
export function isOverdue({ deadMs }: Pick<PlanMember, 'deadMs'>, { replaceAfterMs }: Placement): boolean {
  return deadMs !== null && deadMs > 0 && deadMs >= replaceAfterMs;
}

/**
 * Says why no dead node may be replaced now; null if they may. Many nodes at once are more likely cut off than lost,
 * and copying their pages would fill the other disks.
 */
export function outageOf(placement: Placement, members: readonly Presence[]): string | null {
  const zone = lostZone(placement, members);
  if (zone !== null) return `all of zone ${zone} is away`;
  const missed = missedMembers(placement, members).length;
  const counted = missed + members.filter((member) => !isAway(member)).length;
  return 3 * missed > counted ? `${missed} of the ${counted} nodes are away` : null;
}

/** A zone of which no node answers; null if there is none. */
export function lostZone(placement: Placement, members: readonly Presence[]): string | null {
  const isLost = ({ zone }: Presence): boolean =>
    zone !== '' && members.every((member) => member.zone !== zone || isAway(member));
  return missedMembers(placement, members).find(isLost)?.zone ?? null;
}

/** The members that are away, except those that are being removed or have handed over everything. */
function missedMembers(placement: Placement, members: readonly Presence[]): Presence[] {
  return members.filter(
    (member) =>
      isAway(member) &&
      !placement.draining.includes(member.id) &&
      (member.voter || namedGroups(placement, member.id).length > 0),
  );
}

/** "node 4", "nodes 4, 5". */
export function nodesText(nodes: readonly { readonly id: string }[]): string {
  return `${nodes.length === 1 ? 'node' : 'nodes'} ${nodes.map(({ id }) => id).join(', ')}`;
}
