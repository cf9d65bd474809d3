/**
 * The exact values of sequences, for a clean stop. PostgreSQL logs a sequence up to 32 values ahead, and
 * after a shutdown relies on its file for the exact value. Here the next start has only the WAL.
 */
import { existsSync, promises as fs } from 'node:fs';
import path from 'node:path';
import type { Logger } from 'pino';
import { unlessAbsent } from '../../base/absent-files.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import { PAGE_HEADER_SIZE } from '../../engine/page/header.js';
import { isSequencePage } from '../../engine/page/sequence.js';
import { ForkNumber, Rmgr } from '../../engine/wal/types.js';
import type { RecordToWrite } from '../../engine/wal/writer.js';
import type { RunDirs } from '../dirs.js';
import { parseDataPath } from '../pagein/page-path.js';
import { readVerified } from '../pagein/stamps.js';

/** sequence.c */
const XLOG_SEQ_LOG = 0x00;
/** Offsets of t_hoff in a tuple's header, and of log_cnt in a sequence's row. */
const HEADER_SIZE_AT = 22;
const LOG_COUNT_AT = 8;

/**
 * Yields a record for each of these files that is a sequence whose WAL is ahead of it. PostgreSQL must have shut down
 * cleanly. `files`: the sequences that it has written, relative to the data directory.
 */
export async function* exactSequences(
  dirs: Pick<RunDirs, 'data' | 'maps'>,
  files: Iterable<string>,
  log: Pick<Logger, 'warn'>,
): AsyncGenerator<Omit<RecordToWrite, 'prevLsn'>> {
  for (const file of files) {
    const contents = parseDataPath(file);
    const full = path.join(dirs.data, file);
    // An unlogged sequence is stored whole (unlogged-relations.ts).
    if (contents.kind !== 'relation' || contents.firstBlock !== 0 || existsSync(`${full}_init`)) continue;
    // The sequence may have been dropped, and the name be another relation's by now.
    if ((await unlessAbsent(fs.stat(full), null))?.size !== BLCKSZ) continue;
    const page = await readFirstPage(full, path.join(dirs.maps, file));
    if (!page) log.warn({ code: 'COMPUTE_BLOCK_DAMAGED', file }, 'a damaged sequence will skip some values');
    if (!page || !isSequencePage(page)) continue;
    const tuple = tupleOf(page);
    const logCountAt = tuple[HEADER_SIZE_AT]! + LOG_COUNT_AT;
    if (tuple.readBigInt64LE(logCountAt) === 0n) continue;
    tuple.writeBigInt64LE(0n, logCountAt); // so that the next nextval() logs again
    const { rel } = contents;
    const locator = Buffer.alloc(12);
    [rel.spcOid, rel.dbOid, rel.relNumber].forEach((oid, i) => locator.writeUInt32LE(oid, 4 * i));
    yield {
      rmid: Rmgr.Sequence,
      info: XLOG_SEQ_LOG,
      xid: 0,
      blocks: [{ ...rel, id: 0, fork: ForkNumber.main, blkno: 0, willInit: true }],
      mainData: Buffer.concat([locator, tuple]),
    };
  }
}

/** Null: it is damaged, or is new and the disk was too full for its map. */
async function readFirstPage(file: string, mapFile: string): Promise<Buffer | null> {
  await using data = await fs.open(file);
  await using map = await unlessAbsent(fs.open(mapFile), null);
  return map && readVerified(data.fd, map.fd, 0);
}

function tupleOf(page: Buffer): Buffer {
  const item = page.readUInt32LE(PAGE_HEADER_SIZE);
  const offset = item & 0x7fff;
  return page.subarray(offset, offset + (item >>> 17));
}
