/** Where a volume's history begins. A node has no history of a group from before it copied it. */
import { allGroups, hasGroup, maskOf, type GroupMask } from './group-mask.js';
import { holdsGroup, type HeldGroups } from './held-groups.js';

/** The groups that a node copied as of one LSN. */
export interface CopiedGroups {
  readonly lsn: number;
  readonly groups: GroupMask;
}

/** The fields of a node's status for one volume that matter here. */
export interface HistoryHolder {
  readonly id: string;
  readonly appliedLsn: number;
  readonly gcLsn: number;
  readonly holdings?: HeldGroups | undefined;
  readonly copiedGroups?: readonly CopiedGroups[] | undefined;
}

/** Those of the `held` groups that were copied after `horizon`; undefined if there are none. */
export function copiedAfter(
  horizon: number,
  held: readonly number[],
  since: (group: number) => number,
): CopiedGroups[] | undefined {
  const lsns = [...new Set(held.map(since))].filter((lsn) => lsn > horizon);
  if (lsns.length === 0) return undefined;
  return lsns.map((lsn) => ({ lsn, groups: maskOf(held.filter((group) => since(group) === lsn)) }));
}

/**
 * The first LSN as of which every page can be read from one of `nodes` that is not `leaving`; Infinity if some group
 * has yet to be copied from those that leave. A group that none of the nodes holds does not count.
 */
export function historyStart(nodes: readonly HistoryHolder[], leaving: readonly string[] = []): number {
  const striping = nodes.find(({ holdings }) => holdings)?.holdings?.striping;
  const starts = allGroups(striping ?? { groups: 1 }).map((group) => {
    const holders = nodes.filter((node) => holdsGroup(node, group));
    if (holders.length === 0) return 0;
    const startOn = ({ gcLsn, copiedGroups }: HistoryHolder): number =>
      copiedGroups?.find(({ groups }) => hasGroup(groups, group))?.lsn ?? gcLsn;
    return Math.min(...holders.filter(({ id }) => !leaving.includes(id)).map(startOn));
  });
  return Math.max(...starts);
}
