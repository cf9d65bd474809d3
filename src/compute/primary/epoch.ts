/** The beginning of a writer's epoch: its election, and the checkpoint record that comes first in its WAL. */
import type { Logger } from 'pino';
import { isDbError } from '../../engine/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import type { ControlState } from '../../engine/control/index.js';
import type { WriterCore } from '../../engine/quorum/writer.js';
import { elect } from './election.js';
import { LeaseKeeper } from '../nodes/lease.js';
import { makeStartPoint, type StartPoint } from './start-point.js';
import { untilStopped } from '../../net/time/waiting.js';
import { VolumeWriter } from '../shipping/volume-writer.js';
import { knownQuorum } from '../run/context.js';
import type { ComputeConfig } from '../config.js';
import type { StorageLinks } from '../nodes/links.js';

/** An epoch whose first record, the checkpoint that PostgreSQL starts from, is committed. */
export interface BegunEpoch {
  core: WriterCore;
  recoveryLsn: Lsn;
  state: ControlState;
  lease: LeaseKeeper;
  point: StartPoint;
  writer: VolumeWriter;
}

/** The context of a writer, which need not have a PostgreSQL. */
interface EpochContext {
  readonly config: Pick<ComputeConfig, 'name' | 'storage' | 'quorum' | 'electTimeoutMs'>;
  readonly links: StorageLinks;
  readonly log: Logger;
}

/**
 * Wins an election and commits the epoch's first record. If the donor dies after the election, and has WAL
 * that no other node has, the epoch could not begin until it is back. So the other nodes, if there are enough
 * of them, hold another election and continue without that WAL, which was never committed.
 *
 * Throws as elect() and VolumeWriter.committed(), COMPUTE_STOPPED after `stop`, NODE_HISTORY_GONE.
 */
export async function beginEpoch(
  context: EpochContext,
  onFailure: (step: () => void) => void,
  stop?: AbortSignal,
): Promise<BegunEpoch> {
  const { config, links, log } = context;
  const deadline = performance.now() + config.electTimeoutMs;
  for (;;) {
    const { core, recoveryLsn, state } = await untilStopped(
      elect(links, knownQuorum(context), log, config.electTimeoutMs, config.name),
      stop,
    );
    // Taken before the epoch's first append. Until then no node can apply WAL beyond X, so none can discard
    // the history at X.
    const lease = new LeaseKeeper(`${config.name}, epoch ${core.epoch}`, links, () => recoveryLsn, log);
    onFailure(() => lease.close());
    await untilStopped(lease.take(), stop);
    const point = makeStartPoint(state, recoveryLsn, Math.floor(Date.now() / 1000));
    const writer = new VolumeWriter(core, links, log, state.segmentSize);
    onFailure(() => writer.close());
    writer.sendLog(recoveryLsn, point.checkpoint.bytes);
    try {
      await untilStopped(writer.begun(point.lsn, config.electTimeoutMs), stop);
      return { core, recoveryLsn, state, lease, point, writer };
    } catch (err) {
      if (!isDbError(err, 'EPOCH_ORPHANED') || performance.now() > deadline) throw err;
      log.warn({ epoch: core.epoch, lsn: formatLsn(recoveryLsn) }, `${err.message}; electing again`);
      writer.close();
      lease.close();
    }
  }
}
