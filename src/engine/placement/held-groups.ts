/** The groups of one page store, as its node reports them to peers, computes and tools. */
import { hasGroup, parseMask, type GroupMask } from './group-mask.js';
import { parseStriping, type Striping } from './striping.js';

export interface HeldGroups {
  readonly striping: Striping;
  /** The groups that it serves. */
  readonly held: GroupMask;
  /** The groups that it is copying from other nodes. */
  readonly filling: GroupMask;
  /** The groups whose pages it is deleting. */
  readonly dropping: GroupMask;
}

/** Whether a node with this status serves a group. A store that reports no groups holds all pages, or none yet. */
export function holdsGroup(
  { holdings, appliedLsn }: { readonly holdings?: HeldGroups | undefined; readonly appliedLsn: number },
  group: number,
): boolean {
  return appliedLsn > 0 && (holdings === undefined || hasGroup(holdings.held, group));
}

/** Throws WIRE_BAD_VALUE. */
export function parseHeldGroups(value: unknown): HeldGroups {
  const given = (value ?? {}) as Partial<Record<keyof HeldGroups, unknown>>;
  const striping = parseStriping(given.striping);
  const mask = (groups: unknown): GroupMask => parseMask(groups, striping);
  return { striping, held: mask(given.held), filling: mask(given.filling), dropping: mask(given.dropping) };
}
