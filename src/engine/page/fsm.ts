/**
 * Free space maps (storage/freespace, PostgreSQL 18). Each page is a binary tree in an array of bytes, whose
 * leaves are categories of free space (steps of 32 bytes) and whose inner nodes are the larger of their
 * children's. On a page of the lowest level a leaf stands for a heap block, above it for the root of a map
 * page. There are three levels; a page lies in the fork after those above it and before those below it.
 */
import { BLCKSZ } from './constants.js';
import {
  isNewPage,
  PAGE_HEADER_SIZE,
  PD_HAS_FREE_LINES,
  pageInit,
  pdFlags,
  pdLower,
  pdUpper,
} from './header.js';
import { MAX_HEAP_TUPLES_PER_PAGE } from './items.js';

/** After the page's header comes fp_next_slot, an int. */
const NODES_AT = PAGE_HEADER_SIZE + 4;
const NODES = BLCKSZ - NODES_AT;
const INNER_NODES = BLCKSZ / 2 - 1;
/** Heap blocks of a page of the lowest level, or map pages of one above. */
export const FSM_SLOTS = NODES - INNER_NODES;

const CATEGORY_BYTES = 32;
const CATEGORY_MAX = 255;
const ITEM_ID_BYTES = 4;
/** The size of the largest tuple: only an empty page is of the highest category. */
const TUPLE_BYTES_MAX = BLCKSZ - 32;

/** The blocks of the map pages for a heap block, from the lowest level to the root, with its slot on each. */
export function fsmPath(heapBlk: number): { blkno: number; slot: number }[] {
  const leaf = Math.floor(heapBlk / FSM_SLOTS);
  const middle = Math.floor(leaf / FSM_SLOTS);
  return [
    { blkno: leaf + middle + 2, slot: heapBlk % FSM_SLOTS },
    { blkno: middle * FSM_SLOTS + middle + 1, slot: leaf % FSM_SLOTS },
    { blkno: 0, slot: middle },
  ];
}

/** The category of a heap page (PageGetHeapFreeSpace, fsm_space_avail_to_cat). */
export function heapPageCategory(page: Buffer): number {
  if (isNewPage(page)) return 0;
  const items = (pdLower(page) - PAGE_HEADER_SIZE) / ITEM_ID_BYTES;
  const free = pdUpper(page) - pdLower(page) - ITEM_ID_BYTES;
  if (free <= 0 || (items >= MAX_HEAP_TUPLES_PER_PAGE && (pdFlags(page) & PD_HAS_FREE_LINES) === 0)) return 0;
  return free >= TUPLE_BYTES_MAX
    ? CATEGORY_MAX
    : Math.min(Math.floor(free / CATEGORY_BYTES), CATEGORY_MAX - 1);
}

/** Sets leaves of a map page, which may be all zeros. Returns its root: the leaf of the page above. */
export function setCategories(page: Buffer, categories: ReadonlyMap<number, number>): number {
  if (isNewPage(page)) pageInit(page, 0);
  for (const [slot, category] of categories) page[NODES_AT + INNER_NODES + slot] = category;
  for (let node = INNER_NODES - 1; node >= 0; node--) {
    const left = 2 * node + 1;
    const right = left + 1 < NODES ? page[NODES_AT + left + 1]! : 0;
    page[NODES_AT + node] = left < NODES ? Math.max(page[NODES_AT + left]!, right) : 0;
  }
  return page[NODES_AT]!;
}
