/**
 * The rows of a fill (upkeep/fill.ts), which let it continue after a crash.
 *
 *   fill      0e zero:4 00                     JSON of the next position
 *   fill      0e zero:4 01 lsn:8 spc:4 db:4    empty: a database that was copied at that LSN, without these groups
 */
import { readLsnBE, writeLsnBE, type Lsn } from '../../lsn.js';
import type { DatabaseEntry } from '../types.js';
import { KeySpace, LSN_BYTES, prefixEnd, spaceKey } from './keys.js';
import type { Rocks, RocksBatch } from './rocks.js';

/** A fill has round 0 for all forks, and a further round for each database that was copied meanwhile. */
export interface FillCursor {
  readonly round: number;
  /** Index into the round's main forks, in the order of their keys. */
  readonly fork: number;
  readonly blkno: number;
}

export interface CopiedDatabase extends DatabaseEntry {
  readonly lsn: Lsn;
}

const SPACE = spaceKey(KeySpace.fill);
const CURSOR_KEY = Buffer.concat([SPACE, Buffer.from([0])]);
const COPIES = Buffer.concat([SPACE, Buffer.from([1])]);
const DATABASE_AT = COPIES.length + LSN_BYTES;

export function readFillCursor(db: Rocks): FillCursor {
  const value = db.get(CURSOR_KEY);
  return value ? (JSON.parse(value.toString()) as FillCursor) : { round: 0, fork: 0, blkno: 0 };
}

export function putFillCursor(batch: RocksBatch, cursor: FillCursor): void {
  batch.put(CURSOR_KEY, Buffer.from(JSON.stringify(cursor)));
}

/** The oldest first. */
export function copiedDatabases(db: Rocks): CopiedDatabase[] {
  return db
    .range(COPIES, prefixEnd(COPIES))
    .filter((_, i) => i % 2 === 0)
    .map((key) => ({
      lsn: readLsnBE(key, COPIES.length),
      spcOid: key.readUInt32BE(DATABASE_AT),
      dbOid: key.readUInt32BE(DATABASE_AT + 4),
    }));
}

export function putCopiedDatabase(batch: RocksBatch, { lsn, spcOid, dbOid }: CopiedDatabase): void {
  const key = Buffer.concat([COPIES], DATABASE_AT + 8);
  writeLsnBE(key, lsn, COPIES.length);
  key.writeUInt32BE(spcOid, DATABASE_AT);
  key.writeUInt32BE(dbOid, DATABASE_AT + 4);
  batch.put(key, Buffer.alloc(0));
}

export function deleteFillRows(db: Rocks, batch: RocksBatch): void {
  for (const [i, key] of db.range(SPACE, prefixEnd(SPACE)).entries()) if (i % 2 === 0) batch.delete(key);
}
