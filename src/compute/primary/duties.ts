/** What a primary does for its replicas, at the request of their heartbeats. */
import type { Logger } from 'pino';
import { OPTIONAL_CHECKPOINT, type KnownCompute } from '../../engine/computes/types.js';
import { errorMessage } from '../../base/errors.js';
import type { Beacon } from '../failover/beacon.js';
import type { PrimaryRun } from './run.js';
import { COMMIT_NOTIFY_REPLICAS_MS } from '../shipping/commits.js';

/** The feedback of a replica that has been silent for longer is ignored. */
const FEEDBACK_MS = 10_000;
/** Pause between the end of one checkpoint and the next that replicas ask for. */
const CHECKPOINT_PAUSE_MS = 1000;
/**
 * Returns a row if a transaction may have more than 64 subtransactions. A standby that starts from a checkpoint made
 * meanwhile accepts no session until that transaction ends. PostgreSQL does not show the count for prepared ones.
 */
const MAY_OVERFLOW = `select 1 from pg_catalog.pg_stat_get_backend_idset() id, pg_catalog.pg_stat_get_backend_subxact(id)
  where subxact_overflowed union all select 1 from pg_catalog.pg_prepared_xacts limit 1`;

/**
 * A running primary's duties to its replicas: VACUUM keeps the rows that their queries can see, and they get
 * checkpoints to start from.
 */
export class PrimaryDuties {
  private busy = false;
  private nextCheckpointMs = 0;
  private closed = false;

  constructor(
    private readonly beacon: Beacon,
    private readonly run: PrimaryRun,
    private readonly log: Logger,
  ) {
    beacon.on('update', this.check);
  }

  close(): void {
    this.closed = true;
    this.beacon.off('update', this.check);
  }

  private readonly check = (): void => {
    const replicas = this.beacon.computes().filter((c) => c.role === 'replica' && c.ageMs < FEEDBACK_MS);
    this.run.parts.shipper.setFeedback({
      xmin: oldest(replicas, (c) => c.xmin),
      catalogXmin: oldest(replicas, (c) => c.catalogXmin),
    });
    if (replicas.length > 0) this.run.parts.writer.commitNotifier.withinMs = COMMIT_NOTIFY_REPLICAS_MS;
    const asking =
      replicas.find((c) => c.checkpointAfter > OPTIONAL_CHECKPOINT) ??
      replicas.find((c) => c.checkpointAfter === OPTIONAL_CHECKPOINT);
    if (asking && !this.busy && performance.now() >= this.nextCheckpointMs) void this.checkpoint(asking);
  };

  private async checkpoint({ name: replica, checkpointAfter }: KnownCompute): Promise<void> {
    this.busy = true;
    this.log.info({ replica }, 'a replica asks for a checkpoint');
    try {
      const { sessions } = this.run.parts.files;
      if (checkpointAfter === OPTIONAL_CHECKPOINT && (await sessions.run(MAY_OVERFLOW)).length > 0)
        this.log.info(
          { replica },
          'no checkpoint for the replica: an open transaction could delay its start',
        );
      else await sessions.run('checkpoint');
    } catch (err) {
      if (!this.closed) this.log.warn({ err: errorMessage(err) }, 'no checkpoint for the replica');
    } finally {
      this.busy = false;
      this.nextCheckpointMs = performance.now() + CHECKPOINT_PAUSE_MS;
    }
  }
}

/** The oldest transaction id that a replica holds; 0 when none holds one. */
function oldest(replicas: readonly KnownCompute[], xid: (replica: KnownCompute) => number): number {
  const held = replicas.map(xid).filter((value) => value !== 0);
  return held.length === 0 ? 0 : Math.min(...held);
}
