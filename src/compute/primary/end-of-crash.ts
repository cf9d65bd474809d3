/**
 * The WAL records that a start writes on behalf of a PostgreSQL that crashed: they abort the transactions
 * that have left files behind (lost-files.ts).
 */
import type { NewRecord } from '../../engine/control/append.js';
import { ABORT_DROPS, encodeAbort, postgresNow, XactOp } from '../../engine/control/xact-record.js';
import { errorMessage } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { databaseDrop } from '../../engine/pages/effects/clusterwide.js';
import type { PackedManifest } from '../../engine/pages/types.js';
import { Rmgr } from '../../engine/wal/types.js';
import { findLostFiles, type LostFiles } from './lost-files.js';
import type { StartPoint } from './start-point.js';
import { writeOn, type Beginning } from './write-on.js';
import type { RunContext } from '../run/context.js';

/** Where PostgreSQL is to start. */
export interface EndOfCrash {
  readonly point: StartPoint;
  /** End of the record before its checkpoint. */
  readonly recoveryLsn: Lsn;
}

/**
 * Aborts transactions that a crash interrupted, if they have left files, and then writes another checkpoint.
 * When in doubt, the files stay. Throws only as VolumeWriter.committed().
 */
export async function endLostTransactions(
  { config, reader, log }: Pick<RunContext, 'config' | 'reader' | 'log'>,
  epoch: Beginning,
  manifest: PackedManifest,
): Promise<EndOfCrash> {
  const { state, point, recoveryLsn } = epoch;
  const lost = await findLostFiles(reader, manifest, state.checkpoint.oldestXid, state).catch(
    (err: unknown) => {
      log.warn({ err: errorMessage(err) }, 'could not search for files that a crash may have left behind');
      return null;
    },
  );
  const records = lost ? recordsOf(lost) : [];
  if (!lost || records.length === 0) return { point, recoveryLsn };

  const { point: next, recoveryLsn: end } = writeOn(epoch, records);
  await epoch.writer.committed(next.lsn, config.electTimeoutMs);
  log.info(
    {
      relations: [...lost.relations.values()].flat().length,
      databases: lost.databases.length,
      lsn: formatLsn(next.lsn),
    },
    'files of transactions that a crash ended are dropped',
  );
  return { point: next, recoveryLsn: end };
}

function recordsOf({ relations, databases }: LostFiles): NewRecord[] {
  const now = postgresNow();
  return [
    ...[...relations].map(([xid, rels]) => ({
      rmid: Rmgr.Transaction,
      info: XactOp.abort | ABORT_DROPS,
      xid,
      mainData: encodeAbort(now, rels),
    })),
    ...databases.map(({ dbOid, spcOids }) => ({
      rmid: Rmgr.Database,
      xid: 0,
      ...databaseDrop(dbOid, spcOids),
    })),
  ];
}
