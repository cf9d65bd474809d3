/** The few words about a spread cluster's pages that `aurora status`, `storage status` and `top` share. */
import type { NodeGroups, PlacementSummary } from '../../cluster/status/spread.js';
import { shortBytes } from '../../terminal/units.js';

/** `pages in 256 groups, 3 copies of each; 36 moving, 1.2 GB left to copy`. */
export function placementLine({ copies, groups, groupsMoving, bytesLeft, paused }: PlacementSummary): string {
  const left = bytesLeft > 0 ? `, ${shortBytes(bytesLeft)} left to copy` : '';
  const moving = groupsMoving > 0 ? `; ${groupsMoving} moving${left}` : '';
  return `pages in ${groups} groups, ${copies} copies of each${moving}${paused ? '; the balancer is paused' : ''}`;
}

/** For a table: `128`, or `128 -> 110` while a node is named for more or fewer groups than it holds. */
export function groupsText(groups: NodeGroups | undefined): string {
  if (groups === undefined || groups.held === null) return '-';
  return groups.held === groups.named ? String(groups.held) : `${groups.held} -> ${groups.named}`;
}

export function groupsLine({ held, named, draining }: NodeGroups): string {
  const should = held === named ? '' : `, should hold ${named}`;
  const text =
    held === null ? `should hold ${named} groups of pages` : `holds ${held} groups of pages${should}`;
  return draining ? `draining: ${text}` : text;
}
