/** The default policy of the compute's cache: admission on the second read, and eviction by the clock algorithm. */
import { LatelyAsked } from './lately-asked.js';
import { refuseOthers } from './parameters.js';
import type { Blocks, CachePolicy, Victim } from './types.js';

/** The number of files that are searched for cold blocks only. */
const COLD_FILES = 32;

/**
 * Keeps every block while there is free space. After that, keeps only blocks that are read again, and not by a scan.
 * Eviction continues where it last stopped. It takes blocks that the kernel does not have in memory, and then any
 * others if those are too few.
 */
export function defaultCache(
  others: Record<string, never> = {},
): CachePolicy & Pick<Required<CachePolicy>, 'onEvicted'> {
  refuseOthers('defaultCache', others, 'none');
  let lately: LatelyAsked | undefined;
  /** `index` is for the case that the file is gone. */
  const hand = { file: '', index: 0, block: 0 };
  return {
    keeps: ({ file, first, count, isScan, isFull, limitBlocks }) =>
      !isFull || (!isScan && (lately ??= new LatelyAsked(limitBlocks / 2)).observe(file, first, count)),

    evict({ files }) {
      if (files.length === 0) return [];
      const found = files.findIndex(({ file }) => file === hand.file);
      if (found >= 0) hand.index = found;
      // One file more than there are, for the part of the first that lies before the hand.
      const cold = Math.min(COLD_FILES, files.length + 1);
      return Array.from({ length: cold + files.length + 1 }, (_, i): Victim => {
        const { file, count }: Blocks = files[(hand.index + i) % files.length]!;
        const first = i === 0 && found >= 0 ? Math.min(hand.block, count) : 0;
        return { file, first, count: count - first, onlyCold: i < cold };
      });
    },

    onEvicted(done) {
      const last = done.at(-1);
      if (last) Object.assign(hand, { file: last.file, block: last.first + last.count });
    },
  };
}
