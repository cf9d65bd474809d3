/**
 * The records that a clean stop appends after PostgreSQL's shutdown checkpoint: the sequences, unlogged relations and
 * files that PostgreSQL has written without WAL, for the next data directory.
 */
import { existsSync, promises as fs, readFileSync } from 'node:fs';
import path from 'node:path';
import { pageIdentity } from '../../engine/control/append.js';
import { DbState, parseControlFile } from '../../engine/control/index.js';
import { unloggedFile } from '../../engine/copies/unlogged-file.js';
import { BLOCKS_MESSAGE_PREFIX } from '../../engine/pages/effects/blocks.js';
import { DbError, errorMessage } from '../../base/errors.js';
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
import { anyApplied } from '../nodes/waits.js';
import type { RunContext } from '../run/context.js';
import type { UnloggedRelations } from './unlogged-relations.js';

const HAND_OVER_MS = 10_000;
/** The most uncommitted WAL that may be outstanding before more is read. */
const AHEAD_BYTES_MAX = 8 * 1024 * 1024;
/** Unlogged relations wait for a write quorum as a commit does. The user ends that by an immediate stop. */
const UNLOGGED_MS = 24 * 3_600_000;
/** The next start waits until a node has applied the WAL, so the nodes must not fall far behind. */
const UNAPPLIED_BYTES = 128 * 1024 * 1024;

/**
 * Appends the final states of replication slots and sequences, blocks that PostgreSQL does not log, and the
 * files that extensions have left. PostgreSQL's statistics come last, because they are valid only while they
 * are the WAL's last record. Returns the WAL that the files now reflect; null if the shutdown was not clean.
 * `unlogged` is null if there are no unlogged relations to store. `onLeftOut` gets the files that are too large.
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
  unlogged: UnloggedRelations | null,
  { config, links, log, secret }: Pick<RunContext, 'config' | 'links' | 'log' | 'secret'>,
  onLeftOut: (file: string) => void,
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
  const timeoutMs = unlogged ? UNLOGGED_MS : HAND_OVER_MS;
  const identity = pageIdentity(point.state);
  let prevLsn: Lsn = control.checkpointLsn;
  let last = null as { begin: Lsn; bytes: Buffer } | null;
  const appendRecord = async (record: Omit<RecordToWrite, 'prevLsn'>): Promise<void> => {
    const raw = encodeRecord({ ...record, prevLsn });
    const placed = placeRecord(raw, writer.endLsn, identity);
    last = { begin: writer.endLsn, bytes: placed.bytes.subarray(0, SAMPLE_BYTES) };
    writer.sendLog(writer.endLsn, placed.bytes);
    prevLsn = placed.startLsn;
    if (writer.uncommittedBytes > AHEAD_BYTES_MAX) await writer.committed(placed.endLsn, timeoutMs);
  };
  const append = (mainData: Buffer): Promise<void> =>
    appendRecord({ rmid: Rmgr.LogicalMessage, info: 0, xid: 0, mainData });
  for (const record of await slots.unlogged()) await append(record);
  for await (const record of exactSequences(dirs, await blocks.writtenSequences(), log))
    await appendRecord(record);
  for await (const message of blocks.messages()) await append(encodeLogicalMessage(message));
  if (unlogged) {
    let earlier = writer.endLsn;
    for await (const content of unlogged.messages(secret)) {
      await append(encodeLogicalMessage({ prefix: BLOCKS_MESSAGE_PREFIX, content }));
      if (writer.endLsn - earlier < UNAPPLIED_BYTES) continue;
      await anyApplied(links, earlier, config.electTimeoutMs).catch((err: unknown) =>
        log.warn({ err: errorMessage(err) }, 'the next start may have to wait for the storage nodes'),
      );
      earlier = writer.endLsn;
    }
    const { checkpoint, fakeLsn } = control;
    const { places } = unlogged;
    const file = unloggedFile({ volumeId: config.volumeId, nextXid: checkpoint.nextXid, fakeLsn, places });
    if (places.length > 0) await append(fileRecord(secret, file.name, file.content));
  }
  const kept = await packKeptFiles(secret, dirs.data, files.has(KEPT_FILES), onLeftOut);
  if (kept) await append(fileRecord(secret, KEPT_FILES, kept));
  const file = path.join(dirs.data, STATISTICS_FILE);
  if (existsSync(file)) await append(fileRecord(secret, STATISTICS_FILE, await fs.readFile(file)));
  const { endLsn, epoch, startLsn } = writer;
  await writer.committed(endLsn, timeoutMs);
  // Of main forks, the appended records change only sequences and unlogged relations, which are never adopted.
  return (
    last && {
      completeLsn: endLsn,
      endLsn,
      epoch: { epoch, startLsn },
      sample: sampleOf(last.begin, last.bytes),
    }
  );
}
