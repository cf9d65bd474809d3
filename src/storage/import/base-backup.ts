/**
 * The import of a base backup that PostgreSQL has not recovered. Recovery would write a checkpoint of its own, and a
 * volume that follows the backup's server may hold only that server's WAL.
 *
 * The files are imported as of the record at which the backup began, although each was copied at some later moment and
 * its pages may be torn. The backup's WAL is then ingested. It has a full-page image of every page that changed, so
 * the pages are right from the backup's end on, which is where the volume's history begins.
 */
import path from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { parseCheckpoint } from '../../engine/control/checkpoint.js';
import {
  assertSupportedCluster,
  parseControlFile,
  withoutChecksums,
  type ControlFile,
} from '../../engine/control/index.js';
import type { DbError } from '../../base/errors.js';
import { formatLsn, lsn, parseLsn, readLsn, type Lsn } from '../../engine/lsn.js';
import { copiesDatabase } from '../../engine/pages/effects/clusterwide.js';
import { Ingester } from '../../engine/pages/ingest.js';
import type { PageStore } from '../../engine/pages/store.js';
import { openWalDirectory } from '../../engine/wal/segments.js';
import { WalStreamDecoder } from '../../engine/wal/stream.js';
import { Rmgr, type WalRecord } from '../../engine/wal/types.js';
import {
  findDirectories,
  majorOfDirectory,
  readOptional,
  refusal,
  type SourceCluster,
} from './import-source.js';

const XlogOp = { checkpointOnline: 0x10, backupEnd: 0x50, checkpointRedo: 0xe0 } as const;
const LOG_PIECE = 1024 * 1024;
const BACKUP_HINT = 'Take the backup from a primary, with: pg_basebackup --format=plain --wal-method=stream';

/**
 * Checks that `dataDir` is a whole base backup of a primary, and reads its WAL to find its end. `fileSecret`: that of
 * the cluster that the backup is from, if it is one of ours. Throws IMPORT_* and CONTROL_* (reaction usage, with a
 * hint), and WAL_* when the WAL is damaged.
 */
export async function openBaseBackup(
  dataDir: string,
  { fileSecret = null }: { readonly fileSecret?: Buffer | null } = {},
): Promise<SourceCluster> {
  await majorOfDirectory(dataDir);
  const { redo, checkpointLsn } = await readLabel(dataDir);
  const file = await readOptional(path.join(dataDir, 'global', 'pg_control'));
  // pg_basebackup copies this file last.
  if (file === null) throw notABackup(dataDir, 'it has no global/pg_control');
  const found = parseControlFile(file);
  assertSupportedCluster(found);
  const { first, checkpoint, end } = await readMarks(dataDir, found, redo, checkpointLsn);
  return {
    dataDir,
    // The file may name a checkpoint that was made during the backup.
    control: {
      ...withoutChecksums(found),
      checkpointLsn,
      checkpoint: parseCheckpoint(checkpoint.mainData, found),
    },
    checksums: false, // pg_basebackup has verified them, and knew which pages could be torn
    lsn: first.endLsn,
    log: { begin: lsn(redo - (redo % found.segmentSize)), end },
    ...(await findDirectories(dataDir, found)),
    slots: [],
    backup: { fileSecret },
  };
}

async function readLabel(dataDir: string): Promise<{ redo: Lsn; checkpointLsn: Lsn }> {
  const label = (await readOptional(path.join(dataDir, 'backup_label')))?.toString();
  if (label === undefined) throw notABackup(dataDir, 'it has no backup_label');
  if (/^INCREMENTAL FROM LSN:/m.test(label)) throw notABackup(dataDir, 'it is incremental');
  if (/^BACKUP FROM: standby$/m.test(label)) throw notABackup(dataDir, 'it was taken from a standby');
  const [redo, checkpointLsn] = ['START WAL LOCATION', 'CHECKPOINT LOCATION'].map((name) => {
    const value = new RegExp(`^${name}: ([0-9A-F]{1,8}/[0-9A-F]{1,8})\\b`, 'm').exec(label)?.[1];
    if (value === undefined) throw notABackup(dataDir, `its backup_label has no ${name}`);
    return parseLsn(value);
  });
  return { redo: redo!, checkpointLsn: checkpointLsn! };
}

/** Finds the record at which the backup begins, its checkpoint, and its end. */
async function readMarks(
  dataDir: string,
  control: ControlFile,
  redo: Lsn,
  checkpointLsn: Lsn,
): Promise<{ first: WalRecord; checkpoint: WalRecord; end: Lsn }> {
  let first: WalRecord | undefined;
  let checkpoint: WalRecord | undefined;
  const wanted = (rmid: number): boolean => rmid === Rmgr.XLOG || rmid === Rmgr.Database;
  const is = (rec: WalRecord, op: number): boolean => rec.rmid === Rmgr.XLOG && (rec.info & 0xf0) === op;
  for await (const records of recordsFrom(dataDir, control, redo, wanted))
    for (const rec of records) {
      if (rec.startLsn === redo && is(rec, XlogOp.checkpointRedo)) first = rec;
      if (rec.startLsn === checkpointLsn && is(rec, XlogOp.checkpointOnline)) checkpoint = rec;
      // Its replay copies the files as the backup has them, which may be a later state, or none.
      if (copiesDatabase(rec))
        throw refusal(
          'IMPORT_RUNNING',
          `a database was copied or moved while the backup in ${dataDir} was taken, at ${formatLsn(rec.startLsn)}`,
          'Start over, and meanwhile avoid ALTER DATABASE ... SET TABLESPACE and CREATE DATABASE ... STRATEGY file_copy.',
        );
      // Other backups may have run at the same time.
      if (!is(rec, XlogOp.backupEnd) || readLsn(rec.mainData, 0) !== redo) continue;
      if (!first || !checkpoint)
        throw notABackup(dataDir, 'its WAL lacks the checkpoint that backup_label names');
      return { first, checkpoint, end: rec.endLsn };
    }
  throw refusal('IMPORT_WRONG_WAL', `the WAL in ${dataDir} ends before the backup does`, BACKUP_HINT);
}

/**
 * Brings stores that have imported the files of a backup to its end, durably. Throws the errors of ingest, such as
 * REDO_CUSTOM_RMGR.
 */
export async function replayBackup(backup: SourceCluster, stores: readonly PageStore[]): Promise<void> {
  const ingesters = stores.map((store) => new Ingester(store, { secret: backup.backup!.fileSecret }));
  const { dataDir, control, log } = backup;
  for await (const records of recordsFrom(dataDir, control, backup.lsn, undefined, log.end)) {
    for (const ingester of ingesters) ingester.ingestBatch(records);
    await turn();
  }
  if (stores.some((store) => store.sync() !== log.end))
    throw refusal('IMPORT_WRONG_WAL', `the WAL in ${dataDir} changed during the import`, BACKUP_HINT);
}

/**
 * The records from `begin` on, up to `end` or the first missing file. An error comes after the records before it, so
 * that whatever follows the backup's end does not matter.
 */
async function* recordsFrom(
  dataDir: string,
  { segmentSize, systemIdentifier, postgresMajor }: ControlFile,
  begin: Lsn,
  wanted?: (rmid: number) => boolean,
  end = lsn(Number.MAX_SAFE_INTEGER),
): AsyncGenerator<WalRecord[]> {
  const systemId = BigInt(systemIdentifier);
  const directory = await openWalDirectory(path.join(dataDir, 'pg_wal'));
  try {
    if (directory.segmentSize !== segmentSize || directory.systemId !== systemId)
      throw refusal('IMPORT_WRONG_WAL', `pg_wal of ${dataDir} belongs to another cluster`, BACKUP_HINT);
    const decoder = new WalStreamDecoder({ startLsn: begin, segmentSize, systemId, postgresMajor, wanted });
    for (let at = begin; at < end; at = decoder.pushedLsn) {
      const bytes = await directory.read(at, lsn(Math.min(end, at + LOG_PIECE)));
      if (bytes.length === 0) return;
      decoder.push(bytes);
      const records: WalRecord[] = [];
      try {
        for (let rec = decoder.next(); rec; rec = decoder.next()) records.push(rec);
      } catch (err) {
        yield records;
        throw err;
      }
      yield records;
    }
  } finally {
    await directory.close();
  }
}

function notABackup(dataDir: string, why: string): DbError {
  return refusal(
    'IMPORT_NOT_A_BACKUP',
    `${dataDir} is not a base backup that can be imported: ${why}`,
    BACKUP_HINT,
  );
}
