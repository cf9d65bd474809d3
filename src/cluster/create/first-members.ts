/** The storage nodes of a new cluster: their zones and votes, and the pages that each begins with. */
import { firstPlacement, type Placement } from '../../engine/placement/placement.js';
import type { Striping } from '../../engine/placement/striping.js';
import { defaultQuorum, QuorumConfig } from '../../engine/quorum/config.js';
import type { MembershipInfo } from '../directory/manifest.js';

interface WantedMembers {
  readonly storageNodes: number;
  readonly copies?: number | undefined;
  readonly striping?: Striping | undefined;
  readonly writeQuorum?: number | undefined;
  readonly readQuorum?: number | undefined;
  readonly zones?: readonly string[] | undefined;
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
  const writeQuorum = wanted.writeQuorum ?? defaultQuorum(voters).writeQuorum;
  const quorum = new QuorumConfig({
    voters: members.slice(0, voters).map(({ id }) => id),
    writeQuorum,
    readQuorum: wanted.readQuorum ?? voters - writeQuorum + 1,
  });
  return {
    members,
    quorum,
    placement: copies === undefined ? undefined : firstPlacement(members, copies, striping),
  };
}
