/** Finds the state that undoing an upgrade brings back. Pure. */
import { majorOf } from '../../engine/majors.js';
import type { BranchRegistry } from '../branches/registry/registry.js';

/** The volume that was main until its major version last rose to the present one, and that time; null: none was. */
export function beforeUpgrade(registry: BranchRegistry): { volumeId: string; until: string } | null {
  const { history, main } = registry;
  const present = history.at(-1)!.postgresMajor!;
  const at = history.findLastIndex(({ postgresMajor }) => postgresMajor !== null && postgresMajor < present);
  const volumeId = history[at]?.volumeId ?? null;
  if (volumeId === null) return null;
  // A later state of that version may have been main while nothing was recorded.
  const isCertain = history.slice(at).every((period) => period.volumeId !== null);
  let from = registry.entry(main.parentId);
  while (from && (registry.isInit(from) || majorOf(from).postgresMajor >= present))
    from = registry.entry(from.parentId);
  return isCertain || from?.volumeId === volumeId ? { volumeId, until: history[at + 1]!.since } : null;
}
