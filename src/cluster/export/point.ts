/**
 * The start point of an exported PostgreSQL: a synthesized clean shutdown, or a checkpoint to replay from.
 */
import { makeStartPoint, endsWithStatistics } from '../../compute/primary/start-point.js';
import { highestLimits, limitSettings } from '../../compute/postgres/standby-limits.js';
import { redoRecordEnd } from '../../compute/replica/start-point.js';
import type { FrameInput } from '../../compute/run/data-dir.js';
import { buildControlFile, DbState, withChecksums, type ControlState } from '../../engine/control/index.js';
import { walFileName } from '../../engine/control/names.js';
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import type { Moment } from '../../engine/moment.js';
import type { ExportSource } from './source.js';

/** PostgreSQL refuses to recover from a checkpoint that was made with it. */
const WAL_LEVEL_MINIMAL = 0;

export interface ExportPoint extends Omit<FrameInput, 'manifest'> {
  /** All pages are as of here, and a lease on it is held. */
  readonly lsn: Lsn;
  readonly controlFile: Buffer;
  /** Minimum values of settings. */
  readonly limits: Readonly<Record<string, number>>;
  /** See Exported. */
  readonly replayFrom: string | null;
  /** The moment that was asked for, if replay has to reach it. */
  readonly wanted: Lsn | null;
}

/**
 * Builds the start point of a PostgreSQL that was shut down at that point in time. Its WAL restarts with the
 * next segment, as after pg_resetwal, so none of the cluster's WAL is needed. Throws the errors of
 * ExportSource.locate() and keep().
 */
export async function stoppedPoint(
  source: ExportSource,
  moment: Moment | null,
  checksums: boolean,
): Promise<ExportPoint> {
  const at = await source.locate(moment);
  await source.keep(at);
  const state = await stateAt(source, at, checksums);
  const { segmentSize } = state;
  const begin = lsn(Math.ceil(at / segmentSize) * segmentSize);
  const { checkpoint, controlFile } = makeStartPoint(state, begin, nowSeconds());
  const readLog = (from: Lsn, to: Lsn): Promise<Buffer> => source.readLog(from, to);
  const keepStatistics = await endsWithStatistics(readLog, state, at).catch((err: unknown) => {
    // The WAL before it is gone already. Without statistics, PostgreSQL counts from zero.
    if (isDbError(err) && isDbError(err.cause, 'LOG_GONE')) return false;
    throw err;
  });
  const walSegments = [{ name: segmentAt(state, begin), parts: [checkpoint.bytes] }];
  return {
    lsn: at,
    state,
    controlFile,
    walSegments,
    keepStatistics,
    limits: {},
    replayFrom: null,
    wanted: null,
  };
}

/**
 * Builds the start point of a standby that was stopped at the last checkpoint before that moment. It has to
 * be given the cluster's WAL to continue. Throws the same errors as ExportSource.locate(),
 * EXPORT_NO_CHECKPOINT.
 */
export async function recoveringPoint(
  source: ExportSource,
  moment: Moment | null,
  checksums: boolean,
): Promise<ExportPoint> {
  const wanted = await source.locate(moment);
  const then = await stateAt(source, wanted, false);
  const { lastCheckpoint: last, segmentSize } = then;
  if (!last) throw noCheckpoint(wanted, 'the WAL has no checkpoint');
  const { redo } = last.checkpoint;
  await source.keep(redo).catch((err: unknown) => {
    throw isDbError(err, 'NODE_HISTORY_GONE') ? noCheckpoint(wanted, err.message) : err;
  });
  const at = await redoRecordEnd(source, { redo, online: last.online, segmentSize });
  const state = await stateAt(source, at, checksums);
  if (state.parameters.walLevel === WAL_LEVEL_MINIMAL)
    throw noCheckpoint(wanted, 'the last one was written with wal_level=minimal');
  const controlFile = buildControlFile(state, {
    checkpointLsn: last.lsn,
    checkpoint: last.checkpoint,
    timeSeconds: nowSeconds(),
    dbState: DbState.shutdownedInRecovery,
    minRecoveryPoint: lsn(Math.max(at, state.consistentFrom ?? 0)),
  });
  const settings = Object.entries(limitSettings(highestLimits(state.parameters, then.parameters)));
  return {
    lsn: at,
    state,
    controlFile,
    walSegments: [],
    keepStatistics: false,
    limits: Object.fromEntries(settings.map(([name, value]) => [name, Number(value)])),
    replayFrom: segmentAt(state, redo),
    wanted,
  };
}

async function stateAt(source: ExportSource, at: Lsn, checksums: boolean): Promise<ControlState> {
  const state = await source.read('the control state', (node) => node.controlState({ lsn: at }));
  return checksums ? withChecksums(state) : state;
}

function segmentAt({ checkpoint, segmentSize }: ControlState, at: Lsn): string {
  return walFileName(checkpoint.thisTimeLineId, at, segmentSize);
}

function nowSeconds(): number {
  return Math.floor(Date.now() / 1000);
}

function noCheckpoint(wanted: Lsn, why: string): DbError {
  return new DbError('EXPORT_NO_CHECKPOINT', `no usable checkpoint before ${formatLsn(wanted)}: ${why}`, {
    hint: 'Run the SQL command CHECKPOINT, then export the current state.',
  });
}
