/**
 * Files orphaned by a crash, such as a table that was being created or a half-copied database. No catalog
 * refers to them. PostgreSQL leaves them on disk for an administrator to delete. Here they would appear in
 * every new data directory, so a start ends their transactions as PostgreSQL ends a failed one: with an ABORT
 * record that drops the files.
 *
 * A file is dropped only on evidence: a row of pg_class (or pg_database) refers to it, and every such row was
 * written by a transaction that has neither committed nor been prepared.
 */
import { cached } from '../../base/cached.js';
import { parseRelmap, parseTwoPhaseState, xidPrecedes } from '../../engine/control/index.js';
import { DbError } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { OfMajorVersion } from '../../engine/majors.js';
import { parseBtreePage, type BtreePageInfo, type BtreeTuple, type Tid } from '../../engine/page/btree.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import {
  HEAP_XMIN_COMMITTED,
  HEAP_XMIN_INVALID,
  heapTupleAt,
  T_INFOMASK,
  T_XMIN,
} from '../../engine/page/heap.js';
import { itemCount, itemFlags, LP_NORMAL, LP_REDIRECT } from '../../engine/page/items.js';
import { XACTS_PER_PAGE } from '../../engine/page/slru.js';
import { FIRST_NORMAL_XID } from '../../engine/page/xid.js';
import { XactStatus } from '../../engine/pages/effects/slru.js';
import { unpackForks } from '../../engine/pages/rows/packed-forks.js';
import type { DataDirManifest, PackedManifest, RelationFork } from '../../engine/pages/types.js';
import { DEFAULT_TABLESPACE, GLOBAL_TABLESPACE } from '../../engine/wal/relation-path.js';
import { ForkNumber, type RelFileLocator } from '../../engine/wal/types.js';
import type { ReadRouter } from '../nodes/read-router.js';

/** Oids of catalogs and their indexes, the same in each version. */
const PG_CLASS = 1259;
const PG_CLASS_TBLSPC_RELFILENODE_INDEX = 3455;
const PG_DATABASE = 1262;
const PG_DATABASE_OID_INDEX = 2672;
const FIRST_NORMAL_OID = 16384;

/** Time limit of the search, which checks the newest files first. */
const SEARCH_MS_MAX = 1000;
const NEWEST_FILES = 4096;
/**
 * The search ends after this many consecutive files of finished transactions: earlier files are then taken to
 * be older than any transaction that was running.
 */
const SETTLED_IN_A_ROW = 200;
const AT_ONCE = 50;

export interface LostFiles {
  /** Grouped by the transaction that created them. */
  readonly relations: ReadonlyMap<number, readonly RelFileLocator[]>;
  readonly databases: readonly { readonly dbOid: number; readonly spcOids: readonly number[] }[];
}

/**
 * No status is kept for transactions older than `oldestXid`. Throws the errors of storage nodes, and errors
 * for damaged catalogs.
 */
export async function findLostFiles(
  reader: ReadRouter,
  manifest: PackedManifest,
  oldestXid: number,
  of: OfMajorVersion,
): Promise<LostFiles> {
  const lostRelations = new Map<number, RelFileLocator[]>();
  const databases: { dbOid: number; spcOids: number[] }[] = [];
  const relations = unpackForks(manifest.relations);
  const search = new Search(reader, manifest, oldestXid, of);
  const deadline = performance.now() + SEARCH_MS_MAX;

  const newestDatabases = [...new Set(manifest.databases.map(({ dbOid }) => dbOid))]
    .filter((oid) => oid >= FIRST_NORMAL_OID)
    .sort((a, b) => b - a);
  for (const dbOid of newestDatabases) {
    if (performance.now() > deadline || (await search.makerOfDatabase(dbOid)) === null) break;
    const places = [...manifest.databases, ...relations].filter((it) => it.dbOid === dbOid);
    databases.push({ dbOid, spcOids: [...new Set(places.map(({ spcOid }) => spcOid))] });
  }
  const lost = new Set(databases.map(({ dbOid }) => dbOid));
  const files = newestFiles(relations).filter(({ dbOid }) => !lost.has(dbOid));
  let settled = 0;
  for (
    let i = 0;
    i < files.length && settled < SETTLED_IN_A_ROW && performance.now() < deadline;
    i += AT_ONCE
  ) {
    const some = files.slice(i, i + AT_ONCE);
    const makers = await Promise.all(some.map((file) => search.makerOfFile(file)));
    makers.forEach((maker, n) => {
      settled = maker === null ? settled + 1 : 0;
      if (maker === null) return;
      const { spcOid, dbOid, relNumber } = some[n]!;
      lostRelations.set(maker, [...(lostRelations.get(maker) ?? []), { spcOid, dbOid, relNumber }]);
    });
  }
  return { relations: lostRelations, databases };
}

/** Picks the newest files by their numbers, which come from a counter. */
function newestFiles(relations: readonly RelationFork[]): RelationFork[] {
  let newest: RelationFork[] = [];
  const sortAndCut = (): void => {
    newest = newest.sort((a, b) => b.relNumber - a.relNumber).slice(0, NEWEST_FILES);
  };
  for (const fork of relations) {
    if (fork.fork !== ForkNumber.main || fork.relNumber < FIRST_NORMAL_OID || fork.dbOid === 0) continue;
    if (newest.push(fork) > 4 * NEWEST_FILES) sortAndCut();
  }
  sortAndCut();
  return newest;
}

class Search {
  private readonly catalogs: CatalogRows;
  private readonly classes = new Map<number, CatalogIndex>();
  private readonly prepared: ReadonlySet<number>;
  private readonly statuses = new Map<number, Promise<Buffer>>();

  constructor(
    private readonly reader: ReadRouter,
    private readonly manifest: PackedManifest,
    private readonly oldestXid: number,
    of: OfMajorVersion,
  ) {
    this.catalogs = new CatalogRows(reader, manifest, manifest.lsn);
    const states = manifest.twoPhase.map(({ data }) => parseTwoPhaseState(data, 'in the volume', of));
    this.prepared = new Set(states.flatMap(({ xid, subxacts }) => [xid, ...subxacts]));
  }

  /** Returns the unfinished transaction that created the database; null if there is none. */
  async makerOfDatabase(dbOid: number): Promise<number | null> {
    const index = this.catalogs.index(GLOBAL_TABLESPACE, 0, PG_DATABASE, PG_DATABASE_OID_INDEX);
    return this.neverEnded(await this.catalogs.rows(index, [dbOid]));
  }

  async makerOfFile({ spcOid, dbOid, relNumber }: RelFileLocator): Promise<number | null> {
    const index = cached(this.classes, dbOid, () =>
      this.catalogs.index(DEFAULT_TABLESPACE, dbOid, PG_CLASS, PG_CLASS_TBLSPC_RELFILENODE_INDEX),
    );
    // A relation in its database's default tablespace has reltablespace 0.
    const [own, inDefault] = await Promise.all([
      this.catalogs.rows(index, [spcOid, relNumber]),
      this.catalogs.rows(index, [0, relNumber]),
    ]);
    return this.neverEnded([...own, ...inDefault]);
  }

  private async neverEnded(rows: readonly (RowOrigin | null)[]): Promise<number | null> {
    for (const row of rows) if (!row || !(await this.isOpen(row))) return null;
    return rows[0]?.xmin ?? null;
  }

  private async isOpen({ xmin, infomask }: RowOrigin): Promise<boolean> {
    if ((infomask & (HEAP_XMIN_COMMITTED | HEAP_XMIN_INVALID)) !== 0 || this.prepared.has(xmin)) return false;
    // No status is kept for transactions before the oldest, nor for the permanent ids: all of them have
    // committed.
    if (xmin < FIRST_NORMAL_XID || xidPrecedes(xmin, this.oldestXid)) return false;
    const pageno = Math.floor(xmin / XACTS_PER_PAGE);
    const { lsn } = this.manifest;
    const page = await cached(this.statuses, pageno, () =>
      this.reader.readPages('the state of transactions', (node) =>
        node.getSlruPages({ slru: 'xact', pageno, count: 1, lsn }),
      ),
    );
    const entry = xmin % XACTS_PER_PAGE;
    const status = (page.readUInt8(Math.floor(entry / 4) % BLCKSZ) >> (2 * (entry % 4))) & 3;
    return status === XactStatus.inProgress;
  }
}

// Rows of system catalogs, found through their B-tree indexes in pages from storage: they are needed before
// PostgreSQL runs.

/** More levels than any catalog index has. */
const DEPTH_MAX = 20;

/** A catalog and an index of it whose columns are all oids. */
interface CatalogIndex {
  readonly heap: RelFileLocator;
  readonly index: RelFileLocator;
}

/** The fields of a row's header that name its inserting transaction. */
interface RowOrigin {
  readonly xmin: number;
  readonly infomask: number;
}

class CatalogRows {
  private readonly pages = new Map<string, Promise<Buffer>>();
  /** Each page is parsed once, because successive lookups go through the same few. */
  private readonly indexPages = new Map<string, Promise<BtreePageInfo>>();

  constructor(
    private readonly reader: ReadRouter,
    private readonly manifest: Pick<DataDirManifest, 'relmaps'>,
    private readonly lsn: Lsn,
  ) {}

  /**
   * Finds the files of a catalog and its index by their oids. The database is 0 for shared catalogs. Throws
   * RELMAP_BAD.
   */
  index(spcOid: number, dbOid: number, heap: number, index: number): CatalogIndex {
    const map = this.manifest.relmaps.find((m) => m.dbOid === dbOid);
    const files = map ? parseRelmap(map.data, `of database ${dbOid}`) : [];
    const file = (oid: number): RelFileLocator => {
      const relNumber = files.find((mapping) => mapping.oid === oid)?.relNumber;
      if (relNumber === undefined) throw new DbError('RELMAP_BAD', `database ${dbOid} has no catalog ${oid}`);
      return { spcOid: map?.spcOid ?? spcOid, dbOid, relNumber };
    };
    return { heap: file(heap), index: file(index) };
  }

  /**
   * Returns all remaining versions of the rows with this key, with null for one that a later version
   * replaced.
   */
  async rows(of: CatalogIndex, key: readonly number[]): Promise<(RowOrigin | null)[]> {
    const rows: (RowOrigin | null)[] = [];
    for (const { block, offset } of await this.find(of.index, key)) {
      const page = await this.page(of.heap, block);
      if (offset > itemCount(page)) continue;
      const flags = itemFlags(page, offset);
      if (flags === LP_REDIRECT) rows.push(null);
      if (flags !== LP_NORMAL) continue;
      const at = heapTupleAt(page, offset);
      rows.push({ xmin: page.readUInt32LE(at + T_XMIN), infomask: page.readUInt16LE(at + T_INFOMASK) });
    }
    return rows;
  }

  private async find(index: RelFileLocator, key: readonly number[]): Promise<Tid[]> {
    const { meta } = await this.indexPage(index, 0);
    if (!meta || meta.root === 0) return [];
    let page = await this.pageFor(index, meta.root, key);
    for (let depth = 0; page.level > 0; depth++) {
      // Equal keys may begin on the page before the one whose first key is equal.
      const child = page.items.findLast((item, i) => i === 0 || compare(item, key) < 0);
      if (!child || child.downlink === null || depth > DEPTH_MAX) throw badIndex(index);
      page = await this.pageFor(index, child.downlink, key);
    }
    const tids: Tid[] = [];
    for (;;) {
      for (const item of page.items) if (compare(item, key) === 0) tids.push(...item.tids);
      if (page.next === 0 || !page.highKey || compare(page.highKey, key) > 0) return tids;
      page = await this.indexPage(index, page.next);
    }
  }

  /** Returns the page, or one to its right: a split may not have reached the parent yet. */
  private async pageFor(
    index: RelFileLocator,
    blkno: number,
    key: readonly number[],
  ): Promise<BtreePageInfo> {
    let page = await this.indexPage(index, blkno);
    while (page.next !== 0 && page.highKey && compare(page.highKey, key) < 0)
      page = await this.indexPage(index, page.next);
    return page;
  }

  private indexPage(index: RelFileLocator, blkno: number): Promise<BtreePageInfo> {
    return cached(this.indexPages, pageName(index, blkno), () =>
      this.page(index, blkno).then(parseBtreePage),
    );
  }

  private page(rel: RelFileLocator, blkno: number): Promise<Buffer> {
    const run = { ...rel, fork: ForkNumber.main, blkno, count: 1, lsn: this.lsn };
    return cached(this.pages, pageName(rel, blkno), () => this.reader.getPages('a system catalog', run));
  }
}

function pageName({ spcOid, dbOid, relNumber }: RelFileLocator, blkno: number): string {
  return `${spcOid}/${dbOid}/${relNumber}/${blkno}`;
}

/** Columns that a pivot lost to truncation are smaller than any value. */
function compare(item: BtreeTuple, key: readonly number[]): number {
  const columns = item.attributes ?? key.length;
  for (let i = 0; i < key.length; i++) {
    if (i >= columns) return -1;
    const value = item.key.readUInt32LE(4 * i);
    if (value !== key[i]) return value - key[i]!;
  }
  return 0;
}

function badIndex({ dbOid, relNumber }: RelFileLocator): DbError {
  return new DbError('REDO_BAD_PAGE', `the index ${relNumber} of a catalog of database ${dbOid} is damaged`);
}
