/** Whether a spread cluster has come to rest: no move is left, and no group lacks copies that it could have. */
import type { Spread } from '../../cluster/status/spread.js';
import type { BalancerReport } from './balancer.js';

/** Returns what is left, in words; null if nothing is. */
export function whyUnsettled(
  { placement, members, summary, groupsOf }: Spread,
  balancer: BalancerReport,
): string | null {
  // No wait brings more copies than there are nodes.
  if (summary.problem !== null && summary.fewestCopies < members.length) return summary.problem;
  const paused = placement.isPaused ? ', and the balancer is paused' : '';
  const { groupsMoving } = summary;
  if (groupsMoving > 0)
    return `${groupsMoving} ${groupsMoving === 1 ? 'group has' : 'groups have'} yet to move${paused}`;
  for (const { id, status } of members) {
    const { named, draining } = groupsOf(id);
    if (draining && named > 0) return `storage node ${id} has yet to be emptied${paused}`;
    if (!status) continue;
    if (status.placementVersion !== placement.version)
      return `storage node ${id} has yet to learn the placement`;
    if (status.moves && status.moves.state !== 'idle' && status.moves.state !== 'keeping')
      return `storage node ${id} has yet to finish its moves${paused}`;
  }
  return balancer.settled ? null : 'the balancer has yet to decide whether pages should move';
}
