/** When a storage node's disk is nearly full. The node then copies no groups, so the planner must give it none. */

/** Multiples of the reserve. */
const SHORT_MIN = 3;
const SHORT_MAX = 32;

/** The free space below which a disk is short: a twentieth of it, within SHORT_MIN and SHORT_MAX times the reserve. */
export function shortBelow({
  totalBytes,
  reserveBytes,
}: Record<'totalBytes' | 'reserveBytes', number>): number {
  return Math.max(SHORT_MIN * reserveBytes, Math.min(totalBytes / 20, SHORT_MAX * reserveBytes));
}
