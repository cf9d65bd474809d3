/** The sequences whose value in the WAL may be ahead of the one that PostgreSQL has in memory. Pure. */
import type { Lsn } from '../lsn.js';
import { BKPBLOCK_HAS_IMAGE, BKPIMAGE_COMPRESSED, BKPIMAGE_HAS_HOLE, RECORD_HEADER } from './format.js';
import { Rmgr } from './types.js';

/** XLOG_DBASE_CREATE_FILE_COPY (dbcommands_xlog.h) */
const FILE_COPY = 0x00;
/** The bytes of a record that note() needs: its header, those of a block and its image, and the relation. */
export const SEQUENCE_PREFIX = RECORD_HEADER + 4 + 7 + 12;
/** Dropped sequences stay listed until a branch is made, which may be never. */
const LISTED_MAX = 100_000;

export function bearsOnSequences(rmid: number, info: number): boolean {
  return rmid === Rmgr.Sequence || (rmid === Rmgr.Database && (info & 0xf0) === FILE_COPY);
}

export class SequencesAhead {
  /** By database and file number, the end of the last record. */
  private readonly databases = new Map<number, Map<number, Lsn>>();
  private count = 0;

  /** Takes the first bytes of a record that bearsOnSequences(). */
  note(record: Buffer, end: Lsn): void {
    if (record[17] === Rmgr.Database) {
      // Storage copies its own pages, so the copy's sequences are as far ahead as the template's.
      const [copy, template] = [2, 10].map((at) => record.readUInt32LE(RECORD_HEADER + at));
      for (const file of this.filesOf(template!)) this.add(copy!, file, end);
      return;
    }
    let at = RECORD_HEADER + 4;
    if (record[RECORD_HEADER + 1]! & BKPBLOCK_HAS_IMAGE) {
      const flags = record[at + 4]!;
      at += flags & BKPIMAGE_HAS_HOLE && flags & BKPIMAGE_COMPRESSED ? 7 : 5;
    }
    this.add(record.readUInt32LE(at + 4), record.readUInt32LE(at + 8), end);
  }

  get databaseOids(): number[] {
    return [...this.databases.keys()];
  }

  filesOf(database: number): number[] {
    return [...(this.databases.get(database)?.keys() ?? [])];
  }

  /** Removes those of the files that have had no record after `at`. */
  settle(database: number, files: readonly number[], at: Lsn): void {
    const known = this.databases.get(database);
    for (const file of files) if ((known?.get(file) ?? Infinity) <= at && known!.delete(file)) this.count--;
    if (known?.size === 0) this.databases.delete(database);
  }

  private add(database: number, file: number, end: Lsn): void {
    const known = this.databases.get(database) ?? new Map<number, Lsn>();
    if (!known.has(file)) this.count++;
    this.databases.set(database, known.set(file, end));
    if (this.count <= LISTED_MAX) return;
    const [oldest] = this.databases.keys();
    this.settle(oldest!, this.filesOf(oldest!), end);
  }
}
