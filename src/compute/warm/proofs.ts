/**
 * The checked mode's judgement of one adopted page. Each byte in which it differs from storage's needs a proof.
 * Some are taken from the volume, below. These hold for any value, since no operation outlives a start:
 *
 *   - A hint or dead mark that only storage has is found again.
 *   - Command ids and speculative tokens are read only while their transaction runs.
 *   - pd_prune_xid, PD_PAGE_FULL, PD_HAS_FREE_LINES and an index page's flags for garbage only start a search.
 *   - A B-tree's cycle id and BTP_SPLIT_END cost VACUUM a second visit at most. BRIN_EVACUATE_PAGE only keeps summaries off a page.
 *   - Deleted GIN pages and unused hash pages are initialized before their next use.
 *   - Free space, padding and the checksum field are never read.
 */
import { isDbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import {
  btFlags,
  BTP_DELETED,
  BTP_LEAF,
  isPosting,
  postingCount,
  postingOffset,
  TID_SIZE,
  tidBlock,
  type Tid,
} from '../../engine/page/btree.js';
import { ginFlags } from '../../engine/page/gin.js';
import { GIST_DELETED, GIST_FOLLOW_RIGHT, GIST_LEAF, gistFlags, gistNsn } from '../../engine/page/gist.js';
import { hashFlags, LH_BUCKET_PAGE, LH_OVERFLOW_PAGE } from '../../engine/page/hash.js';
import { isNewPage, PD_ALL_VISIBLE, pdFlags, pdLsn } from '../../engine/page/header.js';
import {
  HEAP_COMBOCID,
  HEAP_HOT_UPDATED,
  HEAP_XMAX_COMMITTED,
  HEAP_XMAX_INVALID,
  HEAP_XMAX_IS_MULTI,
  HEAP_XMAX_LOCK_ONLY,
  HEAP_XMIN_COMMITTED,
  HEAP_XMIN_FROZEN,
  HEAP_XMIN_INVALID,
  heapTuple,
  T_INFOMASK,
  type HeapTuple,
} from '../../engine/page/heap.js';
import {
  itemCount,
  itemFlags,
  itemOffset,
  LP_DEAD,
  LP_NORMAL,
  LP_REDIRECT,
} from '../../engine/page/items.js';
import { kindOfPage, type PageKind } from '../../engine/page/kind.js';
import { NOWHERE, SPGIST_LAST_USED_START, SPGIST_META_END } from '../../engine/page/spgist.js';
import { xidPrecedes } from '../../engine/page/xid.js';
import { maskPage } from '../../engine/redo/mask.js';
import { Rmgr } from '../../engine/wal/types.js';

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
const HINTS = HEAP_XMIN_FROZEN | HEAP_XMAX_COMMITTED | HEAP_XMAX_INVALID;
/** Extensions' indexes, such as bloom, have their page id in the place of these flags. */
const GIN_FLAGS_MAX = 0xff;
const LAST_USED_BYTES = 8;

/** A subtransaction that was not rolled back has its parent's. One that a start has ended is aborted. */
export type Outcome = 'committed' | 'prepared' | 'aborted';

export interface Member {
  readonly xid: number;
  /** Otherwise it has only locked the row. */
  readonly isUpdate: boolean;
}

/** The transactions of the new history, which ends at `lsn`. */
export interface Transactions {
  readonly lsn: Lsn;
  outcomeOf(xid: number): Promise<Outcome>;
  membersOf(multixact: number): Promise<Member[]>;
}

/** The table of an index, as storage has it. */
export interface IndexedTable {
  /** Null beyond its end. */
  page(blkno: number): Promise<Buffer | null>;
  /** For each slot that reads this table, the oldest transaction whose deleted rows it needs. */
  readonly horizons: readonly number[];
}

/** What the volume says about a page's relation. */
export interface Facts {
  readonly transactions: Transactions;
  readonly nblocks: number;
  /** A standby ignores dead marks, and its promotion is another start. */
  readonly isPrimary: boolean;
  /** Null if the catalogs know no such index. */
  table(): Promise<IndexedTable | null>;
}

/** Says what is wrong with an adopted page; null if nothing is. Throws as `facts`. */
export async function faultOfPage(
  local: Buffer,
  stored: Buffer,
  blkno: number,
  facts: Facts,
): Promise<string | null> {
  const differs = `differs: it is of ${formatLsn(pdLsn(local))}, and storage's of ${formatLsn(pdLsn(stored))}`;
  if ((pdFlags(local) ^ pdFlags(stored)) & PD_ALL_VISIBLE) return 'differs in PD_ALL_VISIBLE';
  // Storage does not know of a page that was only initialized.
  if (isNewPage(local) || isNewPage(stored))
    return [local, stored].every((page) => pdLsn(page) === 0 && itemsOf(page).length === 0) ? null : differs;
  // Outside GiST it is compared only with the LSNs of later records.
  if (pdLsn(local) > facts.transactions.lsn) return `has the LSN ${formatLsn(pdLsn(local))}, beyond the WAL`;
  const found = kindOfPage(stored);
  const kind = found === 'gin' && ginFlags(stored) > GIN_FLAGS_MAX ? 'unknown' : found;
  if (!isSameMasked(kind, local, stored, blkno)) return differs;
  if (kind === 'heap') return faultOfRows(local, stored, facts.transactions);
  if (kind === 'spgist' && blkno === 0) return faultOfLastUsed(local, facts.nblocks);
  if (kind === 'gist' && !showsSameSplit(local, stored)) return 'differs in its LSN, NSN or F_FOLLOW_RIGHT';
  return kind === 'btree' || kind === 'hash' || kind === 'gist'
    ? faultOfEntries(kind, local, stored, facts)
    : null;
}

/** With PostgreSQL's own masks, which hide more than is harmless. */
function isSameMasked(kind: PageKind, local: Buffer, stored: Buffer, blkno: number): boolean {
  const masked = (original: Buffer): Buffer => {
    const page = Buffer.from(original);
    maskPage(MASKS[kind], page, blkno);
    if (kind === 'spgist' && blkno === 0) page.fill(0, SPGIST_LAST_USED_START, SPGIST_META_END);
    if (kind === 'heap')
      for (const item of rowsOf(page)) page.writeUInt16LE(0, itemOffset(page, item) + T_INFOMASK);
    return page;
  };
  try {
    return local.equals(stored) || masked(local).equals(masked(stored));
  } catch (err) {
    if (isDbError(err, 'REDO_BAD_PAGE')) return false;
    throw err;
  }
}

function itemsOf(page: Buffer): number[] {
  return Array.from({ length: itemCount(page) }, (_, i) => i + 1);
}

function rowsOf(page: Buffer): number[] {
  return itemsOf(page).filter((item) => itemFlags(page, item) === LP_NORMAL);
}

async function faultOfRows(
  local: Buffer,
  stored: Buffer,
  transactions: Transactions,
): Promise<string | null> {
  const isFrozen = (infomask: number): boolean => (infomask & HEAP_XMIN_FROZEN) === HEAP_XMIN_FROZEN;
  for (const item of rowsOf(local)) {
    const at = itemOffset(local, item) + T_INFOMASK;
    const [own, logged] = [local.readUInt16LE(at), stored.readUInt16LE(at)];
    if (own === logged) continue;
    if ((own ^ logged) & ~(HINTS | HEAP_COMBOCID) || isFrozen(own) !== isFrozen(logged))
      return `differs in the logged flags of row ${item}`;
    const fault = await faultOfHints(heapTuple(local, item), own & ~logged, transactions);
    if (fault) return `has a hint in row ${item} that ${fault}`;
  }
  return null;
}

async function faultOfHints(
  row: HeapTuple,
  hints: number,
  transactions: Transactions,
): Promise<string | null> {
  const claims: [xid: number, claim: Outcome | 'ended'][] = [];
  if (hints & HEAP_XMIN_COMMITTED) claims.push([row.xmin, 'committed']);
  if (hints & HEAP_XMIN_INVALID) claims.push([row.xmin, 'aborted']);
  if (hints & HEAP_XMAX_COMMITTED) claims.push([row.xmax, 'committed']);
  if (hints & HEAP_XMAX_INVALID)
    for (const { xid, isUpdate } of await membersOfXmax(row, transactions))
      claims.push([xid, isUpdate ? 'aborted' : 'ended']);
  for (const [xid, claim] of claims) {
    const outcome = await transactions.outcomeOf(xid);
    if (claim === 'ended' ? outcome === 'prepared' : outcome !== claim)
      return `transaction ${xid} has ${claim}, but it is ${outcome}`;
  }
  return null;
}

async function membersOfXmax({ xmax, infomask }: HeapTuple, transactions: Transactions): Promise<Member[]> {
  if (infomask & HEAP_XMAX_IS_MULTI) return transactions.membersOf(xmax);
  return [{ xid: xmax, isUpdate: !(infomask & HEAP_XMAX_LOCK_ONLY) }];
}

function faultOfLastUsed(page: Buffer, nblocks: number): string | null {
  for (let at = SPGIST_LAST_USED_START; at < SPGIST_META_END; at += LAST_USED_BYTES) {
    const block = page.readUInt32LE(at);
    if (block !== NOWHERE.block && block >= nblocks) return `names block ${block}, which does not exist`;
  }
  return null;
}

/** A scan compares a page's NSN with its parent's LSN. */
function showsSameSplit(local: Buffer, stored: Buffer): boolean {
  const isSameFlag = !((gistFlags(local) ^ gistFlags(stored)) & GIST_FOLLOW_RIGHT);
  return isSameFlag && gistNsn(local) === gistNsn(stored) && pdLsn(local) === pdLsn(stored);
}

const HAS_ENTRIES = {
  btree: (page: Buffer): boolean => (btFlags(page) & (BTP_LEAF | BTP_DELETED)) === BTP_LEAF,
  gist: (page: Buffer): boolean => (gistFlags(page) & (GIST_LEAF | GIST_DELETED)) === GIST_LEAF,
  hash: (page: Buffer): boolean => (hashFlags(page) & (LH_BUCKET_PAGE | LH_OVERFLOW_PAGE)) !== 0,
};

/** A mark that storage has too needs its proof as well, since a fetch would clear it. */
async function faultOfEntries(
  kind: keyof typeof HAS_ENTRIES,
  local: Buffer,
  stored: Buffer,
  facts: Facts,
): Promise<string | null> {
  const hasEntries = HAS_ENTRIES[kind](local);
  if (kind === 'hash' && !hasEntries) return null;
  for (const item of itemsOf(local)) {
    const flags = [itemFlags(local, item), itemFlags(stored, item)];
    const isEntry = hasEntries && flags.every((one) => one === LP_NORMAL || one === LP_DEAD);
    if (!isEntry && flags[0] !== flags[1]) return `differs in line pointer ${item}`;
    if (!isEntry || flags[0] !== LP_DEAD || !facts.isPrimary) continue;
    const table = await facts.table();
    if (!table) return `marks entry ${item} as dead, but its table is unknown`;
    for (const tid of rowsOfEntry(kind, local, itemOffset(local, item)))
      if (!(await isChainDead(table, tid, facts.transactions)))
        return `marks entry ${item} as dead, but row (${tid.block},${tid.offset}) is needed`;
  }
  return null;
}

function rowsOfEntry(kind: PageKind, page: Buffer, at: number): Tid[] {
  const tidAt = (from: number): Tid => ({ block: tidBlock(page, from), offset: page.readUInt16LE(from + 4) });
  if (kind !== 'btree' || !isPosting(page, at)) return [tidAt(at)];
  return Array.from({ length: postingCount(page, at) }, (_, i) =>
    tidAt(at + postingOffset(page, at) + i * TID_SIZE),
  );
}

/** Whether all versions of a row that an entry leads to are dead, for new snapshots and for all slots. */
async function isChainDead(table: IndexedTable, tid: Tid, transactions: Transactions): Promise<boolean> {
  const page = await table.page(tid.block);
  if (!page || tid.offset > itemCount(page)) return true;
  let item = itemFlags(page, tid.offset) === LP_REDIRECT ? itemOffset(page, tid.offset) : tid.offset;
  for (let left = itemCount(page); left > 0; left--) {
    if (item > itemCount(page) || itemFlags(page, item) !== LP_NORMAL) return true;
    const row = heapTuple(page, item);
    if (await wasNeverInserted(row, transactions)) return true;
    const deleter = await deleterOf(row, transactions);
    if (deleter === null || !table.horizons.every((horizon) => xidPrecedes(deleter, horizon))) return false;
    if (!(row.infomask2 & HEAP_HOT_UPDATED)) return true;
    item = row.ctid.offnum;
  }
  return false;
}

export async function wasNeverInserted(row: HeapTuple, transactions: Transactions): Promise<boolean> {
  return !(row.infomask & HEAP_XMIN_COMMITTED) && (await transactions.outcomeOf(row.xmin)) === 'aborted';
}

/** The committed transaction that has deleted or updated a stored row; null if there is none. */
export async function deleterOf(row: HeapTuple, transactions: Transactions): Promise<number | null> {
  if (row.infomask & (HEAP_XMAX_INVALID | HEAP_XMAX_LOCK_ONLY)) return null;
  const updater = (await membersOfXmax(row, transactions)).find(({ isUpdate }) => isUpdate);
  return updater && (await transactions.outcomeOf(updater.xid)) === 'committed' ? updater.xid : null;
}
