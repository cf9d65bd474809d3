/**
 * The records of the batch that is not written yet. Their copies are the values of most versions, and let
 * ingest build the batch again after a failure.
 */
import { lsn, maxAlign, writeLsn, type Lsn } from '../../lsn.js';
import { decodeRecord } from '../../wal/decode.js';
import type { RecordSequence } from '../../wal/stream.js';
import type { WalRecord } from '../../wal/types.js';
import type { BatchBytes } from '../versions/pending-versions.js';
import { PREV_AT, recordLength } from './stored-record.js';

export class HeldRecords {
  /** The length of all records. */
  bytes = 0;
  private sequences: Omit<RecordSequence, 'memory'>[] = [];

  constructor(private readonly batch: BatchBytes) {}

  /**
   * Copies the records from `offset` on into the batch, and returns their position there. `prevLsn`: the start
   * of the record before them.
   */
  put(records: RecordSequence, offset: number, prevLsn: Lsn): number {
    const length = records.length - offset;
    const at = this.batch.reserve(length);
    this.batch.memory.copy(at, records.memory, records.at + offset, length);
    const startLsn = (records.startLsn + offset) as Lsn;
    this.sequences.push({
      at,
      length,
      prevLsn,
      startLsn,
      endLsn: records.endLsn,
      postgresMajor: records.postgresMajor,
    });
    this.bytes += length;
    return at;
  }

  /** Copies of the records that end at or before `upTo`. They lack their checksums. */
  copies(upTo: Lsn): WalRecord[] {
    const records: WalRecord[] = [];
    for (const { at, length, prevLsn, startLsn, endLsn, postgresMajor } of this.sequences) {
      for (let done = 0, prev = prevLsn; done < length;) {
        const raw = Buffer.from(this.batch.view(at + done, recordLength(this.batch, at + done)));
        const next = done + maxAlign(raw.length);
        const [start, end] = [lsn(startLsn + done), next < length ? lsn(startLsn + next) : endLsn];
        if (end > upTo) return records;
        writeLsn(raw, prev, PREV_AT);
        records.push(decodeRecord(raw, start, end, { crc: false, postgresMajor }));
        [done, prev] = [next, start];
      }
    }
    return records;
  }

  clear(): void {
    this.sequences = [];
    this.bytes = 0;
  }
}
