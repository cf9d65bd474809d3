/** The checked mode of a warm start: before PostgreSQL runs, every block that will be adopted is compared with storage's page. */
import { unlessAbsentNow } from '../../engine/absent-files.js';
import { formatLsn } from '../../engine/lsn.js';
import { BLCKSZ, RELSEG_SIZE } from '../../engine/page/constants.js';
import { isNewPage, PD_ALL_VISIBLE, pdFlags, pdLsn } from '../../engine/page/header.js';
import {
  HEAP_COMBOCID,
  HEAP_XMAX_COMMITTED,
  HEAP_XMIN_COMMITTED,
  HEAP_XMIN_FROZEN,
  T_INFOMASK,
  T_XMAX,
  T_XMIN,
} from '../../engine/page/heap.js';
import { itemCount, itemFlags, itemOffset, LP_NORMAL } from '../../engine/page/items.js';
import { kindOfPage, type PageKind } from '../../engine/page/kind.js';
import { XACTS_PER_PAGE } from '../../engine/page/slru.js';
import type { PoolCheck } from '../../engine/pages/pool/check.js';
import { maskPage } from '../../engine/redo/mask.js';
import { Rmgr } from '../../engine/wal/types.js';
import type { ReadRouter } from '../nodes/read-router.js';
import { isOnDisk } from '../pagein/files.js';
import { parseDataPath } from '../pagein/page-path.js';
import { readVerified } from '../pagein/stamps.js';
import type { Adoption } from './adoption.js';
import type { StartingVolume } from './kept-cache.js';

const RUN_BLOCKS = 64;
const FIRST_NORMAL_XID = 3;
/** TRANSACTION_STATUS_COMMITTED, clog.h */
const COMMITTED = 1;
const MASKS: Readonly<Record<PageKind, number>> = {
  heap: Rmgr.Heap,
  btree: Rmgr.Btree,
  hash: Rmgr.Hash,
  gist: Rmgr.Gist,
  spgist: Rmgr.SPGist,
  brin: Rmgr.BRIN,
  gin: Rmgr.Gin,
  sequence: Rmgr.Sequence,
  unknown: Rmgr.Generic,
};

/** Reports each difference to `check`. Throws NODE_NONE_READABLE, and the file system's error. */
export async function checkAdoption(
  adoption: Adoption,
  reader: ReadRouter,
  { lsn, isPrimary }: StartingVolume,
  check: PoolCheck,
): Promise<void> {
  const statuses = new Map<number, Buffer>();
  const isCommitted = async (xid: number): Promise<boolean> => {
    const pageno = Math.floor(xid / XACTS_PER_PAGE);
    const run = { slru: 'xact', pageno, count: 1, lsn } as const;
    const page = statuses.get(pageno) ?? (await reader.read('pg_xact', (node) => node.getSlruPages(run)));
    statuses.set(pageno, page);
    return ((page[(xid % XACTS_PER_PAGE) >> 2]! >> (2 * (xid % 4))) & 3) === COMMITTED;
  };
  const faultOf = async (local: Buffer, stored: Buffer, blkno: number): Promise<string | null> => {
    // A replica may begin before commits that it has seen.
    for (const xid of isPrimary ? hintedCommits(local) : [])
      if (!(await isCommitted(xid))) return `has a hint that transaction ${xid} has committed`;
    const versions = `${formatLsn(pdLsn(local))}, and storage's of ${formatLsn(pdLsn(stored))}`;
    return isSamePage(local, stored, blkno) ? null : `differs: it is of ${versions}`;
  };

  for (const file of adoption.waitingFiles()) {
    const contents = parseDataPath(file);
    if (contents.kind !== 'relation') continue;
    const { rel, fork, firstBlock } = contents;
    const size = await reader.read(file, (node) => node.relationSize({ ...rel, fork, lsn }));
    const nblocks = Math.min((size ?? 0) - firstBlock, RELSEG_SIZE);
    const pagesFrom = (first: number): (Buffer | null)[] | null =>
      adoption.withUsable(file, nblocks, ({ dataFd, mapFd, marks }) =>
        [...marks.subarray(first, first + RUN_BLOCKS)].map((mark, i) =>
          isOnDisk(mark) ? readVerified(dataFd, mapFd, first + i) : null,
        ),
      );
    for (let first = 0; first < nblocks; first += RUN_BLOCKS) {
      const pages = unlessAbsentNow(() => pagesFrom(first), null);
      if (!pages?.some(Boolean)) continue;
      const blkno = firstBlock + first;
      const stored = await reader.getPages(file, { ...rel, fork, blkno, count: pages.length, lsn });
      for (const [i, local] of pages.entries()) {
        const fault =
          local && (await faultOf(local, stored.subarray(i * BLCKSZ, (i + 1) * BLCKSZ), blkno + i));
        if (fault) check.differs(`adopted block ${first + i} of ${file} at ${formatLsn(lsn)} ${fault}`);
      }
      check.count('adoptedBlocks', pages.filter(Boolean).length);
    }
  }
}

/** Apart from the changes that PostgreSQL does not log. It masks both pages in place. */
function isSamePage(local: Buffer, stored: Buffer, blkno: number): boolean {
  // Storage does not know of a page that was only initialized.
  if (isNewPage(local) || isNewPage(stored)) return pdLsn(local) === 0 && pdLsn(stored) === 0;
  const kind = kindOfPage(stored);
  if (kind === 'spgist' && blkno === 0) return true; // it has nothing but the last used pages
  // The mask hides this flag, but without it a writer would not clear the visibility map.
  if (pdFlags(stored) & ~pdFlags(local) & PD_ALL_VISIBLE) return false;
  for (const page of [local, stored]) {
    maskPage(MASKS[kind], page, blkno);
    // Redo does not restore this flag either, and PostgreSQL's mask leaves it on a frozen row.
    for (const at of heapTuplesOf(page))
      page.writeUInt16LE(page.readUInt16LE(at + T_INFOMASK) & ~HEAP_COMBOCID, at + T_INFOMASK);
  }
  return local.equals(stored);
}

/** Their offsets; none on another kind of page. */
function heapTuplesOf(page: Buffer): number[] {
  const items = Array.from({ length: kindOfPage(page) === 'heap' ? itemCount(page) : 0 }, (_, i) => i + 1);
  return items.filter((item) => itemFlags(page, item) === LP_NORMAL).map((item) => itemOffset(page, item));
}

function hintedCommits(page: Buffer): Set<number> {
  const xids = new Set<number>();
  for (const at of heapTuplesOf(page)) {
    const infomask = page.readUInt16LE(at + T_INFOMASK);
    if ((infomask & HEAP_XMIN_FROZEN) === HEAP_XMIN_COMMITTED) xids.add(page.readUInt32LE(at + T_XMIN));
    if (infomask & HEAP_XMAX_COMMITTED) xids.add(page.readUInt32LE(at + T_XMAX));
  }
  for (let xid = 0; xid < FIRST_NORMAL_XID; xid++) xids.delete(xid);
  return xids;
}
