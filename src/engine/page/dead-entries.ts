/**
 * The marks on dead B-tree entries (LP_DEAD), which a server must not take over with a stored page. They are not
 * logged, so a writer that lacked one may since have added a live row to that entry.
 * docs/architecture/changes-without-wal.md has the whole rule.
 */
import { BT_SPECIAL, btCycleId, btFlags, btLevel, BTP_DELETED, BTP_LEAF, tupleSize } from './btree.js';
import { BLCKSZ } from './constants.js';
import { pdSpecial, pdUpper } from './header.js';
import { itemCount, itemFlags, itemLength, itemOffset, LP_DEAD, LP_NORMAL, setItemId } from './itemid.js';

/** PostgreSQL's other index types end their special area with a higher number. */
const MAX_BT_CYCLE_ID = 0xff7f;

/** Clears those marks in a run of pages of any relation, and returns it. */
export function unmarkDeadEntries(pages: Buffer): Buffer {
  for (let at = 0; at + BLCKSZ <= pages.length; at += BLCKSZ) {
    const page = pages.subarray(at, at + BLCKSZ);
    if (!hasDeadEntries(page)) continue;
    for (const item of markedItems(page))
      setItemId(page, item, itemOffset(page, item), LP_NORMAL, itemLength(page, item));
  }
  return pages;
}

/** Whether unmarkDeadEntries() would change this page. */
export function hasDeadEntries(page: Buffer): boolean {
  return looksLikeLeaf(page) && markedItems(page).length > 0 && hasIndexTuples(page);
}

/** A deleted page has a transaction ID in the place of its line pointers. */
function looksLikeLeaf(page: Buffer): boolean {
  return (
    pdSpecial(page) === BT_SPECIAL &&
    btCycleId(page) <= MAX_BT_CYCLE_ID &&
    btLevel(page) === 0 &&
    (btFlags(page) & (BTP_LEAF | BTP_DELETED)) === BTP_LEAF
  );
}

function markedItems(page: Buffer): number[] {
  const marked: number[] = [];
  for (let item = itemCount(page); item >= 1; item--)
    if (itemFlags(page, item) === LP_DEAD) marked.push(item);
  return marked;
}

/** An extension's index may have such a special area by chance, and other data in the place of line pointers. */
function hasIndexTuples(page: Buffer): boolean {
  for (let item = itemCount(page); item >= 1; item--) {
    const [at, length] = [itemOffset(page, item), itemLength(page, item)];
    const fits = length > 0 && at >= pdUpper(page) && at + length <= BT_SPECIAL;
    if (!fits || tupleSize(page, at) !== length) return false;
  }
  return true;
}
