/** Which changes of a spread cluster's members are allowed, and who gets a vote. These are pure functions. */
import { DbError } from '../../base/errors.js';
import type { Placement } from '../../engine/placement/placement.js';
import type { Member } from '../../engine/quorum/index.js';
import { assertEven, emptiestZone, isEven, zoneCounts, type Zoned } from '../members/zones.js';

/** The members of a spread cluster, and what is under way among them. */
export interface Roster {
  readonly members: readonly Pick<Member, 'id' | 'zone' | 'voter'>[];
  readonly placement: { readonly copies: number; readonly draining: readonly string[] };
  readonly adding: readonly string[];
}

const FORCE = 'or proceed anyway with --force.';

/** For a check inside a compare-and-swap, which must judge the placement that it is about to replace. */
export function rosterOf(members: Roster['members'], placement: Placement): Roster {
  return {
    members,
    placement,
    adding: members.filter(({ id }) => id === placement.adding).map(({ id }) => id),
  };
}

/** The members that the balancer may give pages to. */
export function staying({ members, placement, adding }: Roster): Roster['members'] {
  return members.filter(({ id }) => !placement.draining.includes(id) && !adding.includes(id));
}

function voters({ members }: Roster): Roster['members'] {
  return members.filter(({ voter }) => voter);
}

export function lacksVoters(roster: Roster): boolean {
  return voters(roster).length < roster.placement.copies;
}

/** The zone with the fewest votes if the new node gets one, and otherwise the one with the fewest nodes. */
export function zoneOfNewNode(roster: Roster): string {
  const zones = zoneCounts(roster).keys();
  return emptiestZone({ members: lacksVoters(roster) ? voters(roster) : staying(roster) }, zones);
}

/** Checks a further vote in `zone`. Throws MEMBER_UNEVEN. */
export function assertVoteFits(roster: Roster, zone: string): void {
  assertEven({ members: voters(roster) }, { members: [...voters(roster), { zone }] });
}

/** Throws MEMBER_UNEVEN if the loss of one zone would take more votes than now. */
export function assertVoteMayPass(roster: Roster, from: string, zone: string): void {
  if (mayPass(roster, from, zone)) return;
  throw new DbError('MEMBER_UNEVEN', `zone ${zone} would have more votes than any zone has now`, {
    hint: `Choose a node in the zone of node ${from}, ${FORCE}`,
  });
}

function mayPass(roster: Roster, from: string, zone: string): boolean {
  const most = (members: readonly Zoned[]): number => Math.max(0, ...zoneCounts({ members }).values());
  return (
    zone === '' ||
    most([...voters(roster).filter(({ id }) => id !== from), { zone }]) <= Math.max(1, most(voters(roster)))
  );
}

/**
 * Checks that the pages of node `id` have somewhere to go. `successor`: the node that is added in its place. Throws
 * MEMBER_TOO_FEW, MEMBER_UNEVEN.
 */
export function assertPagesFit(roster: Roster, id: string, successor?: Zoned): void {
  const { copies } = roster.placement;
  const others = staying(roster).filter((member) => member.id !== id);
  if (!successor && others.length < copies)
    throw new DbError(
      'MEMBER_TOO_FEW',
      `${others.length} storage nodes would be left for ${copies} copies of each page`,
      {
        hint: `Use "aurora storage replace ${id}", or add a node first, ${FORCE}`,
      },
    );
  const leaving = roster.members.filter((member) => member.id === id);
  const after = copiesInOneZone(successor ? [...others, successor] : others, copies);
  if (after <= copiesInOneZone([...others, ...leaving], copies)) return;
  throw new DbError('MEMBER_UNEVEN', `${after} copies of a page would be in one zone`, {
    hint: `Add a node in zone ${leaving[0]?.zone} first, ${FORCE}`,
  });
}

/** A removal that has begun was allowed for the present number of copies. Throws MEMBER_CHANGING. */
export function assertCopiesFit(roster: Roster, copies: number): void {
  const { members, placement } = roster;
  const leaving = members.find(({ id }) => placement.draining.includes(id));
  const left = staying(roster).length;
  if (!leaving || copies <= placement.copies || copies <= left) return;
  throw new DbError(
    'MEMBER_CHANGING',
    `storage node ${leaving.id} is being removed, which leaves ${left} nodes for ${copies} copies of each page`,
    {
      hint: `Take it back with "aurora storage add ${leaving.id}", or add another node first.`,
    },
  );
}

/** The most copies of a group that one zone has, if they are spread as well as possible. */
function copiesInOneZone(members: readonly Zoned[], copies: number): number {
  const counts = [...zoneCounts({ members }).values()];
  const zoneless = members.filter(({ zone }) => zone === '').length;
  const fit = (most: number): number => counts.reduce((sum, count) => sum + Math.min(count, most), zoneless);
  let most = 1;
  while (fit(most) < Math.min(copies, members.length)) most++;
  return most;
}

/**
 * Chooses the page node that gets the vote of node `id`, which leaves. Null: the vote goes with it. `isReady` tells
 * which nodes could vote now. Throws MEMBER_TOO_FEW and MEMBER_UNEVEN, unless `isForced`.
 */
export function heirOf(
  roster: Roster,
  id: string,
  isReady: (id: string) => boolean,
  isForced: boolean,
): string | null {
  const { zone } = roster.members.find((member) => member.id === id)!;
  const left = voters(roster).filter((member) => member.id !== id);
  const votesIn = (node: Zoned): number => left.filter((member) => member.zone === node.zone).length;
  const pageNodes = staying(roster).filter(({ voter }) => !voter);
  const [best] = pageNodes
    .filter((node) => isReady(node.id))
    .sort((a, b) => votesIn(a) - votesIn(b) || Number(b.zone === zone) - Number(a.zone === zone));
  if (best && mayPass(roster, id, best.zone)) return best.id;
  const hasSpare = left.length >= roster.placement.copies;
  if (hasSpare && isEven({ members: voters(roster) }, { members: left })) return null;
  if (isForced) return best?.id ?? null;
  if (best || hasSpare)
    throw new DbError(
      'MEMBER_UNEVEN',
      `no running page node in zone ${zone} can take the vote of node ${id}`,
      {
        hint: `Use "aurora storage replace ${id}", ${FORCE}`,
      },
    );
  throw new DbError('MEMBER_TOO_FEW', `no running page node can take the vote of node ${id}`, {
    hint: `Start one, or use "aurora storage replace ${id}", ${FORCE}`,
  });
}
