/**
 * The WAL that a spread cluster must keep for the holders of its groups. A node that falls behind the WAL of its
 * peers is normally rebuilt from their pages. But only a holder can supply a group, so a group whose holders have all
 * fallen behind would be lost. Every node therefore keeps WAL until two holders of each group have it, whatever the
 * limits of retention say. Two, because one of them may lose its disk.
 */
import { INVALID_LSN, lsn, type Lsn } from '../lsn.js';
import { allGroups } from './group-mask.js';
import { holdsGroup, type HeldGroups } from './held-groups.js';
import type { Striping } from './striping.js';

/** The last that is known of a node's copy of a volume. */
export interface HolderProgress {
  /** See holdsGroup(). */
  readonly holdings?: HeldGroups | undefined;
  readonly appliedLsn: number;
  /** The end of the committed WAL that it has on disk, undamaged. */
  readonly durableLsn: number;
}

const HOLDERS_WITH_WAL = 2;

/**
 * Returns the LSN from which WAL must be kept. `nodes`: all members, the caller too. Null stands for one that the
 * caller has not heard of, which may hold any group and lack any WAL. If a group has no holder, all WAL is kept for
 * one that may yet turn up.
 */
export function walNeededByHolders(striping: Striping, nodes: readonly (HolderProgress | null)[]): Lsn {
  const needs = allGroups(striping).map((group) => {
    const ends = nodes
      .filter((node) => node === null || holdsGroup(node, group))
      .map((node) => node?.durableLsn ?? INVALID_LSN)
      .sort((a, b) => b - a);
    return ends.slice(0, HOLDERS_WITH_WAL).at(-1) ?? INVALID_LSN;
  });
  return lsn(Math.min(...needs));
}
