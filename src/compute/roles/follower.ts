/** The role of the elected compute while the volume follows another server's WAL. */
import type { DbError } from '../../base/errors.js';
import { INVALID_LSN, type Lsn } from '../../engine/lsn.js';
import type { Present } from '../control/report.js';
import { IsolationWatch } from '../failover/isolation.js';
import type { Follower } from '../follow/follower.js';
import type { FollowingRun } from '../follow/run.js';
import type { StopMode } from '../../postgres/process.js';
import type { ReplicaRun } from '../replica/run.js';
import type { AfterStop, RoleRun, RunOwner } from './role-run.js';

export class FollowerRole implements RoleRun {
  constructor(
    private readonly owner: RunOwner,
    readonly following: FollowingRun,
  ) {}

  get epoch(): number {
    return this.following.epoch.writer.epoch;
  }

  get follower(): Follower {
    return this.following.follower;
  }

  admitClients(): void {
    // The standby comes later, and may come several times, so serve() admits its clients.
  }

  serve(): Promise<DbError | null> {
    const { owner, following } = this;
    const isolation = new IsolationWatch(owner.context, owner.beacon, (why) => void following.abandon(why));
    const started = (standby: ReplicaRun): void => {
      owner.beacon.heartbeat();
      owner.admit(standby);
    };
    return following.serve({ started, ended: () => owner.postgresEnded() }).finally(() => isolation.close());
  }

  async reload(): Promise<Lsn> {
    await this.following.reload();
    return INVALID_LSN;
  }

  stop(mode: StopMode, { hasNextRun }: AfterStop): Promise<void> {
    if (hasNextRun) this.following.replica?.parts.warmer.expectNextRun();
    return this.following.stop(mode);
  }

  status(daemon: Present): Present {
    const { following } = this;
    const { replica } = following;
    const state = daemon.state === 'running' && !replica ? 'starting' : daemon.state;
    return { ...daemon, state, replica, following, problem: daemon.problem ?? following.problem };
  }
}
