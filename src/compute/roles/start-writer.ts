/** The start of the volume's writer, which is a primary unless the volume follows another server. */
import { DbError, isDbError } from '../../base/errors.js';
import { FollowingRun } from '../follow/run.js';
import type { StopSignals } from '../primary/late-stop.js';
import { FollowerRole } from './follower.js';
import { PrimaryRole } from './primary.js';
import type { RoleRun, RunOwner } from './role-run.js';

/** The storage nodes refuse a primary while the volume follows, and fence nobody for it. */
export async function startWriter(owner: RunOwner, stops: StopSignals): Promise<RoleRun> {
  try {
    return await PrimaryRole.start(owner, stops);
  } catch (err) {
    if (!isDbError(err, 'VOLUME_FOLLOWING')) throw err;
  }
  try {
    return new FollowerRole(owner, await FollowingRun.start(owner.context, stops.any));
  } catch (cause) {
    if (!isDbError(cause, 'VOLUME_NOT_FOLLOWING')) throw cause;
    throw new DbError('QUORUM_LOST', 'the mode of the volume has changed during the election', { cause });
  }
}
