/** How a volume that takes another's place is related to the states that standbys of that place know. Pure. */
import type { EarlierWal } from '../../engine/copies/earlier-wal.js';
import { lsn, parseLsn } from '../../engine/lsn.js';
import { MAIN, type BranchRegistry } from '../branches/registry/registry.js';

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
export function formerStates(registry: BranchRegistry, nextId: string, replacedId: string): FormerStates {
  const replaced = registry.holderOf(replacedId)!;
  const isMain = replaced.id === MAIN;
  const isFormer = (id: string): boolean =>
    id === replacedId ||
    (isMain
      ? registry.mainUntil(id) !== undefined && registry.holderOf(id) !== undefined
      : registry.isOfLine(replaced, registry.entry(id)));
  const earlier: EarlierWal[] = [];
  for (let child = registry.entry(nextId); child?.parentId; child = registry.entry(child.parentId)) {
    if (child.origin === 'set-up' || !(isMain || isFormer(child.parentId))) break;
    const end = lsn(Math.min(parseLsn(child.lsn), earlier.at(-1)?.end ?? Infinity));
    earlier.push({ volumeId: child.parentId, end });
  }
  return { nearestId: [nextId, ...earlier.map(({ volumeId }) => volumeId)].find(isFormer) ?? null, earlier };
}
