/** The role of a primary: its PostgreSQL, its duties to replicas, and following by logical replication. */
import { errorMessage, type DbError } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { Present } from '../control/report.js';
import { IsolationWatch } from '../failover/isolation.js';
import type { LogicalFollower } from '../logical/follower.js';
import type { StopMode } from '../../postgres/process.js';
import { PrimaryDuties } from '../primary/duties.js';
import type { StopSignals } from '../primary/late-stop.js';
import { PrimaryRun } from '../primary/run.js';
import type { AfterStop, RoleRun, RunOwner } from './role-run.js';

export class PrimaryRole implements RoleRun {
  private constructor(
    private readonly owner: RunOwner,
    readonly primary: PrimaryRun,
    private readonly logical: LogicalFollower | null,
  ) {}

  /** Throws as PrimaryRun.start(). */
  static async start(owner: RunOwner, stops: StopSignals): Promise<PrimaryRole> {
    const primary = await PrimaryRun.start(owner.context, stops);
    const { logical, dirs, bulkLoadLimit } = primary.parts;
    if (logical === null) return new PrimaryRole(owner, primary, null);
    try {
      const { LogicalFollower } = await import('../logical/follower.js');
      const role = new PrimaryRole(owner, primary, await LogicalFollower.start(owner.context, dirs, logical));
      bulkLoadLimit.isReadOnly = () => role.follower !== null;
      return role;
    } catch (err) {
      // The volume would be neither followed nor an ordinary one.
      await primary.stop('immediate');
      throw err;
    }
  }

  get epoch(): number {
    return this.primary.parts.writer.epoch;
  }

  get follower(): LogicalFollower | null {
    return this.logical?.isOver ? null : this.logical;
  }

  admitClients(): void {
    this.owner.admit(this.primary);
  }

  async serve(): Promise<DbError | null> {
    const { context, beacon } = this.owner;
    const duties = new PrimaryDuties(beacon, this.primary, context.log);
    const isolation = new IsolationWatch(context, beacon, (why) => void this.primary.abandon(why));
    const reason = await this.primary.ended;
    this.owner.postgresEnded();
    isolation.close();
    duties.close();
    await this.closeLogical();
    return reason;
  }

  async reload(): Promise<Lsn> {
    await this.primary.reload();
    return this.primary.parts.writer.commitLsn;
  }

  stop(mode: StopMode, { hasNextRun, skipsUnlogged, isDemotion }: AfterStop): Promise<void> {
    void this.closeLogical();
    if (hasNextRun) this.primary.parts.warmer.expectNextRun();
    // A stop may overtake a switchover.
    if (skipsUnlogged !== undefined) this.primary.skipsUnlogged = skipsUnlogged;
    if (isDemotion) this.primary.endsAtCheckpoint = true;
    return this.primary.stop(mode);
  }

  status(daemon: Present): Present {
    return { ...daemon, primary: this.primary, logical: this.follower };
  }

  private closeLogical(): Promise<void> | undefined {
    const { log } = this.owner.context;
    return this.logical
      ?.close()
      .catch((err: unknown) => log.warn({ err: errorMessage(err) }, 'could not end following'));
  }
}
