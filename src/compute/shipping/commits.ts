/**
 * A writer's commits: sending the commit LSN when no append has carried it in time, and waiting until WAL is
 * committed.
 */
import type { EventEmitter } from 'node:events';
import { DbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';

/** The delay while no replica runs. */
const WITHIN_MS = 20;
/** The delay while replicas run. It adds to their lag. */
export const COMMIT_NOTIFY_REPLICAS_MS = 2;

/**
 * Every append carries the commit LSN, so under load the next one delivers it in time, and a separate message
 * would cost each node as much as an append. One is sent only for a commit that has waited long enough.
 */
export class CommitNotifier {
  withinMs = WITHIN_MS;
  /** The time of the oldest commit that the nodes have not been sent. */
  private sinceMs: number | null = null;
  private timer: NodeJS.Timeout | null = null;

  constructor(private readonly tell: () => void) {}

  /** The commit LSN has moved. */
  moved(): void {
    this.sinceMs ??= performance.now();
    this.timer ??= setTimeout(this.check, this.withinMs);
  }

  /** The current commit LSN has been sent. */
  told(): void {
    this.sinceMs = null;
  }

  close(): void {
    if (this.timer) clearTimeout(this.timer);
  }

  private readonly check = (): void => {
    this.timer = null;
    if (this.sinceMs === null) return;
    const leftMs = this.withinMs - (performance.now() - this.sinceMs);
    // Timers are no more precise than that.
    if (leftMs >= 1) this.timer = setTimeout(this.check, leftMs);
    else this.tell();
  };
}

/** How long to wait for a lost donor before a new election ignores it. */
const ORPHANED_MS = 1000;
const ORPHANED_CHECK_MS = 100;
const HINT = 'Start the missing storage nodes; check them with: aurora status';

export interface VolumeWriterEvents {
  /** The WAL is committed up to here. */
  commit: [Lsn];
  /** Another writer has a newer epoch, so none of our appends will be acknowledged again. */
  fenced: [DbError];
  closed: [];
}

/** The part of a VolumeWriter that these waits use. */
export interface Committing extends EventEmitter<VolumeWriterEvents> {
  readonly epoch: number;
  readonly startLsn: Lsn;
  readonly commitLsn: Lsn;
  readonly fencedBy: DbError | null;
  readonly isClosed: boolean;
  readonly isOrphaned: boolean;
  readonly quorum: { readonly voters: number; readonly connected: number; readonly needed: number };
}

/**
 * Resolves once the WAL is committed up to `target`. Rejects with EPOCH_FENCED, COMPUTE_STOPPED, or
 * QUORUM_LOST after the timeout.
 */
export async function committed(writer: Committing, target: Lsn, timeoutMs: number): Promise<void> {
  if (writer.commitLsn >= target) return;
  await new Promise<void>((resolve, reject) => {
    const done = (err?: DbError): void => {
      clearTimeout(timer);
      writer.off('commit', onCommit);
      writer.off('fenced', done);
      writer.off('closed', onClosed);
      if (err) reject(err);
      else resolve();
    };
    const onCommit = (at: Lsn): void => {
      if (at >= target) done();
    };
    const onClosed = (): void => done(new DbError('COMPUTE_STOPPED', 'the compute stopped writing'));
    const timer = setTimeout(() => done(quorumLost(writer)), timeoutMs);
    writer.on('commit', onCommit);
    writer.on('fenced', done);
    writer.on('closed', onClosed);
    if (writer.fencedBy) done(writer.fencedBy);
    else if (writer.isClosed) onClosed();
  });
}

function quorumLost({ quorum: { voters, connected, needed } }: Committing): DbError {
  return new DbError(
    'QUORUM_LOST',
    `no write quorum: ${connected} of ${voters} storage nodes are connected, ${needed} must hold the WAL`,
    { hint: HINT },
  );
}

/**
 * As committed(), for the first record of the epoch. Rejects with EPOCH_ORPHANED when a new election should
 * be tried instead (WriterCore.isOrphaned()).
 */
export async function begun(writer: Committing, target: Lsn, timeoutMs: number): Promise<void> {
  let sinceMs: number | null = null;
  let poll: NodeJS.Timeout | undefined;
  const orphaned = new Promise<never>((_, reject) => {
    poll = setInterval(() => {
      const now = performance.now();
      if (!writer.isOrphaned) sinceMs = null;
      else if (now - (sinceMs ??= now) >= ORPHANED_MS)
        reject(
          new DbError(
            'EPOCH_ORPHANED',
            `epoch ${writer.epoch} cannot begin: no connected storage node has the WAL up to ${formatLsn(writer.startLsn)}`,
            { reaction: 'retry', hint: HINT },
          ),
        );
    }, ORPHANED_CHECK_MS);
  });
  try {
    await Promise.race([committed(writer, target, timeoutMs), orphaned]);
  } finally {
    clearInterval(poll);
  }
}
