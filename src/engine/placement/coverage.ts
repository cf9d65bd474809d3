/** How many copies each group of pages has, judged from what the storage nodes report. Every status shows this. */
import { allGroups, hasGroup, type GroupMask } from './group-mask.js';
import { holdsGroup, type HeldGroups } from './held-groups.js';
import { namedNodes, type Placement } from './placement.js';

/** The fields of a node's status for one volume that matter here. */
export interface HolderStatus {
  readonly state: string;
  readonly appliedLsn: number;
  readonly ingestError: object | null;
  /** Gossip does not carry these two. */
  readonly writeError?: string | null;
  readonly storeError?: string | null;
  readonly holdings?: HeldGroups | undefined;
  /** Without it, only this volume is judged. */
  readonly moves?:
    | { readonly state?: string; readonly heldInAll: GroupMask; readonly heldInAny: GroupMask }
    | undefined;
}

export interface CoveredMember {
  readonly id: string;
  /** Null if it does not answer. */
  readonly status: HolderStatus | null;
}

export interface GroupCoverage {
  readonly group: number;
  /** The nodes that should hold it. */
  readonly named: string[];
  /** The nodes that answer, and serve it in this volume. */
  readonly holders: string[];
  /** Its copies that follow the WAL, in the branch that has the fewest. */
  readonly copies: number;
  /**
   * unavailable: no node serves it in some branch; moving: it has its copies, but a node that answers has yet to
   * copy or to delete it. A copy that is kept only for its history does not count.
   */
  readonly state: 'ok' | 'moving' | 'lacks copies' | 'unavailable';
}

export interface Coverage {
  /** The placement's number of copies, even if there are fewer nodes. */
  readonly wanted: number;
  readonly groups: readonly GroupCoverage[];
  /** The groups with fewer copies than wanted, including the unavailable ones. */
  readonly lacking: readonly GroupCoverage[];
  readonly unavailable: readonly GroupCoverage[];
  /** The groups that a node has yet to copy or to delete, whether they lack copies or not. */
  readonly moving: readonly GroupCoverage[];
}

type LiveMember = CoveredMember & { readonly status: HolderStatus };

export function coverageOf(placement: Placement, members: readonly CoveredMember[]): Coverage {
  const wanted = placement.copies;
  const live = members.filter((member): member is LiveMember => member.status !== null);
  const current = live.filter(({ status }) => isIngesting(status));
  const moving: GroupCoverage[] = [];
  const groups = allGroups(placement.striping).map((group) => {
    const named = namedNodes(placement, group);
    const isMoving = live.some(({ id, status }) =>
      named.includes(id)
        ? extentOf(status, group) !== 'all'
        : status.moves?.state !== 'keeping' &&
          (extentOf(status, group) !== 'none' || hasGroup(status.holdings?.dropping ?? '', group)),
    );
    const copies = copiesOn(current, group, named);
    const holders = live.filter(({ status }) => holdsGroup(status, group)).map(({ id }) => id);
    // While all nodes answer, a branch without holders is one that they are still creating.
    const isLost =
      holders.length === 0 || (live.length < members.length && copiesOn(live, group, named) === 0);
    const lack = isLost ? 'unavailable' : copies < wanted ? 'lacks copies' : null;
    const covered = { group, named, holders, copies, state: lack ?? (isMoving ? 'moving' : 'ok') } as const;
    if (isMoving) moving.push(covered);
    return covered;
  });
  return {
    wanted,
    groups,
    lacking: groups.filter(({ copies }) => copies < wanted),
    unavailable: groups.filter(({ state }) => state === 'unavailable'),
    moving,
  };
}

function isIngesting({ state, ingestError, writeError, storeError }: HolderStatus): boolean {
  return state !== 'disk-full' && ingestError === null && !writeError && !storeError;
}

/** In how many of its volumes a node serves a group. */
function extentOf(status: HolderStatus, group: number): 'all' | 'some' | 'none' {
  const isHere = holdsGroup(status, group);
  if (!status.moves) return isHere ? 'all' : 'none';
  if (isHere && hasGroup(status.moves.heldInAll, group)) return 'all';
  return isHere || hasGroup(status.moves.heldInAny, group) ? 'some' : 'none';
}

/**
 * A group moves branch by branch, and its former holder drops it only where the new one has it. So two such
 * nodes that each hold it in some branches make one copy.
 */
function copiesOn(nodes: readonly LiveMember[], group: number, named: readonly string[]): number {
  const whole = nodes.filter(({ status }) => extentOf(status, group) === 'all');
  const partial = nodes.filter(({ status }) => extentOf(status, group) === 'some');
  const arriving = partial.filter(({ id }) => named.includes(id)).length;
  const here = nodes.filter(({ status }) => holdsGroup(status, group)).length;
  return Math.min(here, whole.length + Math.min(arriving, partial.length - arriving));
}
