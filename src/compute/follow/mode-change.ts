/** The checks before a promotion or a demotion, and the epoch without records that changes the volume's mode. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ControlState } from '../../engine/control/index.js';
import { DbError, isDbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import type { VolumeMode } from '../../engine/quorum/index.js';
import { anyApplied } from '../nodes/waits.js';
import { VolumeSessions } from '../postgres/sessions.js';
import type { Election } from '../primary/election.js';
import { beginEmptyEpoch } from '../primary/epoch.js';
import { eachServer, FOLLOWER_NAME, type Reached, type Source } from '../replication/source.js';
import type { RunContext } from '../run/context.js';
import { undoing } from '../run/start-steps.js';
import { errorOf } from '../replication/refusal.js';
import type { FollowingRun } from './run.js';

const WAIT_MS = 20_000;
const STOPPED_MS = 5000;
const BUSY_MS = 10_000;
const BUSY_RETRY_MS = 200;
/** A follower gets this much within the seconds for which a shutdown waits for it. */
const BEHIND_BYTES_MAX = 16 * 1024 * 1024;

export interface PromotionTerms {
  /** Promote without knowing that the source has stopped. */
  readonly force: boolean;
  /** The position of the source's shutdown checkpoint. */
  readonly after: Lsn | null;
}

/** The position of the shutdown checkpoint with which the WAL ends; null if it ends with another record. */
export function finalCheckpoint({ lastCheckpoint, lastRecordLsn }: ControlState): Lsn | null {
  return lastCheckpoint && !lastCheckpoint.online && lastCheckpoint.lsn === lastRecordLsn
    ? lastRecordLsn
    : null;
}

/** Throws FOLLOW_INCOMPLETE unless the terms are met; FOLLOW_REFUSED, INGEST_STOPPED, QUORUM_LOST, NODE_*. */
export async function assertPromotable(
  { links, reader }: RunContext,
  { follower, epoch: { writer } }: FollowingRun,
  { force, after }: PromotionTerms,
): Promise<void> {
  const refused = await follower.refusal();
  if (refused?.isStored) throw errorOf(refused);
  // No primary could start. One can wait for nodes that are only slow.
  await anyApplied(links, writer.commitLsn, STOPPED_MS).catch((err: unknown) => {
    if (!isDbError(err, 'NODE_BEHIND')) throw err;
  });
  if (force && after === null) return;
  const refusal = (why: string, hint: string): DbError =>
    new DbError('FOLLOW_INCOMPLETE', `a promotion could lose transactions: ${why}`, {
      reaction: 'usage',
      hint: `${hint} To promote with what has arrived: aurora follow promote --force`,
    });
  const stopIt = 'Stop the source with "pg_ctl stop -m fast", or "aurora follow demote" if it is a cluster.';
  if (!force) {
    if (refused) throw refusal(refused.message, 'Main lacks all that the source has written since.');
    if (!follower.source)
      throw refusal('there is no source to ask', 'Give it again: aurora follow start URL.');
    const doubtful = await mayBeWriting(follower.source);
    if (doubtful?.state === 'primary') throw refusal(`the source at ${doubtful.name} is running`, stopIt);
    if (doubtful)
      throw refusal(
        `the source may be running (${doubtful.why})`,
        'Try again when it is known to be stopped.',
      );
  }
  const end = writer.endLsn;
  await writer.committed(end, WAIT_MS);
  await anyApplied(links, end, WAIT_MS);
  const state = await reader.read('the control state', (node) => node.controlState({ lsn: end }));
  const checkpoint = finalCheckpoint(state);
  const again = 'Start the source, and stop it cleanly while main follows it.';
  if (after !== null && checkpoint !== after)
    throw refusal(
      `the WAL ends at ${formatLsn(end)}, and not with a shutdown checkpoint at ${formatLsn(after)}`,
      again,
    );
  if (checkpoint === null) throw refusal('the WAL does not end with a shutdown checkpoint', again);
  // A gateway that is down says nothing about the primary behind it.
  if (after === null && follower.source?.isCluster)
    throw refusal(
      'the source is a cluster, which may have a primary again',
      'Give --after with the position that "aurora follow demote" prints there.',
    );
  if (after === null && !follower.hasSeenShutdown)
    throw refusal(
      `the source may have run again since its shutdown checkpoint at ${formatLsn(checkpoint)}`,
      'Give --after with the latest checkpoint location that pg_controldata shows there.',
    );
}

/** The first server that is neither down nor a standby. One that is starting or stopping gets time to finish. */
async function mayBeWriting(source: Source): Promise<Reached | null> {
  for (const deadline = performance.now() + BUSY_MS; ; await sleep(BUSY_RETRY_MS)) {
    let found: Reached | null = null;
    for await (const server of eachServer(source)) {
      server.client?.destroy();
      if (server.state !== 'down' && server.state !== 'standby') found ??= server;
    }
    if (found?.state !== 'busy' || performance.now() > deadline) return found;
  }
}

/** Throws FOLLOW_INCOMPLETE unless a follower is about to have all of this primary's WAL. */
export async function assertDemotable({ config, log }: RunContext): Promise<void> {
  const sessions = new VolumeSessions({ ...config, log });
  const [{ behind }] = (await sessions
    .run(
      `select min(pg_current_wal_flush_lsn() - flush_lsn)::float8 as behind from pg_stat_replication
       where application_name = '${FOLLOWER_NAME}'`,
    )
    .finally(() => sessions.close())) as [{ behind: number | null }];
  if (behind !== null && behind <= BEHIND_BYTES_MAX) return;
  const why = behind === null ? 'no cluster follows this one' : `the follower is ${behind} bytes behind`;
  throw new DbError('FOLLOW_INCOMPLETE', `cannot demote main: ${why}`, {
    reaction: 'usage',
    hint: 'Nothing was changed. Check the other cluster with: aurora follow status',
  });
}

/** No run of this compute may be left. Throws FOLLOW_INCOMPLETE, and as beginEmptyEpoch(). */
export function changeMode(context: RunContext, to: VolumeMode, stop: AbortSignal): Promise<void> {
  const check = ({ state }: Election): void => {
    if (to === 'following' && finalCheckpoint(state) === null)
      throw new DbError('FOLLOW_INCOMPLETE', 'the primary has stopped without a shutdown checkpoint');
  };
  return undoing(context, async (onFailure) => {
    const kind = to === 'primary' ? 'promotion' : 'demotion';
    const { writer, lease } = await beginEmptyEpoch(context, kind, onFailure, stop, check);
    writer.close();
    lease.close();
  });
}
