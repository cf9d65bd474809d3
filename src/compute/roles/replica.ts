/** The role of a read replica. */
import type { DbError } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { Present } from '../control/report.js';
import type { StopMode } from '../../postgres/process.js';
import type { ReplicaRun } from '../replica/run.js';
import type { AfterStop, RoleRun, RunOwner } from './role-run.js';

export class ReplicaRole implements RoleRun {
  readonly epoch = 0;
  readonly follower = null;

  constructor(
    private readonly owner: RunOwner,
    private readonly replica: ReplicaRun,
  ) {}

  admitClients(): void {
    this.owner.admit(this.replica);
  }

  async serve(): Promise<DbError | null> {
    const reason = await this.replica.ended;
    this.owner.postgresEnded();
    return reason;
  }

  async reload(from: Lsn): Promise<Lsn> {
    await this.replica.reload(from);
    return from;
  }

  stop(mode: StopMode, { hasNextRun }: AfterStop): Promise<void> {
    if (hasNextRun) this.replica.parts.warmer.expectNextRun();
    return this.replica.stop(mode);
  }

  status(daemon: Present): Present {
    return { ...daemon, replica: this.replica };
  }
}
