/**
 * The masks of BRIN, B-tree, GiST and hash pages, and the parts that all masks are made of
 * (access/common/bufmask.c, PostgreSQL 18). A mask zeroes the bytes that may differ between a replayed page
 * and the primary's; MASK_MARKER is 0.
 */
import { DbError } from '../../base/errors.js';
import { BRIN_EVACUATE_PAGE, brinFlags, brinPageType, BrinPageType, setBrinFlags } from '../page/brin.js';
import {
  btFlags,
  BTP_HAS_GARBAGE,
  BTP_LEAF,
  BTP_SPLIT_END,
  checkBtreePage,
  setBtCycleId,
  setBtFlags,
} from '../page/btree.js';
import { BLCKSZ } from '../page/constants.js';
import {
  checkGistPage,
  GIST_FOLLOW_RIGHT,
  GIST_HAS_GARBAGE,
  GIST_LEAF,
  GIST_TUPLES_DELETED,
  gistFlags,
  setGistFlags,
  setGistNsn,
} from '../page/gist.js';
import {
  checkHashPage,
  hashFlags,
  LH_BITMAP_PAGE,
  LH_BUCKET_PAGE,
  LH_META_PAGE,
  LH_OVERFLOW_PAGE,
  LH_PAGE_HAS_DEAD_TUPLES,
  LH_UNUSED_PAGE,
  setHashFlags,
} from '../page/hash.js';
import {
  PAGE_HEADER_SIZE,
  PD_ALL_VISIBLE,
  PD_HAS_FREE_LINES,
  PD_PAGE_FULL,
  pdFlags,
  pdLower,
  pdSpecial,
  pdUpper,
  setPdFlags,
  setPdLower,
  setPdPruneXid,
  setPdUpper,
} from '../page/header.js';
import { itemCount, itemLength, itemOffset, LP_UNUSED, setItemId } from '../page/items.js';

/** brin_mask. The hole of a range map page is its content, and is compared. Throws REDO_BAD_PAGE. */
export function maskBrin(page: Buffer): void {
  maskLsnAndChecksum(page);
  maskHintBits(page);
  const type = brinPageType(page);
  // A metapage made before PostgreSQL 11 may have its content in the hole, too.
  if (type === BrinPageType.regular || (type === BrinPageType.meta && pdLower(page) > PAGE_HEADER_SIZE))
    maskUnusedSpace(page);
  setBrinFlags(page, brinFlags(page) & ~BRIN_EVACUATE_PAGE);
}

/**
 * btree_mask. Masks `page` in place, for comparison only: LSN, checksum, header hints and the hole; dead
 * marks of leaf items; the garbage hint; and what the redo of a split does not restore (SPLIT_END, vacuum
 * cycle id). Throws REDO_BAD_PAGE.
 */
export function maskBtree(page: Buffer, _blkno: number): void {
  checkBtreePage(page);
  maskLsnAndChecksum(page);
  maskHintBits(page);
  maskUnusedSpace(page);
  const flags = btFlags(page);
  if ((flags & BTP_LEAF) !== 0) maskLpFlags(page);
  setBtFlags(page, flags & ~(BTP_HAS_GARBAGE | BTP_SPLIT_END));
  setBtCycleId(page, 0);
}

/**
 * gist_mask. Masks `page` in place, for comparison only: LSN, checksum, header hints and the hole; NSN and
 * FOLLOW_RIGHT, which the primary sets after it took the image; dead marks of leaf items (on a deleted leaf
 * this affects two bits of its deleteXid, as in PostgreSQL); the garbage hint; and the mark of deleted items,
 * which nothing reads, and which releases before 18.7 set. Throws REDO_BAD_PAGE.
 */
export function maskGist(page: Buffer, _blkno: number): void {
  checkGistPage(page);
  maskLsnAndChecksum(page);
  maskHintBits(page);
  maskUnusedSpace(page);
  const flags = gistFlags(page);
  setGistNsn(page, 0);
  if ((flags & GIST_LEAF) !== 0) maskLpFlags(page);
  setGistFlags(page, (flags | GIST_FOLLOW_RIGHT) & ~(GIST_HAS_GARBAGE | GIST_TUPLES_DELETED));
}

const PAGE_TYPE = LH_OVERFLOW_PAGE | LH_BUCKET_PAGE | LH_BITMAP_PAGE | LH_META_PAGE;

/**
 * hash_mask. Masks `page` in place, for comparison only: LSN, checksum, header hints and the hole; all of a
 * page that is free; dead marks of tuples, and the hint that there are some. Throws REDO_BAD_PAGE.
 */
export function maskHash(page: Buffer, _blkno: number): void {
  checkHashPage(page);
  maskLsnAndChecksum(page);
  maskHintBits(page);
  maskUnusedSpace(page);
  const type = hashFlags(page) & PAGE_TYPE;
  if (type === LH_UNUSED_PAGE) maskPageContent(page);
  else if (type === LH_BUCKET_PAGE || type === LH_OVERFLOW_PAGE) maskLpFlags(page);
  setHashFlags(page, hashFlags(page) & ~LH_PAGE_HAS_DEAD_TUPLES);
}

/** mask_page_lsn_and_checksum. */
export function maskLsnAndChecksum(page: Buffer): void {
  page.fill(0, 0, 10);
}

/** mask_page_hint_bits: pd_prune_xid, and PAGE_FULL, HAS_FREE_LINES, ALL_VISIBLE of pd_flags. */
export function maskHintBits(page: Buffer): void {
  setPdPruneXid(page, 0);
  setPdFlags(page, pdFlags(page) & ~(PD_PAGE_FULL | PD_HAS_FREE_LINES | PD_ALL_VISIBLE));
}

/** mask_unused_space: the hole between line pointers and tuples. Throws REDO_BAD_PAGE. */
export function maskUnusedSpace(page: Buffer): void {
  const lower = pdLower(page);
  const upper = pdUpper(page);
  const special = pdSpecial(page);
  if (lower > upper || special < upper || lower < PAGE_HEADER_SIZE || special > BLCKSZ)
    throw new DbError(
      'REDO_BAD_PAGE',
      `invalid page: lower = ${lower}, upper = ${upper}, special = ${special}`,
    );
  page.fill(0, lower, upper);
}

/** mask_lp_flags: the flags of every line pointer in use. */
function maskLpFlags(page: Buffer): void {
  const count = itemCount(page);
  for (let i = 1; i <= count; i++) setItemId(page, i, itemOffset(page, i), LP_UNUSED, itemLength(page, i));
}

/** mask_page_content: all but the header, and pd_lower and pd_upper with it. */
export function maskPageContent(page: Buffer): void {
  page.fill(0, PAGE_HEADER_SIZE);
  setPdLower(page, 0);
  setPdUpper(page, 0);
}
