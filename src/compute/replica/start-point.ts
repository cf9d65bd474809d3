/** The search for the checkpoint that a replica starts from, and for the LSN at which it accepts sessions. */
import { setTimeout as sleep } from 'node:timers/promises';
import { OPTIONAL_CHECKPOINT } from '../../engine/computes/types.js';
import { buildControlFile, DbState, type ControlState } from '../../engine/control/index.js';
import { timelineOf, type Ancestor, type Timeline } from '../../engine/copies/timeline.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../engine/lsn.js';
import { XLOG_BLCKSZ } from '../../engine/page/constants.js';
import type { Moment } from '../../engine/moment.js';
import { newestMode } from '../../engine/quorum/index.js';
import { WalStreamDecoder } from '../../engine/wal/stream.js';
import { Rmgr } from '../../engine/wal/types.js';
import { LeaseKeeper } from '../nodes/lease.js';
import { answeredWith } from '../nodes/read-errors.js';
import type { ReadRouter } from '../nodes/read-router.js';
import { highestLimits, type Limits } from '../postgres/standby-limits.js';
import { findMoment } from '../run/moment.js';
import { knownQuorum, type RunContext } from '../run/context.js';
import { askVoters } from '../nodes/voters.js';
import { untilStopped } from '../../base/time/waiting.js';
import { groupCopiedAfter } from './group-history.js';
import { currentStatus } from '../../net/current-status.js';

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
/** A replica does not start from a checkpoint that has more WAL than this after it. */
const REPLAY_BYTES_MAX = 256 * 1024 * 1024;
/**
 * Replay reads each block that was changed after the checkpoint from storage, one at a time, even if a kept cache had
 * it. So with more WAL than this after the checkpoint, the start waits a moment for a new one.
 */
const QUICK_REPLAY_BYTES = 2 * 1024 * 1024;
const NEWER_CHECKPOINT_MS = 3000;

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
  readonly redo: Lsn;
  /** PostgreSQL accepts no session, and delays no commit, until it has replayed this far. */
  readonly minRecoveryPoint: Lsn;
  /** The volume's newest timeline, which may have begun after the checkpoint. */
  readonly timeline: Timeline;
  readonly controlFile: Buffer;
  /** The limits that PostgreSQL needs to replay all the WAL that storage has reported so far. */
  readonly limits: Limits;
}

/** Where a replica with replication slots has ended. */
export interface Resumption {
  readonly replayed: Lsn;
  readonly systemId: string;
  readonly timeline: number;
}

export interface ReplicaPointParts {
  readonly context: RunContext;
  /** Set if no WAL since the last run may be skipped (own-slots.ts). */
  readonly resumption?: Resumption | null;
  /** How far this replica had replayed; null for a new one, and for a former primary. */
  readonly replayed: Lsn | null;
  /** The end of the WAL that its kept cache reflects; null if it has none. */
  readonly cached: Lsn | null;
  /** Its recovery_min_apply_delay. Called once a storage node has answered. */
  delayMs(): Promise<number>;
  /** Asks the primary for a checkpoint after this LSN. INVALID_LSN withdraws the request. */
  askCheckpoint(after: Lsn): void;
}

export interface FoundPoint {
  readonly point: ReplicaPoint;
  readonly lease: LeaseKeeper;
  /** Set if the delay could not be kept: the time, since 1970, until which commits are shown too early. */
  readonly earlyUntilMs?: number;
}

/**
 * Finds a checkpoint and takes a lease on the history from its redo LSN on. That is the newest one, unless a
 * replica with a delay or with slots resumes. If that history is gone already, or much WAL follows it, the primary is asked
 * for a new checkpoint. A server that the volume follows cannot be asked, so storage keeps the history from its
 * last one on. Throws NODE_NONE_READABLE, REPLICA_NO_CHECKPOINT.
 */
export async function findReplicaPoint(
  parts: ReplicaPointParts,
  stop: AbortSignal | undefined,
): Promise<FoundPoint> {
  const begun = performance.now();
  const deadline = begun + CHECKPOINT_MS;
  // Taken once, so that one new checkpoint is enough however fast the primary writes.
  let walEnd: number | undefined;
  const awaitsNewer = async ({ checkpoint, commitLsn, isFollowing, replayed }: Volume): Promise<boolean> => {
    walEnd ??= Math.max(commitLsn, parts.cached ?? 0);
    return (
      !isFollowing &&
      !parts.resumption &&
      walEnd - checkpoint.redo > QUICK_REPLAY_BYTES &&
      performance.now() < begun + NEWER_CHECKPOINT_MS &&
      (replayed === null || (await untilStopped(parts.delayMs(), stop)) === 0)
    );
  };
  let after: Lsn = INVALID_LSN;
  let why = 'no storage node reports a checkpoint';
  try {
    for (;;) {
      const known = await untilStopped(lookAtVolume(parts), stop);
      const checkpoint = known?.checkpoint;
      const isUntried = checkpoint && checkpoint.redo > after;
      const isOptional = isUntried && (await awaitsNewer({ ...known, checkpoint }));
      if (isUntried && !isOptional) {
        const found = await untilStopped(choosePoint(parts, { ...known, checkpoint }), stop);
        if ('point' in found) return found;
        why = found.why;
        // The nodes' horizon may move on while the primary makes its checkpoint, but never beyond it.
        after = checkpoint.redo;
      }
      if (known)
        parts.askCheckpoint(isOptional ? OPTIONAL_CHECKPOINT : lsn(Math.max(after, OPTIONAL_CHECKPOINT + 1)));
      if (performance.now() > deadline)
        throw new DbError('REPLICA_NO_CHECKPOINT', `${why}, and no primary made a new checkpoint`, {
          reaction: 'retry',
          hint: known?.isFollowing
            ? 'Run CHECKPOINT on the source, or wait for its next one: a replica begins at a checkpoint.'
            : 'Start the primary: a replica begins at one of its checkpoints.',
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
  /** As of the newest applied WAL. It has the limits that PostgreSQL needs, and the timeline to follow. */
  latest: ControlState;
  found: NonNullable<ControlState['lastCheckpoint']>['checkpoint'];
}

interface Volume<Checkpoint = CheckpointAt> {
  /** The newest checkpoint record that a node has applied, which is therefore committed. */
  readonly checkpoint: Checkpoint;
  readonly commitLsn: Lsn;
  readonly isFollowing: boolean;
  /** As in ReplicaPointParts, but null if the volume has no such WAL. */
  readonly replayed: Lsn | null;
}

type Attempt = FoundPoint | { why: string };

/** Null when no node answers. */
async function lookAtVolume({
  context,
  replayed,
}: ReplicaPointParts): Promise<Volume<CheckpointAt | null> | null> {
  const statuses = await askVoters(context.links, (client) => currentStatus(client, ASK_MS));
  const highest = (name: 'appliedLsn' | 'commitLsn' | 'scl'): Lsn =>
    lsn(Math.max(0, ...statuses.map((status) => status[name])));
  if (highest('appliedLsn') === 0) return null;
  // A read quorum has all committed WAL, unless storage was put back to an earlier state.
  const isLost = statuses.length >= knownQuorum(context).readQuorum && (replayed ?? 0) > highest('scl');
  return {
    checkpoint: await checkpointAsOf(context, highest('appliedLsn')),
    commitLsn: highest('commitLsn'),
    isFollowing: newestMode(statuses) === 'following',
    replayed: isLost ? null : replayed,
  };
}

async function checkpointAsOf({ reader }: RunContext, at: Lsn): Promise<CheckpointAt | null> {
  const state = await reader.read('the last checkpoint', (node) => node.controlState({ lsn: at }, ASK_MS));
  const { lastCheckpoint, segmentSize } = state;
  if (!lastCheckpoint) return null;
  const { checkpoint: found, online } = lastCheckpoint;
  return { segmentSize, lsn: lastCheckpoint.lsn, online, redo: found.redo, latest: state, found };
}

/**
 * No run of this compute can have shown more than is committed, however it has ended. Nodes that have
 * restarted may know less of that than the replica does.
 */
async function choosePoint(parts: ReplicaPointParts, volume: Volume): Promise<Attempt> {
  const { checkpoint, commitLsn, replayed } = volume;
  const delayMs = await parts.delayMs();
  const resumed =
    parts.resumption && (await resumeForSlots(parts.context, volume, parts.resumption, delayMs));
  if (resumed && 'point' in resumed) return resumed;
  if (delayMs > 0 && replayed !== null) return resumeDelayed(parts.context, { ...volume, replayed }, delayMs);
  if (!volume.isFollowing && commitLsn - checkpoint.redo > REPLAY_BYTES_MAX)
    return { why: `there is too much WAL after the last checkpoint, of ${formatLsn(checkpoint.redo)}` };
  const reach = lsn(Math.max(commitLsn, replayed ?? 0));
  return tryPoint(parts.context, checkpoint, reach).catch((err: unknown) => {
    if (!isDbError(err, 'NODE_NONE_READABLE')) throw err;
    return { why: errorMessage(err) };
  });
}

/** Null if that position is not in the volume's history. With much WAL to replay, sessions begin at it, as on any standby. */
async function resumeForSlots(
  context: RunContext,
  { checkpoint: newest, commitLsn, replayed: noted }: Volume,
  { replayed, systemId, timeline }: Resumption,
  delayMs: number,
): Promise<Attempt | null> {
  const { latest } = newest;
  if (latest.systemIdentifier !== systemId || latest.checkpoint.thisTimeLineId !== timeline) return null;
  const own = newest.redo <= replayed ? newest : await checkpointBefore(context, replayed);
  const catchesUp = delayMs === 0 && commitLsn - replayed <= REPLAY_BYTES_MAX;
  const reach = Math.max(replayed, noted ?? 0, catchesUp ? commitLsn : 0);
  return own && tryPoint(context, { ...own, latest }, lsn(Math.max(reach, own.lsn)));
}

/**
 * A delayed replica resumes where it was, or at the last commit that is due by now, which covers what it has
 * replayed between its last note and a crash. If that history is gone, it starts as early as it can.
 */
async function resumeDelayed(
  context: RunContext,
  { checkpoint: newest, commitLsn, replayed }: Volume & { replayed: Lsn },
  delayMs: number,
): Promise<Attempt> {
  const micros = BigInt(Date.now() - delayMs) * 1000n;
  const due = await placeOf(context, { kind: 'time', micros }, commitLsn);
  const target = lsn(Math.max(replayed, due?.lsn ?? 0));
  const tryAt = (checkpoint: CheckpointAt): Promise<Attempt> =>
    tryPoint(context, { ...checkpoint, latest: newest.latest }, lsn(Math.max(target, checkpoint.lsn)));
  const own = target > newest.lsn ? newest : await checkpointBefore(context, target);
  let found: Attempt = own ? await tryAt(own) : { why: 'the history of the replica is gone' };
  if ('point' in found) return found;
  const later: CheckpointAt[] = [];
  for (let one: CheckpointAt | null = newest; one && one.lsn >= target;) {
    later.unshift(one);
    one = await checkpointBefore(context, one.lsn);
  }
  for (const checkpoint of later) {
    const skipped = await placeOf(context, { kind: 'lsn', lsn: checkpoint.lsn }, commitLsn);
    found = await tryAt(checkpoint);
    if ('point' in found)
      return { ...found, earlyUntilMs: Number((skipped?.committedAt ?? 0n) / 1000n) + delayMs };
  }
  return found;
}

/** The last checkpoint whose record ends at or before `at`; null if the history there is gone. */
async function checkpointBefore(context: RunContext, at: Lsn): Promise<CheckpointAt | null> {
  const place = await placeOf(context, { kind: 'lsn', lsn: at }, at);
  if (!place) return null;
  return checkpointAsOf(context, place.lsn).catch((err: unknown) => {
    if (isHistoryGone(err)) return null;
    throw err;
  });
}

/** Null if the moment is before the history. `end` stands for one after all committed WAL. */
async function placeOf(
  context: RunContext,
  moment: Moment,
  end: Lsn,
): Promise<{ lsn: Lsn; committedAt: bigint | null } | null> {
  try {
    return await findMoment(context, { moment, lease: '', timeoutMs: ASK_MS });
  } catch (err) {
    if (isDbError(err, 'MOMENT_AHEAD')) return { lsn: end, committedAt: null };
    if (isDbError(err, 'MOMENT_TOO_OLD')) return null;
    throw err;
  }
}

function isHistoryGone(err: unknown): err is DbError {
  const isOfCode = (code: string): boolean => isDbError(err, code) || answeredWith(err, code);
  return ['NODE_HISTORY_GONE', 'LOG_GONE', 'PAGE_GONE_BY_GC'].some(isOfCode);
}

/** `reach`: how far PostgreSQL must replay before it accepts sessions. */
async function tryPoint(context: RunContext, checkpoint: CheckpointAt, reach: Lsn): Promise<Attempt> {
  const { config, links, reader, log } = context;
  const { name, volumeId } = config;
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
    const minRecoveryPoint = lsn(Math.max(at, reach, state.consistentFrom ?? 0));
    const timeline = await timelineFrom(context, checkpoint, at);
    const controlFile = buildControlFile(state, {
      checkpointLsn: checkpoint.lsn,
      checkpoint: checkpoint.found,
      timeSeconds: Math.floor(Date.now() / 1000),
      // Like a standby after a clean shutdown, whose last restartpoint is this checkpoint.
      dbState: DbState.shutdownedInRecovery,
      minRecoveryPoint,
      minRecoveryPointTli:
        timeline.ancestors.find(({ end }) => end >= minRecoveryPoint)?.timeline ?? timeline.id,
    });
    const limits = highestLimits(state.parameters, checkpoint.latest.parameters);
    const { lsn: checkpointLsn, redo } = checkpoint;
    return {
      point: { state, lsn: at, checkpointLsn, redo, minRecoveryPoint, timeline, controlFile, limits },
      lease,
    };
  } catch (err) {
    lease.close();
    if (!isHistoryGone(err)) throw err;
    log.info(
      { lsn: formatLsn(checkpoint.redo), err: errorMessage(err) },
      'the checkpoint is too old to start from',
    );
    return { why: err.message };
  }
}

/**
 * A promotion's history file ends the old timeline a few records before the switch. PostgreSQL refuses a checkpoint
 * that lies between the two, unless the timeline is said to last that long.
 */
async function timelineFrom(
  { reader }: RunContext,
  { latest, found }: CheckpointAt,
  at: Lsn,
): Promise<Timeline> {
  if (latest.checkpoint.thisTimeLineId === 1) return { id: 1, ancestors: [] };
  const { files } = await reader.read('the history of the timeline', (node) =>
    node.packedManifest({ lsn: latest.lastRecordEnd }),
  );
  const { id, ancestors } = timelineOf(latest, files);
  const lasting = (ancestor: Ancestor): Ancestor =>
    ancestor.timeline < found.thisTimeLineId
      ? ancestor
      : { ...ancestor, end: lsn(Math.max(ancestor.end, at)) };
  return { id, ancestors: ancestors.map(lasting) };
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
