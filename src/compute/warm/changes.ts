/** The blocks of main forks that a span of the WAL changes. Their kept copies must not be used. */
import { RecordReader } from '../../engine/control/record-reader.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import type { OfMajorVersion } from '../../engine/majors.js';
import { RELSEG_SIZE } from '../../engine/page/constants.js';
import { relationPath, segmentPath } from '../../engine/wal/relation-path.js';
import { WalStreamDecoder } from '../../engine/wal/stream.js';
import { ForkNumber, Rmgr, type WalRecord } from '../../engine/wal/types.js';

/** Reads the WAL in [begin, end). */
export type ReadWal = (begin: Lsn, end: Lsn) => Promise<Buffer>;

/**
 * A client waits for the start, so a longer span is read only if it is nearly all messages, as those that a
 * clean stop appends are. The search then gives up after very few other records.
 */
export const RECORD_BYTES_MAX = 2 * 1024 * 1024;
const AMONG_MESSAGES_BYTES_MAX = 64 * 1024;
const PIECE_BYTES = 256 * 1024;

/** storage_xlog.h */
const SMGR_CREATE = 0x10;
const SMGR_TRUNCATE = 0x20;

export class Changes {
  /** Block numbers within each segment file, by its path. */
  private readonly blocks = new Map<string, Set<number>>();
  /** The first segments of relations that were created or truncated. */
  private readonly replaced = new Set<string>();

  /**
   * Returns false for a record whose changes cannot be listed. A drop needs no entry: the relation is not in
   * the start's list, or its number was used again, which is logged as a creation. Throws WAL_BAD_RECORD.
   */
  add(record: WalRecord): boolean {
    const { rmid } = record;
    if (rmid === Rmgr.Database || rmid === Rmgr.Tablespace || rmid > Rmgr.LogicalMessage) return false;
    if (rmid === Rmgr.Storage) {
      const operation = record.info & 0xf0;
      if (operation !== SMGR_CREATE && operation !== SMGR_TRUNCATE) return false;
      const reader = new RecordReader(record, 'the relation');
      if (operation === SMGR_TRUNCATE) reader.u32();
      this.replaced.add(relationPath(reader.relation(), ForkNumber.main, record));
    }
    for (const block of record.blocks) {
      if (block.fork !== ForkNumber.main) continue;
      const file = segmentPath(
        relationPath(block, ForkNumber.main, record),
        Math.floor(block.blkno / RELSEG_SIZE),
      );
      this.blocks.set(file, (this.blocks.get(file) ?? new Set<number>()).add(block.blkno % RELSEG_SIZE));
    }
    return true;
  }

  /** Returns the changed blocks of a segment file; null if all of them may have changed. */
  of(file: string): Iterable<number> | null {
    return this.replaced.has(file.replace(/\.\d+$/, '')) ? null : (this.blocks.get(file) ?? []);
  }
}

/**
 * Reads the span, which begins at a record boundary. A record that it cuts off has changed nothing. Returns
 * null if there are too many changes to list. Throws as `read`, WAL_*.
 */
export async function changesIn(
  { begin, end }: { begin: Lsn; end: Lsn },
  { segmentSize, postgresMajor }: OfMajorVersion & { readonly segmentSize: number },
  read: ReadWal,
): Promise<Changes | null> {
  const changes = new Changes();
  const decoder = new WalStreamDecoder({ startLsn: begin, segmentSize, postgresMajor });
  const limit = end - begin > RECORD_BYTES_MAX ? AMONG_MESSAGES_BYTES_MAX : RECORD_BYTES_MAX;
  let bytes = 0;
  for (let at = begin; at < end; at = lsn(at + PIECE_BYTES)) {
    decoder.push(await read(at, lsn(Math.min(end, at + PIECE_BYTES))));
    for (let record = decoder.next(); record; record = decoder.next()) {
      // Each counts for something, or a flood of small messages would take long.
      bytes += record.rmid === Rmgr.LogicalMessage ? Math.min(record.raw.length, 64) : record.raw.length;
      if (bytes > limit || !changes.add(record)) return null;
    }
  }
  return changes;
}
