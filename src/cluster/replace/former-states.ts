/** How a volume that takes another's place is related to the states that standbys of that place know. Pure. */
import type { EarlierWal } from '../../engine/copies/earlier-wal.js';
import { lsn, parseLsn } from '../../engine/lsn.js';
import { isOfLine, MAIN, type Branch } from '../branches/registry/registry.js';

export interface FormerStates {
  /**
   * The nearest volume that has been in that place, among the new one itself and those that it was made from.
   * Null: none has.
   */
  readonly nearestId: string | null;
  /** The volumes whose WAL the new one may send to standbys. */
  readonly earlier: readonly EarlierWal[];
}

/**
 * A branch sends only the WAL of its own former states, and nobody sends WAL from before init SQL: it has rows
 * that those users must not see.
 */
export function formerStates(volumes: readonly Branch[], nextId: string, replacedId: string): FormerStates {
  const entryOf = (id: string): Branch | undefined => volumes.find(({ volumeId }) => volumeId === id);
  const replaced = entryOf(replacedId);
  // The first volume has no entry until a restore renames it.
  const isMain = replaced === undefined || replaced.name === MAIN;
  const isFormer = (id: string): boolean => {
    const entry = entryOf(id);
    if (id === replacedId || entry === undefined) return id === replacedId;
    return isMain ? entry.keptAt !== undefined : isOfLine(replaced, entry);
  };
  const earlier: EarlierWal[] = [];
  for (let child = entryOf(nextId); child?.parentId; child = entryOf(child.parentId)) {
    if (entryOf(child.parentId)?.isInitVolume || !(isMain || isFormer(child.parentId))) break;
    const end = lsn(Math.min(parseLsn(child.lsn), earlier.at(-1)?.end ?? Infinity));
    earlier.push({ volumeId: child.parentId, end });
  }
  return { nearestId: [nextId, ...earlier.map(({ volumeId }) => volumeId)].find(isFormer) ?? null, earlier };
}
