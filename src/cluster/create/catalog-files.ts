/**
 * Reads rows of system catalogs directly from the files of a data directory, in which we must not start a
 * server.
 */
import { createReadStream, existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import { parseRelmap } from '../../engine/control/index.js';
import { isCurrent, nameAt, splitPages, type CatalogSource } from '../../engine/copies/catalog.js';
import { DbError } from '../../base/errors.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { heapItems } from '../../engine/page/heap.js';
import { SLRU_PAGES_PER_SEGMENT, slruSegmentPath } from '../../engine/page/slru.js';
import type { RelmapEntry } from '../../engine/pages/types.js';
import { relationPath } from '../../engine/wal/relation-path.js';
import { ForkNumber } from '../../engine/wal/types.js';
import { readOptional, type SourceCluster } from '../../storage/import/import-source.js';

export const RELMAP_FILE = 'pg_filenode.map';
const NAME_BYTES = 64;
const FIRST_NORMAL_XID = 3;
/** A file of pg_xact has 32 pages, with two bits for each transaction. */
const XIDS_PER_FILE = 32 * BLCKSZ * 4;
const COMMITTED = 1;

/** A row of a catalog whose first columns are an oid and a name. */
export interface NamedRow {
  readonly oid: number;
  readonly name: string;
  readonly data: Buffer;
}

/** The catalogs of a stopped data directory, as copies of a volume read them. */
export async function catalogsIn({
  dataDir,
  directories,
  control,
}: Pick<SourceCluster, 'dataDir' | 'directories' | 'control'>): Promise<CatalogSource> {
  const read = async (file: string): Promise<Buffer[]> =>
    splitPages(await fs.readFile(path.join(dataDir, file)));
  const relmaps: RelmapEntry[] = [];
  for (const { dir, spcOid, dbOid } of directories) {
    const data = await readOptional(path.join(dataDir, dir, RELMAP_FILE));
    if (data) relmaps.push({ spcOid, dbOid, data });
  }
  return {
    relmaps,
    pages: (rel) => read(relationPath(rel, ForkNumber.main, control)),
    xactPage: async (pageno) =>
      (await read(slruSegmentPath('xact', pageno, control)))[pageno % SLRU_PAGES_PER_SEGMENT]!,
  };
}

export class CatalogFiles {
  private readonly commitLog = new Map<number, Buffer | null>();

  constructor(private readonly pgdata: string) {}

  /** Reads a mapped catalog, whose file is named by the pg_filenode.map in `dir`. Throws RELMAP_BAD. */
  async mappedRows(dir: string, catalog: number, bytesMin?: number): Promise<NamedRow[]> {
    const name = path.join(dir, RELMAP_FILE);
    const found = parseRelmap(await fs.readFile(path.join(this.pgdata, name)), name).find(
      ({ oid }) => oid === catalog,
    );
    if (!found) throw new DbError('RELMAP_BAD', `${name} has no catalog ${catalog}`);
    return this.rows(dir, found.relNumber, bytesMin);
  }

  /**
   * Reads the current rows. A row that several transactions have touched at once may be returned in two
   * versions. `bytesMin` is for a catalog without a name.
   */
  async rows(dir: string, relNumber: number, bytesMin = 4 + NAME_BYTES): Promise<NamedRow[]> {
    const rows: NamedRow[] = [];
    const first = path.join(this.pgdata, dir, String(relNumber));
    for (let file = first, next = 1; existsSync(file); file = `${first}.${next++}`)
      for await (const pages of createReadStream(file) as AsyncIterable<Buffer>)
        for (let at = 0; at + BLCKSZ <= pages.length; at += BLCKSZ)
          rows.push(...(await this.rowsOfPage(pages.subarray(at, at + BLCKSZ), bytesMin)));
    return rows;
  }

  private async rowsOfPage(page: Buffer, bytesMin: number): Promise<NamedRow[]> {
    const rows: NamedRow[] = [];
    for (const { tuple } of heapItems(page)) {
      if (!tuple || tuple.data.length < bytesMin || !(await isCurrent(tuple, (xid) => this.isCommitted(xid))))
        continue;
      const { data } = tuple;
      rows.push({
        oid: data.readUInt32LE(0),
        name: nameAt(data, 4),
        data,
      });
    }
    return rows;
  }

  private async isCommitted(xid: number): Promise<boolean> {
    if (xid < FIRST_NORMAL_XID) return xid !== 0;
    const number = Math.floor(xid / XIDS_PER_FILE);
    if (!this.commitLog.has(number)) {
      const name = number.toString(16).toUpperCase().padStart(4, '0');
      this.commitLog.set(number, await readOptional(path.join(this.pgdata, 'pg_xact', name)));
    }
    const byte = this.commitLog.get(number)?.[(xid % XIDS_PER_FILE) >> 2] ?? 0;
    return ((byte >> (2 * (xid % 4))) & 3) === COMMITTED;
  }
}
