/** The search for the checkpoint that a replica starts from. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { buildControlFile, DbState, type ControlState } from '../../engine/control/index.js';
import { DbError, errorMessage, isDbError } from '../../engine/errors.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../engine/lsn.js';
import { XLOG_BLCKSZ } from '../../engine/page/constants.js';
import { WalStreamDecoder } from '../../engine/wal/stream.js';
import { Rmgr } from '../../engine/wal/types.js';
import { LeaseKeeper } from '../nodes/lease.js';
import type { ReadRouter } from '../nodes/read-router.js';
import { highestLimits, type Limits } from '../postgres/standby-limits.js';
import type { StorageLinks } from '../nodes/links.js';
import { askVoters } from '../nodes/voters.js';
import { untilStopped } from '../../net/time/waiting.js';
import { groupCopiedAfter } from './group-history.js';

const ASK_MS = 5000;
/** How long to wait for the primary to make a checkpoint that a replica needs. */
const CHECKPOINT_MS = 60_000;
const POLL_MS = 100;
/**
 * PostgreSQL refuses to start a standby from a checkpoint with this wal_level. Such a checkpoint remains when
 * the cluster was imported or initialized with that level. From its first start here, the level is higher.
 */
const WAL_LEVEL_MINIMAL = 0;
/**
 * More than the longest record that a checkpoint's redo LSN may point to, including page headers, plus one
 * WAL page: a partial read of the WAL ends at a page boundary, which may be in the middle of that record.
 */
const REDO_BYTES = XLOG_BLCKSZ + 512;
/** How long a node may wait for the record, since it learns slightly later that the record is committed. */
const REDO_WAIT_MS = 1000;
/** With more WAL than this after the last checkpoint, a new checkpoint is cheaper than replaying it all. */
const REPLAY_BYTES_MAX = 256 * 1024 * 1024;

/**
 * Where a replica's PostgreSQL begins to replay: at the redo LSN of a checkpoint, with pages as of exactly
 * that LSN.
 */
export interface ReplicaPoint {
  /** The control state at `lsn`. */
  readonly state: ControlState;
  /**
   * End of the record at the checkpoint's redo LSN, which
   * changes no page: the data directory is as of this LSN.
   */
  readonly lsn: Lsn;
  readonly checkpointLsn: Lsn;
  readonly controlFile: Buffer;
  /** The limits that PostgreSQL needs to replay all the WAL that storage has reported so far. */
  readonly limits: Limits;
}

export interface ReplicaPointParts {
  name: string;
  volumeId: string;
  links: StorageLinks;
  reader: ReadRouter;
  log: Logger;
  /** Asks the primary for a checkpoint after this LSN. INVALID_LSN withdraws the request. */
  askCheckpoint(after: Lsn): void;
}

/**
 * Finds the newest checkpoint and takes a lease on the history from its redo LSN on. If that history is gone
 * already, or too much WAL follows it, the primary is asked for a new checkpoint. Throws NODE_NONE_READABLE,
 * REPLICA_NO_CHECKPOINT.
 */
export async function findReplicaPoint(
  parts: ReplicaPointParts,
  stop: AbortSignal | undefined,
): Promise<{ point: ReplicaPoint; lease: LeaseKeeper }> {
  const deadline = performance.now() + CHECKPOINT_MS;
  let after: Lsn = INVALID_LSN;
  let why = 'no storage node reports a checkpoint';
  try {
    for (;;) {
      const known = await untilStopped(lastCheckpoint(parts), stop);
      if (known?.checkpoint && known.checkpoint.redo > after) {
        const { checkpoint, commitLsn } = known;
        const found = await untilStopped(tryPoint(parts, checkpoint, commitLsn), stop);
        if ('point' in found) return found;
        why = found.why;
        // The nodes' horizon may move on while the primary makes its checkpoint, but never beyond it.
        after = checkpoint.redo;
      }
      if (known) parts.askCheckpoint(lsn(Math.max(after, 1)));
      if (performance.now() > deadline)
        throw new DbError('REPLICA_NO_CHECKPOINT', `${why}, and no primary made a new checkpoint`, {
          reaction: 'retry',
          hint: 'Start the primary: a replica begins at one of its checkpoints.',
        });
      await untilStopped(sleep(POLL_MS), stop);
    }
  } finally {
    parts.askCheckpoint(INVALID_LSN);
  }
}

interface CheckpointAt {
  segmentSize: number;
  lsn: Lsn;
  online: boolean;
  redo: Lsn;
  /** The limits that PostgreSQL needs as of the newest applied WAL. */
  limits: Limits;
  found: NonNullable<ControlState['lastCheckpoint']>['checkpoint'];
}

/**
 * Returns the newest checkpoint record that a node has applied, which is therefore committed. Null when no
 * node answers.
 */
async function lastCheckpoint({
  links,
  reader,
}: ReplicaPointParts): Promise<{ checkpoint: CheckpointAt | null; commitLsn: Lsn } | null> {
  const statuses = await askVoters(links, (client) => client.status(ASK_MS));
  const applied = Math.max(0, ...statuses.map((status) => status.appliedLsn));
  const commitLsn = lsn(Math.max(0, ...statuses.map((status) => status.commitLsn)));
  if (applied === 0) return null;
  const state = await reader.read('the last checkpoint', (node) =>
    node.controlState({ lsn: lsn(applied) }, ASK_MS),
  );
  const last = state.lastCheckpoint;
  if (!last) return { checkpoint: null, commitLsn };
  const { lsn: at, online, checkpoint: found } = last;
  return {
    checkpoint: {
      segmentSize: state.segmentSize,
      lsn: at,
      online,
      redo: found.redo,
      limits: state.parameters,
      found,
    },
    commitLsn,
  };
}

async function tryPoint(
  parts: ReplicaPointParts,
  checkpoint: CheckpointAt,
  commitLsn: Lsn,
): Promise<{ point: ReplicaPoint; lease: LeaseKeeper } | { why: string }> {
  const { name, volumeId, links, reader, log } = parts;
  if (commitLsn - checkpoint.redo > REPLAY_BYTES_MAX)
    return { why: `there is too much WAL after the last checkpoint, of ${formatLsn(checkpoint.redo)}` };
  let at: Lsn = checkpoint.redo;
  const lease = new LeaseKeeper(`replica ${name}`, links, () => at, log);
  try {
    await lease.take();
    at = await redoRecordEnd(reader, checkpoint);
    const group = await groupCopiedAfter(links, volumeId, at);
    if (group !== null)
      throw new DbError(
        'NODE_HISTORY_GONE',
        `group ${group} has left all its holders since the last checkpoint`,
      );
    const state = await reader.read('the control state', (node) => node.controlState({ lsn: at }, ASK_MS));
    if (state.parameters.walLevel === WAL_LEVEL_MINIMAL) {
      lease.close();
      return { why: 'the database cluster was made with wal_level=minimal, as its last checkpoint says' };
    }
    const controlFile = buildControlFile(state, {
      checkpointLsn: checkpoint.lsn,
      checkpoint: checkpoint.found,
      timeSeconds: Math.floor(Date.now() / 1000),
      // Like a standby after a clean shutdown: it is consistent at the LSN of its pages, and needs only the
      // WAL from there on.
      dbState: DbState.shutdownedInRecovery,
      minRecoveryPoint: at,
    });
    const limits = highestLimits(state.parameters, checkpoint.limits);
    return { point: { state, lsn: at, checkpointLsn: checkpoint.lsn, controlFile, limits }, lease };
  } catch (err) {
    lease.close();
    if (
      !isDbError(err) ||
      !/^(NODE_HISTORY_GONE|NODE_NONE_READABLE|LOG_GONE|PAGE_GONE_BY_GC)$/.test(err.code)
    )
      throw err;
    log.info(
      { lsn: formatLsn(checkpoint.redo), err: errorMessage(err) },
      'the last checkpoint is too old to start from',
    );
    return { why: err.message };
  }
}

/**
 * An online checkpoint's redo LSN is where a CHECKPOINT_REDO
 * record starts, a shutdown checkpoint's where it starts itself.
 */
export async function redoRecordEnd(
  reader: Pick<ReadRouter, 'read'>,
  { redo, online, segmentSize }: Pick<CheckpointAt, 'redo' | 'online' | 'segmentSize'>,
): Promise<Lsn> {
  const record = await reader.read('the WAL at the checkpoint', async (node) => {
    const { bytes } = await node.readCommitted({ begin: redo, maxBytes: REDO_BYTES, waitMs: REDO_WAIT_MS });
    const decoder = new WalStreamDecoder({ startLsn: redo, segmentSize });
    decoder.push(bytes);
    const first = decoder.next();
    if (first) return first;
    throw new DbError('NODE_BEHIND', `node ${node.nodeId} does not know yet that this WAL is committed`);
  });
  const info = online ? 0xe0 : 0x00;
  if (record.rmid !== Rmgr.XLOG || (record.info & 0xf0) !== info)
    throw new DbError('WAL_BAD_RECORD', `there is no checkpoint's redo record at ${formatLsn(redo)}`);
  return record.endLsn;
}
