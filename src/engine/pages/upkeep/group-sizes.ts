/** The size of each group of pages. Every store knows it, because the sizes of relations are in the common part. */
import { groupOf, isStriped, type Striping } from '../../placement/striping.js';
import type { PageStore } from '../store.js';

const ADDITIONS_PER_STEP = 20_000;

/** Counts the blocks in each group as of the applied LSN. Throws like PageStore.readInSteps(), and PAGE_PARENT_GONE. */
export function* groupBlocksInSteps(store: PageStore, striping: Striping): Generator<void, number[]> {
  const { stripeBlocks, groups } = striping;
  const blocks = Array.from({ length: groups }, () => 0);
  let additions = 0;
  const at = store.appliedLsn;
  const listed = yield* store.readInSteps(at, null, ({ forks }) => forks.listInSteps(at));
  for (const { relNumber, fork, nblocks } of listed)
    for (let first = 0; isStriped(fork) && first < nblocks; first += stripeBlocks) {
      blocks[groupOf(striping, relNumber, first)]! += Math.min(stripeBlocks, nblocks - first);
      if (++additions % ADDITIONS_PER_STEP === 0) yield;
    }
  return blocks;
}
