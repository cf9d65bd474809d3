/**
 * When a storage node may discard the pages of a volume, in order to be rebuilt. Its peers can supply the common
 * part, but a group only if one of them holds it.
 *
 * A node reports that it needs a rebuild before it asks its peers, and relies on direct answers. So of several
 * holders that need one at the same time, at least the last one finds the others unsound.
 */
import { hasGroup, type GroupMask } from './group-mask.js';
import { holdsGroup, type HeldGroups } from './held-groups.js';

/** A peer's answer about its copy of the volume. */
export interface OtherCopy {
  readonly id: string;
  readonly holdings?: HeldGroups | undefined;
  readonly appliedLsn: number;
  /** damaged: it serves the pages that it can read; stuck: it cannot follow the WAL, so its pages are outdated. */
  readonly condition: 'sound' | 'damaged' | 'stuck';
  /** Set if branches depend on the asker's pages: the groups that the peer holds in its branches too. */
  readonly heldInAll?: GroupMask | undefined;
}

/** Damaged stores seldom lack the same page, so two of them can stand in for a sound one. */
const DAMAGED_HOLDERS = 2;

function damagedHolders(others: readonly OtherCopy[], group: number): OtherCopy[] {
  return others.filter((other) => other.condition === 'damaged' && holdsGroup(other, group));
}

export function soundHolders(others: readonly OtherCopy[], group: number): OtherCopy[] {
  return others.filter(
    (other) =>
      other.condition === 'sound' &&
      holdsGroup(other, group) &&
      (other.heldInAll === undefined || hasGroup(other.heldInAll, group)),
  );
}

/**
 * Returns those of a node's groups that it could not get back. If no holder of a group is sound, none would ever be
 * repaired, so the one with the lowest ID goes first, provided that enough damaged ones remain. The others wait until
 * it holds the group again. `peers`: the number of other members, whether they have answered or not.
 */
export function irreplaceableGroups(
  own: { readonly id: string; readonly groups: readonly number[]; readonly isDamaged: boolean },
  others: readonly OtherCopy[],
  peers: number,
): number[] {
  const enough = Math.max(1, Math.min(DAMAGED_HOLDERS, peers));
  return own.groups.filter((group) => {
    if (soundHolders(others, group).length > 0) return false;
    const damaged = damagedHolders(others, group);
    // An outdated node has no pages that the damaged ones could use, so it need not wait for its turn.
    const isFirst = !own.isDamaged || damaged.every(({ id }) => own.id < id);
    return damaged.length < enough || !isFirst;
  });
}

/**
 * Returns those of `groups` that only damaged peers hold. A damaged store may be unable to apply more WAL, and then
 * never reaches the LSN of a later fill. So a rebuild copies these groups itself, as of an LSN that their holders have.
 */
export function groupsOfDamagedOnly(groups: readonly number[], others: readonly OtherCopy[]): number[] {
  return groups.filter(
    (group) => soundHolders(others, group).length === 0 && damagedHolders(others, group).length > 0,
  );
}

/** A fill that could not get pages of a group as of an LSN. `isUnreadable`: a holder has reported them as damaged. */
export interface FailedFill {
  readonly group: number;
  readonly lsn: number;
  readonly isUnreadable: boolean;
}

/**
 * Says what may help, if only damaged peers hold the group; the better remedy comes first.
 *
 * - `rebuild`: a holder does not reach the LSN of the fill (see groupsOfDamagedOnly).
 * - `take back`: the node may have discarded its own damaged pages for a holder that had yet to find its damage. Once they
 *   are back, another node can copy from both. With enough damaged holders the node would only discard them again.
 */
export function remediesFor(
  { group, lsn, isUnreadable }: FailedFill,
  others: readonly OtherCopy[],
): ('rebuild' | 'take back')[] {
  const damaged = soundHolders(others, group).length > 0 ? [] : damagedHolders(others, group);
  const isBehind = damaged.some(({ appliedLsn }) => appliedLsn < lsn);
  const isTooFew = damaged.length > 0 && damaged.length < DAMAGED_HOLDERS && (isUnreadable || isBehind);
  return [...(isBehind ? (['rebuild'] as const) : []), ...(isTooFew ? (['take back'] as const) : [])];
}
