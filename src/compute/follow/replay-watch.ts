/** Watches whether the WAL that a follower has stored becomes readable: in storage's pages, and for sessions on main. */
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { pause } from '../../base/timers.js';
import { formatLsn, INVALID_LSN, type Lsn } from '../../engine/lsn.js';
import { allGroupsApplied, anyApplied } from '../nodes/waits.js';
import { delayIn } from '../replica/apply-delay.js';
import type { ReplicaRun } from '../replica/run.js';
import type { RunContext } from '../run/context.js';
import type { VolumeWriter } from '../shipping/volume-writer.js';

const TICK_MS = 1000;
/** Replay that has WAL to do, and has not moved for this long, has stalled. */
const STALLED_MS = 10_000;
/** Back-pressure keeps storage within seconds of the WAL. */
const APPLIED_MS = 30_000;

interface Standby {
  readonly replica: ReplicaRun | null;
  /** Why it is not running. */
  readonly problem: string | null;
}

export class ReplayWatch {
  private ofStorage: DbError | null = null;
  private applied: Lsn = INVALID_LSN;
  private stalledAt: Lsn | null = null;
  private replayed: Lsn = INVALID_LSN;
  /** When replay last moved, or had nothing to do. */
  private movedMs = performance.now();

  constructor(
    private readonly context: RunContext,
    private readonly writer: VolumeWriter,
    private readonly standby: Standby,
  ) {}

  start(stop: AbortSignal): void {
    void this.repeat(() => this.checkStorage(), stop);
    void this.repeat(() => this.checkStandby(), stop);
  }

  /** INGEST_STOPPED or FOLLOW_STALLED; null while all is well. */
  get problem(): DbError | null {
    const { replica, problem } = this.standby;
    if (this.ofStorage) return this.ofStorage;
    if (!replica)
      return problem === null
        ? new DbError('FOLLOW_STALLED', 'PostgreSQL is starting')
        : new DbError('FOLLOW_STALLED', `PostgreSQL is not running: ${problem}`, {
            hint: 'It is started again and again. Its log has more: aurora logs',
          });
    if (this.stalledAt !== replica.progress.replayed) return null;
    return new DbError('FOLLOW_STALLED', `replay on main stands still at ${formatLsn(this.stalledAt)}`, {
      hint: 'If it was paused, run pg_wal_replay_resume(). Otherwise pg_stat_activity shows what the startup process waits for, such as a long query.',
    });
  }

  private async repeat(check: () => Promise<void>, stop: AbortSignal): Promise<void> {
    while (!stop.aborted) {
      await check().catch((err: unknown) =>
        this.context.log.warn({ err: errorMessage(err) }, 'could not check the progress of replay'),
      );
      await pause(TICK_MS, stop);
    }
  }

  private async checkStorage(): Promise<void> {
    const { links } = this.context;
    const { commitLsn } = this.writer;
    if (commitLsn <= this.applied) return;
    try {
      await (links.holders.isSpread ? allGroupsApplied : anyApplied)(links, commitLsn, APPLIED_MS);
      this.applied = commitLsn;
      this.ofStorage = null;
    } catch (err) {
      if (!isDbError(err)) throw err;
      const isStopped = err.code === 'INGEST_STOPPED';
      this.ofStorage = isStopped ? err : new DbError('FOLLOW_STALLED', err.message, { hint: err.hint });
    }
  }

  private async checkStandby(): Promise<void> {
    const { replica } = this.standby;
    const replayed = replica?.progress.replayed ?? INVALID_LSN;
    if (!replica || replayed !== this.replayed || replayed >= this.writer.commitLsn)
      this.movedMs = performance.now();
    this.replayed = replayed;
    const lateMs = performance.now() - this.movedMs - STALLED_MS;
    const isLate = lateMs > 0 && lateMs > (await delayIn(this.context, replica!.parts.dirs.data));
    this.stalledAt = isLate ? replayed : null;
  }
}
