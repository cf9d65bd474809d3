/** The beginning of a writer's epoch: its election, and the checkpoint record that comes first in a primary's WAL. */
import type { Logger } from 'pino';
import { isDbError } from '../../base/errors.js';
import { formatLsn } from '../../engine/lsn.js';
import { modeOf, type WriterKind } from '../../engine/quorum/index.js';
import { elect, type Election } from './election.js';
import { LeaseKeeper } from '../nodes/lease.js';
import { makeStartPoint, type StartPoint } from './start-point.js';
import { untilStopped } from '../../base/time/waiting.js';
import { VolumeWriter } from '../shipping/volume-writer.js';
import { knownQuorum } from '../run/context.js';
import type { Tracing } from '../trace/tracing.js';
import type { ComputeConfig } from '../config.js';
import type { StorageLinks } from '../nodes/links.js';

/** An epoch whose start is committed, and with it the volume's mode. */
export interface EmptyEpoch extends Election {
  lease: LeaseKeeper;
  writer: VolumeWriter;
}

/** An epoch whose first record, the checkpoint that PostgreSQL starts from, is committed. */
export interface BegunEpoch extends EmptyEpoch {
  point: StartPoint;
}

/** The context of a writer, which need not have a PostgreSQL. */
export interface EpochContext {
  readonly config: Pick<ComputeConfig, 'name' | 'storage' | 'quorum' | 'electTimeoutMs'>;
  readonly links: StorageLinks;
  readonly log: Logger;
  readonly tracing?: Tracing;
}

type OnFailure = (step: () => void) => void;

/** Wins an election as a primary, and commits the epoch's first record. Throws as begin(). */
export function beginEpoch(
  context: EpochContext,
  onFailure: OnFailure,
  stop?: AbortSignal,
): Promise<BegunEpoch> {
  return begin(context, 'primary', onFailure, stop, (election) => ({ point: startPointOf(election) }));
}

/**
 * Begins an epoch that writes no record. `check` may refuse the election's result by throwing: the former writer is
 * fenced by then, but the mode is unchanged. Throws as begin().
 */
export function beginEmptyEpoch(
  context: EpochContext,
  kind: WriterKind,
  onFailure: OnFailure,
  stop?: AbortSignal,
  check?: (election: Election) => void | Promise<void>,
): Promise<EmptyEpoch> {
  return begin(context, kind, onFailure, stop, async (election) => {
    await check?.(election);
    return { point: null };
  });
}

/** As beginEpoch(), or as beginEmptyEpoch() if the volume follows another server. */
export function beginStandInEpoch(
  context: EpochContext,
  onFailure: OnFailure,
): Promise<EmptyEpoch & { point: StartPoint | null }> {
  return begin(context, 'stand-in', onFailure, undefined, (election) => ({
    point: modeOf(election.core.history) === 'following' ? null : startPointOf(election),
  }));
}

function startPointOf({ state, recoveryLsn }: Election): StartPoint {
  return makeStartPoint(state, recoveryLsn, Math.floor(Date.now() / 1000));
}

/**
 * Wins an election, and commits the epoch's start and the checkpoint that `prepare` returns, if any. If the donor dies
 * after the election, and has WAL that no other node has, the epoch could not begin until it is back. So the other
 * nodes, if there are enough of them, hold another election and continue without that WAL, which was never committed.
 *
 * Throws as elect() and VolumeWriter.committed(), COMPUTE_STOPPED after `stop`, NODE_HISTORY_GONE.
 */
async function begin<First extends { point: StartPoint | null }>(
  context: EpochContext,
  kind: WriterKind,
  onFailure: OnFailure,
  stop: AbortSignal | undefined,
  prepare: (election: Election) => First | Promise<First>,
): Promise<EmptyEpoch & First> {
  const { config, links, log } = context;
  const deadline = performance.now() + config.electTimeoutMs;
  for (;;) {
    const election = await untilStopped(
      elect(links, knownQuorum(context), log, config.electTimeoutMs, config.name, kind),
      stop,
    );
    const { core, recoveryLsn, state } = election;
    // Taken before the epoch's first append. Until then no node can apply WAL beyond X, so none can discard
    // the history at X.
    const lease = new LeaseKeeper(`${config.name}, epoch ${core.epoch}`, links, () => recoveryLsn, log);
    onFailure(() => lease.close());
    await untilStopped(lease.take(), stop);
    const first = await prepare(election);
    const { point } = first;
    const writer = new VolumeWriter(core, links, log, state.segmentSize, context.tracing);
    onFailure(() => writer.close());
    if (point) writer.sendLog(recoveryLsn, point.checkpoint.bytes);
    try {
      await untilStopped(writer.begun(point?.lsn ?? recoveryLsn, config.electTimeoutMs), stop);
      return { ...election, ...first, lease, writer };
    } catch (err) {
      if (!isDbError(err, 'EPOCH_ORPHANED') || performance.now() > deadline) throw err;
      log.warn({ epoch: core.epoch, lsn: formatLsn(recoveryLsn) }, `${err.message}; electing again`);
      writer.close();
      lease.close();
    }
  }
}
