/**
 * The WAL that the daemon writes before PostgreSQL starts: its own records at the beginning of an epoch, and
 * bare WAL segments.
 */
import { chownSync, closeSync, ftruncateSync, openSync, writeFileSync, writeSync } from 'node:fs';
import path from 'node:path';
import { crc32c } from '../../engine/native-crc32c.js';
import { appendRecord, pageIdentity, passRecords, type NewRecord } from '../../engine/control/append.js';
import { walFileName } from '../../engine/control/names.js';
import { appendSwitch } from '../../engine/copies/timeline.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import { XLOG_BLCKSZ } from '../../engine/page/constants.js';
import { writePageHeader } from '../../engine/wal/page-header.js';
import { recordStartAt, type PlacedRecord } from '../../engine/wal/writer.js';
import type { RunAs } from '../../postgres/account.js';
import type { BegunEpoch } from './epoch.js';
import { makeStartPoint, type StartPoint } from './start-point.js';

/** An epoch that contains only its first checkpoint so far. */
export type Beginning = Pick<BegunEpoch, 'writer' | 'state' | 'point' | 'recoveryLsn'>;

/** Appends the records, the switch to `timeline` if one is given, and another checkpoint; the caller waits until that is committed. */
export function writeOn(
  { writer, state, point, recoveryLsn }: Beginning,
  records: readonly NewRecord[],
  timeline?: number,
): { readonly point: StartPoint; readonly recoveryLsn: Lsn } {
  const after = structuredClone(state);
  passRecords(after, recoveryLsn, point.checkpoint.bytes);
  let end = point.lsn;
  const send = ({ bytes, endLsn }: PlacedRecord): void => {
    writer.sendLog(end, bytes);
    end = endLsn;
  };
  const nowSeconds = Math.floor(Date.now() / 1000);
  for (const record of records) send(appendRecord(after, end, record));
  if (timeline !== undefined) send(appendSwitch(after, end, timeline, nowSeconds));
  const next = makeStartPoint(after, end, nowSeconds);
  writer.sendLog(end, next.checkpoint.bytes);
  return { point: next, recoveryLsn: end };
}

const SUMMARY_MAGIC = 0x652b137b;
/** The magic number and the entry of zeros that ends a summary; its checksum follows. */
const EMPTY_SUMMARY_BYTES = 28;

/**
 * Writes the WAL for a volume that no standby has followed yet, or ever will: the start checkpoint, and
 * nothing before it. PostgreSQL checks the headers of the segment and of the page where it begins to read;
 * only its WAL summarizer reads further back. `at` is the position of the checkpoint record. Segments are
 * sparse files, so their size costs nothing.
 */
export function writeBareLog(
  dataDir: string,
  { state, checkpoint }: StartPoint,
  at: Lsn,
  runAs: RunAs | null,
): void {
  const { segmentSize } = state;
  const identity = pageIdentity(state);
  const { timeline } = identity;
  const pieces = new Map<number, Buffer>();
  const firstSegment = at - (at % segmentSize);
  const page = at - (at % XLOG_BLCKSZ);
  // A record at the start of a page or segment already includes that header.
  for (const header of new Set([firstSegment, page])) {
    if (header === at) continue;
    const bytes = Buffer.alloc(XLOG_BLCKSZ);
    pieces.set(header, bytes.subarray(0, writePageHeader(bytes, 0, lsn(header), 0, identity)));
  }
  const { bytes } = checkpoint;
  const cut = Math.min(bytes.length, firstSegment + segmentSize - at);
  pieces.set(at, bytes.subarray(0, cut));
  if (cut < bytes.length) pieces.set(at + cut, bytes.subarray(cut));

  for (const segment of new Set([...pieces.keys()].map((where) => where - (where % segmentSize)))) {
    const file = path.join(dataDir, 'pg_wal', walFileName(timeline, lsn(segment), segmentSize));
    const fd = openSync(file, 'w', 0o600);
    try {
      ftruncateSync(fd, segmentSize);
      for (const [where, piece] of pieces)
        if (where >= segment && where < segment + segmentSize)
          writeSync(fd, piece, 0, piece.length, where - segment);
    } finally {
      closeSync(fd);
    }
    if (runAs) chownSync(file, runAs.uid, runAs.gid);
  }
  writeEmptySummary(dataDir, timeline, recordStartAt(at, segmentSize), runAs);
}

/**
 * Makes the summarizer begin at `at` whenever summarize_wal is turned on, since it continues where the last
 * summary ends. Without a summary it would keep failing at the segment's first byte, and no WAL would be
 * removed meanwhile. This summary covers no WAL, so an incremental backup on top of an earlier state is still
 * refused.
 */
function writeEmptySummary(dataDir: string, timeline: number, at: Lsn, runAs: RunAs | null): void {
  const hex = (value: number, digits: number): string =>
    value.toString(16).toUpperCase().padStart(digits, '0');
  const name = `${hex(timeline, 8)}${hex(at, 16)}${hex(at, 16)}.summary`;
  const bytes = Buffer.alloc(EMPTY_SUMMARY_BYTES + 4);
  bytes.writeUInt32LE(SUMMARY_MAGIC);
  bytes.writeUInt32LE(crc32c(bytes.subarray(0, EMPTY_SUMMARY_BYTES)), EMPTY_SUMMARY_BYTES);
  const file = path.join(dataDir, 'pg_wal', 'summaries', name);
  writeFileSync(file, bytes, { mode: 0o600 });
  if (runAs) chownSync(file, runAs.uid, runAs.gid);
}
