/**
 * Tells which branches lack pages on this node. A branch loses the pages that it shares when its parent's are rebuilt,
 * and that must be known without opening it.
 */
import { retainedLsn } from '../../../engine/pages/upkeep/share.js';
import type { BranchRow } from '../../branch-row.js';
import type { Volume } from '../../volume/volume.js';
import type { Volumes } from './volumes.js';

type OpenVolumes = Pick<Volumes, 'find'>;

/**
 * Whether the pages that the branch shares are gone from its parent. False while the parent is closed or has no pages,
 * so the answer is recorded in BranchRow.inRepair before the parent's repair ends.
 */
export function isOrphan(volumes: OpenVolumes, row: BranchRow): boolean {
  const [parent, volume] = [volumes.find(row.parentId), volumes.find(row.volumeId)];
  if (!parent || parent.pages.appliedLsn === 0) return false;
  const kept = retainedLsn(parent.pages, row.volumeId);
  if (!volume) return row.shares && kept === undefined;
  const { sharedFrom } = volume.pages;
  return sharedFrom !== null && sharedFrom.lsn !== kept;
}

/** Whether the branch's own page store has to be rebuilt, or is being rebuilt. */
export function needsRebuild(volumes: OpenVolumes, row: BranchRow): boolean {
  return isDamaged(volumes.find(row.volumeId)) || isOrphan(volumes, row);
}

/** Whether the node could not serve all pages of the branch. Its descendants may be found out only later. */
export function lacksPages(volumes: OpenVolumes, row: BranchRow): boolean {
  if (row.inRepair || needsRebuild(volumes, row)) return true;
  return row.shares && isDamaged(volumes.find(row.parentId));
}

function isDamaged(volume: Volume | null): boolean {
  return volume !== null && !volume.rebuild.pagesSound;
}
