/**
 * Whether the fill of a pool should take all of a node's free time. It should while the branch is missing pages that the
 * fill will bring. If the branch mostly reads others, as when its data is far larger than the list, the fill would only
 * delay those reads.
 */
import type { BlockRun } from '../../../engine/pages/pooled-pages.js';
import type { PoolMiss } from '../../../engine/pages/versions/page-names.js';

/** A miss counts for this long. */
const RECENT_MS = 1000;
/** The share of listed blocks is a mean over about so many misses. */
const MEAN_MISSES = 16;
const LISTED_SHARE_MIN = 0.5;

export class FillUrgency {
  private listedShare = 1;
  private seen: PoolMiss | null = null;

  constructor(private readonly runs: readonly BlockRun[]) {}

  /** Call it after each slice of work. Only the last miss is looked at, because that takes a search of the list. */
  update(last: PoolMiss | null, nowMs: number): boolean {
    if (last === null) return false;
    if (last !== this.seen)
      this.listedShare += (Number(this.isListed(last)) - this.listedShare) / MEAN_MISSES;
    this.seen = last;
    return nowMs - last.atMs < RECENT_MS && this.listedShare >= LISTED_SHARE_MIN;
  }

  private isListed({ rel, block }: PoolMiss): boolean {
    return this.runs.some(
      ({ relNumber, dbOid, first, count }) =>
        block >= first && block < first + count && relNumber === rel.relNumber && dbOid === rel.dbOid,
    );
  }
}
