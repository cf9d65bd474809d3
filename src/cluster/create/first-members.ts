/** The storage nodes of a new cluster: their zones and votes, and the pages that each begins with. */
import { DbError } from '../../base/errors.js';
import { firstPlacement, namedGroups, type Placement } from '../../engine/placement/placement.js';
import type { Striping } from '../../engine/placement/striping.js';
import { defaultQuorum, QuorumConfig } from '../../engine/quorum/config.js';
import type { MembershipInfo } from '../records/manifest.js';

interface WantedMembers {
  readonly storageNodes: number;
  readonly copies?: number | undefined;
  readonly striping?: Striping | undefined;
  readonly writeQuorum?: number | undefined;
  readonly readQuorum?: number | undefined;
  readonly zones?: readonly string[] | undefined;
  readonly otherHosts?: readonly unknown[] | undefined;
}

export interface FirstMembers {
  readonly members: MembershipInfo['members'];
  readonly quorum: QuorumConfig;
  /** Undefined: every node holds every page. */
  readonly placement: Placement | undefined;
}

/** Nodes are assigned to the zones in turn, so the first ones, which vote, are spread over them. Throws USAGE_*. */
export function firstMembers(wanted: WantedMembers): FirstMembers {
  const { storageNodes, copies, striping, zones = [] } = wanted;
  const voters = Math.min(storageNodes, copies ?? storageNodes);
  const members = Array.from({ length: storageNodes }, (_, i) => ({
    id: String(i + 1),
    zone: zones[i % zones.length] ?? '',
    voter: i < voters,
  }));
  const largest = Math.max(wanted.writeQuorum ?? 0, wanted.readQuorum ?? 0);
  if (voters < storageNodes && largest > voters)
    throw new DbError(
      'USAGE_BAD_QUORUM',
      `a quorum of ${largest} is too large: with --copies ${voters}, only ${voters} of the ${storageNodes} storage nodes have a vote`,
      { hint: 'Quorums count the nodes with a vote. Omit the quorum, or raise --copies.' },
    );
  const writeQuorum = wanted.writeQuorum ?? defaultQuorum(voters).writeQuorum;
  const quorum = new QuorumConfig({
    voters: members.slice(0, voters).map(({ id }) => id),
    writeQuorum,
    readQuorum: wanted.readQuorum ?? voters - writeQuorum + 1,
  });
  if (copies === undefined) return { members, quorum, placement: undefined };
  // The balancer would take the hosts that have not joined yet for dead. The last one resumes it.
  const isPaused = Boolean(wanted.otherHosts?.length);
  return { members, quorum, placement: { ...firstPlacement(members, copies, striping), isPaused } };
}

/** A node's share is worth a warning if it is this many times the average. */
const UNEVEN = 1.2;

/** Warns of nodes and zones that do not give what --copies is for. `mayGrow`: other hosts are expected to join. */
export function placementWarnings({ members, placement }: FirstMembers, mayGrow: boolean): string[] {
  if (!placement) return [];
  const { copies, striping } = placement;
  if (members.length < copies)
    return mayGrow
      ? []
      : [
          `warning: each page lacks copies until there are ${copies} storage nodes; add them with: aurora storage add`,
        ];
  const shareOf = (id: string): number => namedGroups(placement, id).length / striping.groups;
  const fullest = members.reduce((a, b) => (shareOf(b.id) > shareOf(a.id) ? b : a));
  const average = copies / members.length;
  if (fullest.zone === '' || shareOf(fullest.id) <= UNEVEN * average) return [];
  const percent = (share: number): string => `${Math.round(100 * share)}%`;
  return [
    `warning: storage node ${fullest.id} gets ${percent(shareOf(fullest.id))} of the pages instead of ${percent(average)}, because zone ${fullest.zone} has fewer nodes than others`,
  ];
}
