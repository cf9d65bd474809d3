/** Other times for the transactions of a recorded WAL, such as of clocks that were set in between. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { crc32c } from '@node-rs/crc32';
import { endTimeOf } from '../../src/engine/control/xact-record.js';
import { XLOG_BLCKSZ } from '../../src/engine/page/constants.js';
import { segmentFileName } from '../../src/engine/wal/segments.js';
import type { WalRecord } from '../../src/engine/wal/types.js';

const RECORD_HEADER = 24;
const CRC_AT = 20;
const PG_EPOCH_MICROS = 946_684_800_000_000n;

/** The end of a transaction at another time, in microseconds since 1970; null if it goes over the end of a WAL page. */
export function retimed(rec: WalRecord, time: number): Buffer | null {
  if ((rec.startLsn % XLOG_BLCKSZ) + rec.raw.length > XLOG_BLCKSZ) return null;
  const bytes = Buffer.from(rec.raw);
  bytes.writeBigInt64LE(BigInt(time) - PG_EPOCH_MICROS, bytes.length - rec.mainData.length);
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, CRC_AT), crc32c(bytes.subarray(RECORD_HEADER))), CRC_AT);
  return bytes;
}

/**
 * Sets each transaction end in the WAL segments of `dir` to the time that `timeOf` returns. Returns how many
 * changed.
 */
export async function retime(
  dir: string,
  records: readonly WalRecord[],
  segmentSize: number,
  timeOf: (place: number, time: number) => number,
): Promise<number> {
  const ends = records.filter((rec) => endTimeOf(rec) !== null);
  let changed = 0;
  for (const [place, rec] of ends.entries()) {
    const bytes = retimed(rec, timeOf(place, endTimeOf(rec)!));
    if (!bytes) continue;
    const name = segmentFileName(1, Math.floor(rec.startLsn / segmentSize), segmentSize);
    const file = await fs.open(path.join(dir, name), 'r+');
    try {
      await file.write(bytes, 0, bytes.length, rec.startLsn % segmentSize);
    } finally {
      await file.close();
    }
    changed++;
  }
  return changed;
}
