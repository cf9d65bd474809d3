/**
 * Reads system catalogs from their pages. A copy of a cluster needs them before PostgreSQL runs on it.
 */
import { parseRelmap } from '../control/relmap.js';
import { DbError } from '../../base/errors.js';
import { BLCKSZ } from '../page/constants.js';
import {
  HEAP_XMAX_COMMITTED,
  HEAP_XMAX_INVALID,
  HEAP_XMAX_IS_MULTI,
  HEAP_XMAX_LOCK_ONLY,
  HEAP_XMIN_COMMITTED,
  heapItems,
  type HeapTuple,
} from '../page/heap.js';
import { XACTS_PER_PAGE } from '../page/slru.js';
import { FIRST_NORMAL_XID } from '../page/xid.js';
import { XactStatus } from '../pages/effects/slru.js';
import type { DataDirFrame } from '../pages/types.js';
import type { RelFileLocator } from '../wal/types.js';

const NAME_BYTES = 64;

/** The pages of a volume as of one LSN. */
export interface CatalogSource {
  readonly relmaps: DataDirFrame['relmaps'];
  /** All pages of the main fork, as buffers that the caller may change. */
  pages(rel: RelFileLocator): Promise<Buffer[]>;
  /** A page of pg_xact. */
  xactPage(pageno: number): Promise<Buffer>;
}

/** Finds the file of a shared catalog, which VACUUM FULL changes. Throws RELMAP_BAD. */
export function sharedCatalog(relmaps: DataDirFrame['relmaps'], catalog: number): RelFileLocator {
  return mappedCatalog(relmaps, 0, catalog);
}

/** Finds the file of a catalog that a database's relation map names. Throws RELMAP_BAD. */
export function mappedCatalog(
  relmaps: DataDirFrame['relmaps'],
  dbOid: number,
  catalog: number,
): RelFileLocator {
  const whose = dbOid === 0 ? 'of the shared catalogs' : `of database ${dbOid}`;
  const map = relmaps.find((one) => one.dbOid === dbOid);
  const found = map && parseRelmap(map.data, whose).find(({ oid }) => oid === catalog);
  if (!found) throw new DbError('RELMAP_BAD', `the map ${whose} has no catalog ${catalog}`);
  return { spcOid: map.spcOid, dbOid, relNumber: found.relNumber };
}

/** Splits whole pages into views of each. */
export function splitPages(bytes: Buffer): Buffer[] {
  return Array.from({ length: bytes.length / BLCKSZ }, (_, n) =>
    bytes.subarray(n * BLCKSZ, (n + 1) * BLCKSZ),
  );
}

/** All row versions on a page, dead ones too; their data are views of the page. */
export function tuplesOf(page: Buffer): HeapTuple[] {
  return heapItems(page).flatMap(({ tuple }) => tuple ?? []);
}

/** The data of the committed rows of a shared catalog, by the oid in their first column. */
export function currentRows(source: CatalogSource, catalog: number): Promise<Map<number, Buffer>> {
  return rowsOf(source, sharedCatalog(source.relmaps, catalog));
}

/** Returns a function that tells whether a transaction has committed. */
export function commitTest(source: CatalogSource): (xid: number) => Promise<boolean> {
  const xactPages = new Map<number, Buffer>();
  return async (xid) => {
    if (xid < FIRST_NORMAL_XID) return xid !== 0;
    const pageno = Math.floor(xid / XACTS_PER_PAGE);
    const page = xactPages.get(pageno) ?? (await source.xactPage(pageno));
    xactPages.set(pageno, page);
    return ((page[(xid % XACTS_PER_PAGE) >> 2]! >> (2 * (xid % 4))) & 3) === XactStatus.committed;
  };
}

/** As currentRows(), for the catalog in this file. */
export async function rowsOf(source: CatalogSource, file: RelFileLocator): Promise<Map<number, Buffer>> {
  const isCommitted = commitTest(source);
  const rows = new Map<number, Buffer>();
  for (const page of await source.pages(file))
    for (const tuple of tuplesOf(page))
      if (await isCurrent(tuple, isCommitted)) rows.set(tuple.data.readUInt32LE(0), tuple.data);
  return rows;
}

/** A row that several transactions have touched at once may appear current in two versions. */
export async function isCurrent(
  { infomask, xmin, xmax }: HeapTuple,
  isCommitted: (xid: number) => Promise<boolean>,
): Promise<boolean> {
  if (!(infomask & HEAP_XMIN_COMMITTED) && !(await isCommitted(xmin))) return false;
  if (infomask & (HEAP_XMAX_INVALID | HEAP_XMAX_LOCK_ONLY | HEAP_XMAX_IS_MULTI)) return true;
  return !(infomask & HEAP_XMAX_COMMITTED) && !(await isCommitted(xmax));
}

/** Reads a column of type `name`. */
export function nameAt(row: Buffer, at: number): string {
  return row.toString('utf8', at, at + NAME_BYTES).split('\0')[0]!;
}
