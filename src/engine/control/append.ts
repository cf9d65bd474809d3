/** Appends WAL records that are written without PostgreSQL after the last record of a control state. */
import type { Lsn } from '../lsn.js';
import type { PageIdentity } from '../wal/page-header.js';
import { WalStreamDecoder } from '../wal/stream.js';
import type { WalRecord } from '../wal/types.js';
import { encodeRecord, placeRecord, type PlacedRecord, type RecordToWrite } from '../wal/writer.js';
import { advance } from './advance.js';
import type { ControlState } from './state.js';

export type NewRecord = Omit<RecordToWrite, 'prevLsn'>;

/** What the headers of the next WAL pages say. */
export function pageIdentity({
  segmentSize,
  systemIdentifier,
  checkpoint,
  postgresMajor,
}: ControlState): PageIdentity {
  return {
    segmentSize,
    systemId: BigInt(systemIdentifier),
    timeline: checkpoint.thisTimeLineId,
    postgresMajor,
  };
}

/** Encodes a record at `at`, the end of the state's last record, and advances `state` past it. */
export function appendRecord(state: ControlState, at: Lsn, record: NewRecord): PlacedRecord {
  const placed = placeRecord(
    encodeRecord({ ...record, prevLsn: state.lastRecordLsn }),
    at,
    pageIdentity(state),
  );
  passRecords(state, at, placed.bytes);
  return placed;
}

/** Advances `state` past the records in `bytes`, and returns them. */
export function passRecords(state: ControlState, begin: Lsn, bytes: Buffer): WalRecord[] {
  const { segmentSize, postgresMajor } = state;
  const decoder = new WalStreamDecoder({ startLsn: begin, segmentSize, postgresMajor });
  decoder.push(bytes);
  const records: WalRecord[] = [];
  for (let rec = decoder.next(); rec; rec = decoder.next()) {
    advance(state, rec);
    records.push(rec);
  }
  return records;
}
