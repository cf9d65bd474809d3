/** Zones: copies are spread evenly over them, so that the quorums tolerate the loss of one whole zone. */
import { DbError } from '../../base/errors.js';
import { quorumOf, votersOf, type Configuration } from '../../engine/quorum/index.js';

export interface Zoned {
  /** '' if it has none. */
  readonly zone: string;
}

interface Members {
  readonly members: readonly Zoned[];
}

/** Counts the members in each zone. The result is empty if there are no zones. */
export function zoneCounts(configuration: Members): Map<string, number> {
  const counts = new Map<string, number>();
  for (const { zone } of configuration.members)
    if (zone !== '') counts.set(zone, (counts.get(zone) ?? 0) + 1);
  return counts;
}

/** The zone with the fewest members, the first by name; '' when there are no zones. `known` zones may have none. */
export function emptiestZone(configuration: Members, known: Iterable<string> = []): string {
  const counts = new Map([...[...known].map((zone) => [zone, 0] as const), ...zoneCounts(configuration)]);
  return [...counts].sort(([a, n], [b, k]) => n - k || a.localeCompare(b))[0]?.[0] ?? '';
}

/** Difference between the fullest and the emptiest zone. */
function unevenness(configuration: Members): number {
  const counts = [...zoneCounts(configuration).values()];
  return counts.length === 0 ? 0 : Math.max(...counts) - Math.min(...counts);
}

function zonesGone(before: Members, next: Members): string[] {
  return [...zoneCounts(before).keys()].filter((zone) => !zoneCounts(next).has(zone));
}

/** Whether `next` keeps every zone, and spreads the copies as evenly as possible, or as evenly as before. */
export function isEven(before: Members, next: Members): boolean {
  return zonesGone(before, next).length === 0 && unevenness(next) <= Math.max(1, unevenness(before));
}

/** Throws MEMBER_UNEVEN. */
export function assertEven(before: Members, next: Members): void {
  if (isEven(before, next)) return;
  const gone = zonesGone(before, next);
  const spread = [...zoneCounts(next)].map(([zone, count]) => `${count} in ${zone}`).join(', ');
  throw new DbError(
    'MEMBER_UNEVEN',
    gone.length > 0
      ? `no copy would be left in zone ${gone.join(', ')}`
      : `copies would not be spread evenly over the zones: ${spread}`,
    { hint: 'Choose another zone or node, or proceed anyway with --force.' },
  );
}

export interface ZoneTolerance {
  /** Writes continue while any one zone is gone. */
  readonly writesWithoutAZone: boolean;
  /** Nothing acknowledged is lost with any one zone and one more node. */
  readonly keepsDataWithoutAZoneAndOne: boolean;
}

/** Computes the effect of the loss of a whole zone; null without zones. */
export function zoneTolerance(configuration: Configuration): ZoneTolerance | null {
  const voters = votersOf(configuration);
  const members = configuration.members.filter(({ voter }) => voter);
  const largest = Math.max(0, ...zoneCounts({ members }).values());
  if (largest === 0) return null;
  const { writeQuorum, electQuorum } = quorumOf(configuration);
  return {
    writesWithoutAZone: voters.length - largest >= Math.max(writeQuorum, electQuorum),
    keepsDataWithoutAZoneAndOne: largest + 1 < writeQuorum,
  };
}
