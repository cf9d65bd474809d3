/** The hosts that a restore on several hosts (storage/import/pending-restore.ts) still waits for. */
import { allGroups } from '../../engine/placement/group-mask.js';
import { namedNodes } from '../../engine/placement/placement.js';
import { quorumOf, type Configuration, type Member } from '../../engine/quorum/index.js';
import { awaitedNodes, type PendingRestore } from '../../storage/import/pending-restore.js';

export interface AwaitedHosts {
  /** The members that have not been restored yet. */
  readonly members: readonly Member[];
  /** Why no compute can start without them; null if one can. */
  readonly obstacle: string | null;
}

export function awaitedHosts(restore: PendingRestore, configuration: Configuration): AwaitedHosts {
  const awaited = awaitedNodes(restore, configuration.members);
  const members = configuration.members.filter(({ id }) => awaited.includes(id));
  const isRestored = (id: string): boolean => !awaited.includes(id);
  const { placement } = restore;
  const groups = allGroups(placement.striping);
  const lacking = groups.filter((group) => !namedNodes(placement, group).some(isRestored)).length;
  const { voters, writeQuorum, electQuorum } = quorumOf(configuration);
  const [present, needed] = [voters.filter(isRestored).length, Math.max(writeQuorum, electQuorum)];
  const obstacles = [
    ...(lacking > 0 ? [`${lacking} of ${groups.length} groups of pages have no holder yet`] : []),
    ...(present < needed ? [`${present} of ${voters.length} voters are restored, ${needed} are needed`] : []),
  ];
  return { members, obstacle: members.length > 0 && obstacles.length > 0 ? obstacles.join('; ') : null };
}

/** Says which hosts are missing, and how they join. */
export function awaitedText({ members }: AwaitedHosts): string {
  const hosts = members.map(({ host }) => host).join(', ');
  return `the restore waits for ${hosts}: on each, run the command that "aurora token create" prints`;
}
