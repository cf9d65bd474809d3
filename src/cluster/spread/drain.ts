/** Empties a storage node of a spread cluster. The command only marks it and watches: the nodes move the pages. */
import { DbError } from '../../base/errors.js';
import { allGroups, groupsIn, hasGroup } from '../../engine/placement/group-mask.js';
import { namedGroups, namedNodes, type Placement } from '../../engine/placement/placement.js';
import { shortBytes } from '../../terminal/units.js';
import { statusesOf, type Statuses } from '../members/steps.js';
import {
  announcedPlacement,
  changePlacementWith,
  withPlacementAccess,
} from '../placement/change-placement.js';
import { syncMembers } from '../status/sync-members.js';
import { Cluster } from '../records/cluster.js';
import { memberTroubles, moveObstacles } from './obstacles.js';
import { rosterOf, staying, type Roster } from './rules.js';
import type { Session, SpreadState } from './session.js';

/** A node that is only restarting answers again within this time. */
const DEAD_MS = 5000;
/** Nodes wait for each other for a moment in every move, which is not worth a line. */
const STALLED_MS = 3000;

type Holdings = Pick<SpreadState, 'members' | 'statuses' | 'placement' | 'adding'>;

/** The groups that keep node `id` from leaving: those that it has, or if it is dead, those that lack copies. */
export function groupsLeft(state: Holdings, id: string): number[] {
  const { statuses, placement } = state;
  const all = allGroups(placement.striping);
  const status = statuses.get(id);
  if (!status) {
    const wanted = Math.min(placement.copies, staying(state).filter((member) => member.id !== id).length);
    // The copy of another dead node is made when that one is removed. Waiting for it here would block both.
    const needed = (group: number): number => {
      const silent = namedNodes(placement, group).filter((other) => other !== id && !statuses.has(other));
      return Math.max(1, Math.min(2, wanted), wanted - silent.length);
    };
    return all.filter((group) => otherHolders(statuses, id, group) < needed(group));
  }
  // With an older placement it could still begin to fill a group.
  if (!status.moves || (status.placementVersion ?? 0) < placement.version) return all;
  return [...new Set([...groupsIn(status.moves.heldInAny), ...namedGroups(placement, id)])];
}

function otherHolders(statuses: Statuses, id: string, group: number): number {
  return [...statuses.values()].filter(
    (other) => other.id !== id && hasGroup(other.moves?.heldInAll ?? '', group),
  ).length;
}

/** The number of groups that no running node but `id` has in all branches. */
function lastCopies({ statuses, placement }: Holdings, id: string): number {
  return allGroups(placement.striping).filter((group) => otherHolders(statuses, id, group) === 0).length;
}

/** Throws MEMBER_LAST, MEMBER_PAUSED. */
export function assertMayDrain(state: Holdings, id: string): void {
  const last = state.statuses.has(id) ? 0 : lastCopies(state, id);
  if (last > 0)
    throw new DbError(
      'MEMBER_LAST',
      `storage node ${id} does not answer, and no running node has ${last} groups of pages`,
      {
        hint: 'Start the nodes that are down. With --force the node is removed anyway, and pages that only it has are lost.',
      },
    );
  assertNotPaused(state, id);
}

function assertNotPaused(state: Holdings, id: string): void {
  if (!state.placement.isPaused || groupsLeft(state, id).length === 0) return;
  throw new DbError(
    'MEMBER_PAUSED',
    `the balancer is paused, so no other node would take the pages of node ${id}`,
    {
      hint: 'Resume it with "aurora storage configure --balancer resume", and run the command again.',
    },
  );
}

/** Whether a node that did not answer at first stays silent. Warns of pages that only it may have. */
export function staysDead({ home, waiter }: Session, state: SpreadState, id: string): Promise<boolean> {
  return withPlacementAccess(home, async ({ nodes }) => {
    let { statuses } = state;
    for (const endMs = performance.now() + DEAD_MS; !statuses.has(id) && performance.now() < endMs;) {
      await waiter.wait(`storage node ${id} does not answer`);
      statuses = await statusesOf(nodes);
    }
    if (statuses.has(id)) return false;
    const last = lastCopies({ ...state, statuses }, id);
    if (last > 0)
      waiter.say(`warning: no running node has ${last} groups of pages, which may be lost for good`);
    return true;
  });
}

/**
 * Marks the node as draining, unless it is already, and returns the placement. `check` runs inside the compare-and-swap,
 * so of two commands at once the second sees the mark of the first. Throws what it throws, and DOCUMENT_*.
 */
export function markDraining(
  { home }: Session,
  id: string,
  check: (roster: Roster) => void,
): Promise<Placement> {
  return withPlacementAccess(home, async (access) => {
    const placement = await changePlacementWith(access, (now) => {
      if (!now || now.draining.includes(id)) return null;
      check(rosterOf(access.record.configuration.members, now));
      return { ...now, draining: [...now.draining, id] };
    });
    return placement!;
  });
}

/** Waits until a node that is marked in `placement` may leave. Throws MEMBER_PAUSED, CLUSTER_*. */
export function awaitDrained({ home, waiter }: Session, id: string, placement: Placement): Promise<void> {
  return withPlacementAccess(home, async ({ nodes, record }) => {
    for (let last = { progress: '', atMs: 0 }; ;) {
      const statuses = await statusesOf(nodes);
      const reports = [...statuses.values()];
      if (
        reports.some(
          ({ membership }) => (membership.configuration?.generation ?? 0) > record.membership.generation,
        )
      )
        await Cluster.use(home, (cluster) => syncMembers(cluster, nodes));
      if (reports.some(({ placementVersion = 0 }) => placementVersion > placement.version)) {
        const announced = await announcedPlacement(nodes);
        if (announced && announced.version > placement.version) placement = announced;
      }
      const { members } = record.configuration;
      if (!members.some((member) => member.id === id)) return;
      if (!placement.draining.includes(id)) throw takenBack(id);
      const state = { members, statuses, placement, adding: placement.adding ? [placement.adding] : [] };
      const left = groupsLeft(state, id).length;
      if (left === 0) return;
      assertNotPaused(state, id);
      const progress = String([left, ...reports.map(({ moves }) => moves?.copiedBytes)]);
      if (progress !== last.progress) last = { progress, atMs: performance.now() };
      const others = members.filter((member) => member.id !== id || statuses.has(id));
      const asked = others.map((member) => ({ id: member.id, status: statuses.get(member.id) ?? null }));
      const isStalled = performance.now() - last.atMs >= STALLED_MS;
      const reasons = [...memberTroubles(asked), ...(isStalled ? moveObstacles(home, asked) : [])];
      await waiter.wait([progressText(state, id, left), ...reasons].join('; '));
    }
  });
}

export function takenBack(id: string): DbError {
  return new DbError('CLUSTER_CHANGED', `another command has taken storage node ${id} back`, {
    hint: 'Run the same command again if it is still to be removed.',
  });
}

function progressText({ statuses }: Holdings, id: string, left: number): string {
  const rate = [...statuses.values()].reduce((sum, { moves }) => sum + (moves?.bytesPerSecond ?? 0), 0);
  const groups = `${left} ${left === 1 ? 'group' : 'groups'}`;
  return [
    statuses.has(id)
      ? `draining storage node ${id}: ${groups} left`
      : `storage node ${id} does not answer: ${groups} left to copy from the others`,
    ...(rate > 0 ? [`copying ${shortBytes(Math.round(rate))}/s`] : []),
  ].join(', ');
}
