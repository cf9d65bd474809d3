/** Reads the table of contents of an archive in pg_dump's custom format, which has the statements of each object. */
import { setImmediate as turn } from 'node:timers/promises';
import { DbError } from '../../../base/errors.js';

export interface Entry {
  readonly id: number;
  /** In the database that was dumped; 0 for what has no row of its own in a catalog. */
  readonly oid: number;
  /** As pg_restore --list shows it: TABLE, FK CONSTRAINT, ACL. */
  readonly kind: string;
  readonly schema: string;
  readonly name: string;
  readonly owner: string;
  /** It is created after the rows are there. */
  readonly isPostData: boolean;
  readonly create: string;
  /** Empty if it cannot be dropped by itself. */
  readonly drop: string;
  readonly accessMethod: string;
  /** The ids of the entries that it depends on. */
  readonly needs: readonly number[];
}

/** That of PostgreSQL 17 to 19 (pg_backup_archiver.h): the signature, version 1.16.0, the sizes of numbers, the format. */
const HEADER = Buffer.from([...Buffer.from('PGDMP'), 1, 16, 0, 4, 8, 1]);
const SECTION_NONE = 1;
const SECTION_POST_DATA = 4;
const OFFSET_BYTES = 9;
const ENTRIES_PER_TURN = 500;

/** In the order in which they can be created. Throws FOLLOW_OBSTACLE for another format. */
export async function readArchive(bytes: Buffer): Promise<Entry[]> {
  if (!bytes.subarray(0, HEADER.length).equals(HEADER))
    throw new DbError('FOLLOW_OBSTACLE', 'pg_dump has written an archive of an unknown format');
  let at = HEADER.length + 1; // the method of compression
  const number = (): number => (bytes[(at += 5) - 5] ? -1 : 1) * bytes.readUInt32LE(at - 4);
  const optional = (): string | null => {
    const length = number();
    return length < 0 ? null : bytes.toString('utf8', at, (at += length));
  };
  const text = (): string => optional() ?? '';
  const skip = (count: number, read: () => unknown): void => {
    for (let i = 0; i < count; i++) read();
  };
  skip(7, number); // the time
  skip(3, text); // the database and two versions
  const entries: Entry[] = [];
  let isPostData = false;
  for (let count = number(); count > 0; count--) {
    const id = number();
    skip(1, number); // whether it has data
    skip(1, text); // its catalog
    const [oid, name, kind, section, create, drop] = [
      Number(text()),
      text(),
      text(),
      number(),
      text(),
      text(),
    ];
    const [, schema, , accessMethod] = [text(), text(), text(), text()]; // COPY and the tablespace
    skip(1, number); // its relkind
    const [owner] = [text(), text()];
    const needs: number[] = [];
    for (let need; (need = optional()) !== null;) needs.push(Number(need));
    at += OFFSET_BYTES;
    // Comments and privileges come after their objects.
    if (section !== SECTION_NONE) isPostData = section === SECTION_POST_DATA;
    entries.push({ id, oid, kind, schema, name, owner, isPostData, create, drop, accessMethod, needs });
    if (count % ENTRIES_PER_TURN === 0) await turn();
  }
  return entries;
}
