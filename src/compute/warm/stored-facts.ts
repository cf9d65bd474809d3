/** Reads from storage what the checked mode's proofs need: the outcomes of transactions, slots, and the table of each index. */
import { cached } from '../../base/cached.js';
import { readU64 } from '../../engine/control/checkpoint.js';
import { parseRelmap } from '../../engine/control/relmap.js';
import { catalogXminOf, decodeSlots, SLOTS_FILE } from '../../engine/control/slots.js';
import { parseTwoPhaseState } from '../../engine/control/twophase.js';
import { tuplesOf } from '../../engine/copies/catalog.js';
import type { Lsn } from '../../engine/lsn.js';
import {
  MEMBERS_PER_PAGE,
  offsetBytes,
  slruEntriesPerPage,
  slruPageOf,
  XACTS_PER_PAGE,
  type SlruName,
} from '../../engine/page/slru.js';
import { FIRST_NORMAL_XID } from '../../engine/page/xid.js';
import { XactStatus } from '../../engine/pages/effects/slru.js';
import type { DataDirFrame } from '../../engine/pages/types.js';
import { GLOBAL_TABLESPACE } from '../../engine/wal/relation-path.js';
import { ForkNumber, type RelFileLocator } from '../../engine/wal/types.js';
import type { ReadRouter } from '../nodes/read-router.js';
import type { JudgedVolume } from './kept-cache.js';
import {
  deleterOf,
  wasNeverInserted,
  type IndexedTable,
  type Member,
  type Outcome,
  type Transactions,
} from './proofs.js';

const PG_CLASS = { oid: 1259, relfilenodeAt: 88, reltablespaceAt: 92 };
const PG_INDEX = { oid: 2610, indrelidAt: 4 };
/** FirstUnpinnedObjectId: the tables below it are the catalogs that logical decoding reads. */
const CATALOGS_END = 12000;
/** multixact.c stores four status bytes, and then their four transactions. Higher statuses are updates. */
const GROUP = { members: 4, bytes: 20, lastLockStatus: 3 };

interface Catalogs {
  /** By the relation's oid. */
  readonly files: Map<number, RelFileLocator>;
  /** The oid of each index's table, by keyOf() its file. */
  readonly tables: Map<string, number>;
}

/** All methods throw NODE_NONE_READABLE. */
export class StoredFacts implements Transactions {
  private readonly prepared: ReadonlySet<number>;
  private readonly horizons: readonly number[];
  private readonly slruPages = new Map<string, Promise<Buffer>>();
  private readonly catalogs = new Map<number, Promise<Catalogs>>();

  private constructor(
    private readonly reader: ReadRouter,
    readonly lsn: Lsn,
    private readonly frame: DataDirFrame,
    private readonly start: JudgedVolume,
  ) {
    const states = frame.twoPhase.map(({ data }) => parseTwoPhaseState(data, 'in the volume', start));
    this.prepared = new Set(states.flatMap(({ xid, subxacts }) => [xid, ...subxacts]));
    const slots = decodeSlots(
      frame.files.find(({ name }) => name === SLOTS_FILE)?.content,
      start.volume.volumeId,
    );
    // A physical slot's horizon is whatever its standby has reported, and may go back.
    this.horizons = slots
      .filter((slot) => slot.isLogical && slot.isPersistent && !slot.isLost)
      .map(catalogXminOf);
  }

  static async asOf(lsn: Lsn, reader: ReadRouter, start: JudgedVolume): Promise<StoredFacts> {
    const frame = await reader.read('the list of databases', (node) => node.dataDirFrame({ lsn }));
    return new StoredFacts(reader, lsn, frame, start);
  }

  async outcomeOf(xid: number): Promise<Outcome> {
    if (xid < FIRST_NORMAL_XID) return xid === 0 ? 'aborted' : 'committed';
    if (this.prepared.has(xid)) return 'prepared';
    const page = await this.slruPage('xact', xid);
    const status = (page[(xid % XACTS_PER_PAGE) >> 2]! >> (2 * (xid % 4))) & 3;
    return status === XactStatus.committed ? 'committed' : 'aborted';
  }

  async membersOf(multixact: number): Promise<Member[]> {
    const bytes = offsetBytes(this.start);
    const offsetOf = async (id: number): Promise<number> => {
      const page = await this.slruPage('multixact_offsets', id);
      const at = bytes * (id % slruEntriesPerPage('multixact_offsets', this.start));
      return bytes === 4 ? page.readUInt32LE(at) : readU64(page, at);
    };
    const [first, end] = [await offsetOf(multixact), await offsetOf((multixact + 1) >>> 0 || 1)];
    const members: Member[] = [];
    for (let offset = first; offset !== end; offset = (offset + 1) % 2 ** (8 * bytes)) {
      const page = await this.slruPage('multixact_members', offset);
      const group = Math.floor((offset % MEMBERS_PER_PAGE) / GROUP.members) * GROUP.bytes;
      const within = offset % GROUP.members;
      const xid = page.readUInt32LE(group + GROUP.members + 4 * within);
      if (xid === 0) break; // the end of the last multixact need not be stored
      members.push({ xid, isUpdate: page[group + within]! > GROUP.lastLockStatus });
    }
    return members;
  }

  /** The result keeps the pages that it has read. */
  async tableOf(index: RelFileLocator): Promise<IndexedTable | null> {
    // Every database has the rows of the shared catalogs.
    const dbOid = index.dbOid || this.frame.relmaps.find((map) => map.dbOid !== 0)!.dbOid;
    const { files, tables } = await cached(this.catalogs, dbOid, () => this.readCatalogs(dbOid));
    const oid = tables.get(keyOf(index)) ?? 0;
    const file = files.get(oid);
    if (!file) return null;
    const nblocks = await this.sizeOf(file);
    const pages = new Map<number, Promise<Buffer>>();
    return {
      horizons: oid < CATALOGS_END ? this.horizons : [],
      page: async (blkno) => (blkno < nblocks ? cached(pages, blkno, () => this.pageOf(file, blkno)) : null),
    };
  }

  private async readCatalogs(dbOid: number): Promise<Catalogs> {
    const files = new Map<number, RelFileLocator>();
    for (const map of this.frame.relmaps.filter((one) => one.dbOid === 0 || one.dbOid === dbOid))
      for (const { oid, relNumber } of parseRelmap(map.data, `of database ${map.dbOid}`))
        files.set(oid, { spcOid: map.dbOid ? map.spcOid : GLOBAL_TABLESPACE, dbOid: map.dbOid, relNumber });
    const classes = files.get(PG_CLASS.oid)!;
    for await (const row of this.rowsOf(classes)) {
      const relNumber = row.readUInt32LE(PG_CLASS.relfilenodeAt);
      const spcOid = row.readUInt32LE(PG_CLASS.reltablespaceAt) || classes.spcOid;
      if (relNumber !== 0) files.set(row.readUInt32LE(0), { spcOid, dbOid, relNumber });
    }
    const tables = new Map<string, number>();
    for await (const row of this.rowsOf(files.get(PG_INDEX.oid)!)) {
      const file = files.get(row.readUInt32LE(0));
      if (file) tables.set(keyOf(file), row.readUInt32LE(PG_INDEX.indrelidAt));
    }
    return { files, tables };
  }

  private async *rowsOf(table: RelFileLocator): AsyncGenerator<Buffer> {
    for (let blkno = 0, nblocks = await this.sizeOf(table); blkno < nblocks; blkno++)
      for (const row of tuplesOf(await this.pageOf(table, blkno)))
        if (!(await wasNeverInserted(row, this)) && (await deleterOf(row, this)) === null) yield row.data;
  }

  private async sizeOf(rel: RelFileLocator): Promise<number> {
    const fork = { ...rel, fork: ForkNumber.main, lsn: this.lsn };
    return (await this.reader.read('the size of a table', (node) => node.relationSize(fork))) ?? 0;
  }

  private pageOf(rel: RelFileLocator, blkno: number): Promise<Buffer> {
    return this.reader.getPages('a table', { ...rel, fork: ForkNumber.main, blkno, count: 1, lsn: this.lsn });
  }

  /** The page with this entry. */
  private slruPage(slru: SlruName, id: number): Promise<Buffer> {
    const run = { slru, pageno: slruPageOf(slru, id, this.start), count: 1, lsn: this.lsn };
    return cached(this.slruPages, `${slru} ${run.pageno}`, () =>
      this.reader.read(slru, (node) => node.getSlruPages(run)),
    );
  }
}

function keyOf({ spcOid, relNumber }: RelFileLocator): string {
  return `${spcOid}/${relNumber}`;
}
