/**
 * Finds the regions of relations that clients keep missing at random. A miss costs as much as 10 to 20 blocks of a long
 * fetch, and its client waits. So such a region is fetched in the background, long before its misses have cost as much.
 */
import { isPoolable } from '../../engine/pages/pooled-pages.js';
import { parseDataPath } from '../pagein/page-path.js';

const REGION_BLOCKS = 4096;
/** If the misses stop just then, the fetch has cost about four times as much as they have. */
const MISSES = 64;
/** The most that the prewarmer takes on one line. */
const LINE_BLOCKS = 64;
/** With more, the counts begin again. */
const REGIONS_MAX = 4096;

export class MissedRegions {
  private readonly misses = new Map<string, number>();
  private readonly wanted: { readonly file: string; readonly first: number }[] = [];

  get isAnyWanted(): boolean {
    return this.wanted.length > 0;
  }

  /** Counts a miss. Returns whether its region has just become worth fetching. */
  missed(file: string, block: number): boolean {
    const first = block - (block % REGION_BLOCKS);
    const key = `${file} ${first}`;
    const misses = (this.misses.get(key) ?? 0) + 1;
    if (this.misses.size > REGIONS_MAX) this.misses.clear();
    this.misses.set(key, misses);
    if (misses !== MISSES) return false;
    const contents = parseDataPath(file);
    if (contents.kind !== 'relation' || !isPoolable(contents.rel, contents.fork)) return false;
    this.wanted.push({ file, first });
    return true;
  }

  /** The prewarmer's lines, until no region is wanted. They go backwards, so that they are not taken for a scan. */
  *lines(): Generator<string> {
    for (let region; (region = this.wanted.shift());)
      for (let at = REGION_BLOCKS - LINE_BLOCKS; at >= 0; at -= LINE_BLOCKS)
        yield `${region.file} ${region.first + at} ${LINE_BLOCKS}`;
  }
}
