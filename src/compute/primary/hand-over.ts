/**
 * The records that a clean stop appends after PostgreSQL's shutdown checkpoint: the sequences and files that
 * PostgreSQL wrote while shutting down, for the next data directory.
 */
import { existsSync, promises as fs, readFileSync } from 'node:fs';
import path from 'node:path';
import type { Logger } from 'pino';
import { pageIdentity } from '../../engine/control/append.js';
import { DbState, parseControlFile } from '../../engine/control/index.js';
import { DbError } from '../../engine/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { Rmgr } from '../../engine/wal/types.js';
import {
  encodeLogicalMessage,
  encodeRecord,
  placeRecord,
  type RecordToWrite,
} from '../../engine/wal/writer.js';
import { packKeptFiles } from '../files/kept-files.js';
import { fileRecord } from '../slots/slot-keeper.js';
import { SAMPLE_BYTES, sampleOf, type Extent } from '../warm/rule.js';
import { exactSequences } from './sequences.js';
import type { RunParts } from './start.js';
import { KEPT_FILES, STATISTICS_FILE } from '../files/volume-files.js';

const HAND_OVER_MS = 10_000;
/** The most uncommitted WAL that may be outstanding before more is read. */
const AHEAD_BYTES_MAX = 8 * 1024 * 1024;

/**
 * Appends the final states of replication slots and sequences, blocks that PostgreSQL does not log, and the
 * files that extensions have left. PostgreSQL's statistics come last, because they are valid only while they
 * are the WAL's last record. Returns the WAL that the files now reflect; null if the shutdown was not clean.
 * Throws COMPUTE_LOG_CUT if the WAL does not end with PostgreSQL's last record,
 * EPOCH_FENCED, QUORUM_LOST.
 */
export async function handOver(
  {
    dirs,
    writer,
    point,
    blocks,
    files,
    slots,
  }: Pick<RunParts, 'dirs' | 'writer' | 'point' | 'blocks' | 'files' | 'slots'>,
  secret: Buffer,
  log: Pick<Logger, 'warn'>,
): Promise<Extent | null> {
  const control = parseControlFile(readFileSync(path.join(dirs.data, 'global/pg_control')));
  const { start, end } = writer.lastRecord;
  if (start !== control.checkpointLsn || end !== writer.endLsn) {
    throw new DbError(
      'COMPUTE_LOG_CUT',
      `the WAL ends at ${formatLsn(writer.endLsn)} without PostgreSQL's last record at ${formatLsn(control.checkpointLsn)}`,
      { reaction: 'retry' },
    );
  }
  if (control.dbState !== DbState.shutdowned) return null;
  const identity = pageIdentity(point.state);
  let prevLsn: Lsn = control.checkpointLsn;
  let last = null as { begin: Lsn; bytes: Buffer } | null;
  const appendRecord = async (record: Omit<RecordToWrite, 'prevLsn'>): Promise<void> => {
    const raw = encodeRecord({ ...record, prevLsn });
    const placed = placeRecord(raw, writer.endLsn, identity);
    last = { begin: writer.endLsn, bytes: placed.bytes.subarray(0, SAMPLE_BYTES) };
    writer.sendLog(writer.endLsn, placed.bytes);
    prevLsn = placed.startLsn;
    if (writer.uncommittedBytes > AHEAD_BYTES_MAX) await writer.committed(placed.endLsn, HAND_OVER_MS);
  };
  const append = (mainData: Buffer): Promise<void> =>
    appendRecord({ rmid: Rmgr.LogicalMessage, info: 0, xid: 0, mainData });
  for (const record of await slots.unlogged()) await append(record);
  for await (const record of exactSequences(dirs, await blocks.writtenSequences(), log))
    await appendRecord(record);
  for await (const message of blocks.messages()) await append(encodeLogicalMessage(message));
  const kept = await packKeptFiles(secret, dirs.data, files.has(KEPT_FILES), (file) =>
    log.warn({ file }, 'an extension left too much in the data directory: its file is not handed over'),
  );
  if (kept) await append(fileRecord(secret, KEPT_FILES, kept));
  const file = path.join(dirs.data, STATISTICS_FILE);
  if (existsSync(file)) await append(fileRecord(secret, STATISTICS_FILE, await fs.readFile(file)));
  const { endLsn, epoch, startLsn } = writer;
  await writer.committed(endLsn, HAND_OVER_MS);
  // Of main forks, the appended records change only sequences, and those are never adopted.
  return (
    last && {
      completeLsn: endLsn,
      endLsn,
      epoch: { epoch, startLsn },
      sample: sampleOf(last.begin, last.bytes),
    }
  );
}
