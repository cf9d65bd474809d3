/** A stored record has its major version, since equal records of two versions may change a page differently. */
import type { Lsn } from '../../lsn.js';
import { decodeRecord } from '../../wal/decode.js';
import type { WalRecord } from '../../wal/types.js';

/** This byte is padding in the WAL. */
export const MAJOR_AT = 18;

/** The version of the stored record at `at`; undefined for 17 and 18. */
export function storedMajorAt(bytes: Buffer, at: number): number | undefined {
  return bytes[at + MAJOR_AT] || undefined;
}

/** A version does not store where its record began. Throws as decodeRecord(). */
export function decodeStored(record: Buffer, endLsn: Lsn): WalRecord {
  return decodeRecord(record, endLsn, endLsn, { crc: false, postgresMajor: storedMajorAt(record, 0) });
}
