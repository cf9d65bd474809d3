/** Verifies, stops and promotes a cluster that follows a database by logical replication. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { FollowStatus } from '../../compute/control/status.js';
import { Connections } from '../../compute/logical/sessions/connections.js';
import type { LogicalPromotion } from '../../compute/logical/follower.js';
import { removalAdvice, removeAll } from '../../compute/logical/source/publication.js';
import { differing, isOtherwiseEqual, remedyOf, type Verified } from '../../compute/logical/verify.js';
import {
  disownLogicalSource,
  readLogicalSource,
  writeLogicalSource,
  type LogicalSource,
} from '../../compute/replication/logical-source.js';
import { sourceName } from '../../compute/replication/source.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { retrying } from '../../base/time/waiting.js';
import { clusterLayout } from '../directory/layout.js';
import { whileChanging } from '../directory/lock.js';
import { awaitWriter, notFollowing } from '../follow/follower.js';
import type { Promoted, PromotionCheck, PromoteOptions } from '../follow/mode-change.js';
import { ownSlot } from '../follow/source-url.js';
import type { Operation } from '../operation/operation.js';
import { withWriter } from '../status/writer.js';
import { awaitConsistent } from './start.js';

export type { Verified };

const RETRY_MS = 250;
const WAITING_MS = 3000;
/** An order waits this long for a follower that neither streams nor copies. */
const CONNECTING_MS = 60_000;
/** The daemon's answer may take this much longer than its work. */
const ANSWER_MS = 30_000;
/** A comparison reads all rows, so like a copy it does not count towards a promotion's timeout. */
const COMPARISON_MS = 7 * 86_400_000;

/** Throws VOLUME_NOT_FOLLOWING, CLUSTER_*. */
export function logicalStatus(operation: Operation): Promise<FollowStatus> {
  return awaitWriter(operation, 'the compute is not ready', ({ follow, state }) => {
    if (!follow && state !== 'starting') throw notFollowing();
    return follow ?? null;
  });
}

/** `warn` is told what the command is waiting for. */
export interface Waiting extends Operation {
  /** For a promotion: objects that main could not create are no obstacle. */
  readonly allowsMissing?: boolean;
}

/** Gives an order that needs the source, again if following is interrupted meanwhile. */
function order<T>(waiting: Waiting, name: string, workMs = waiting.timeoutMs): Promise<T> {
  const { root, timeoutMs, warn, allowsMissing } = waiting;
  const said = new Set<string>();
  const note = (text: string): void => {
    if (!said.has(text)) warn(`note: ${text}`);
    said.add(text);
  };
  const give = async (): Promise<T> => {
    const progress = (doing: string): void => note(`main is not consistent yet: ${doing}`);
    await awaitConsistent({ ...waiting, timeoutMs: Math.min(timeoutMs, CONNECTING_MS), progress });
    const answer = withWriter(root, async (writer) => {
      if (!writer) throw new DbError('COMPUTE_NOT_READY', 'no primary is running');
      return (await writer.order(
        `/logical/${name}?ms=${timeoutMs}${allowsMissing ? '&missing' : ''}`,
        workMs + ANSWER_MS,
      )) as T;
    });
    while (!(await Promise.race([answer, sleep(WAITING_MS, null, { ref: false })]))) {
      const blocker = await withWriter(root, (writer) => writer?.status?.follow?.logical?.waitingFor);
      if (blocker) note(`waiting for the transaction of ${blocker}`);
    }
    return answer;
  };
  return retrying(give, (err) => isDbError(err, 'COMPUTE_NOT_READY'), timeoutMs, RETRY_MS);
}

/** Throws FOLLOW_*, COMPUTE_BUSY, CLUSTER_*. */
export const verifyLogical = (waiting: Waiting): Promise<Verified> => order(waiting, 'verify');

const NO_PASSWORDS =
  'note: roles have no passwords here. Set them with ALTER ROLE before applications connect';

/** Compares all tables, so that the promotion need not. Throws FOLLOW_OBSTACLE if any differ. */
export async function rehearseLogical(waiting: Waiting): Promise<PromotionCheck> {
  const verified = await order<Verified>(waiting, 'verify', COMPARISON_MS);
  if (!(waiting.allowsMissing ? isOtherwiseEqual(verified) : verified.isEqual))
    throw new DbError('FOLLOW_OBSTACLE', `main differs from the source in ${differing(verified)}`, {
      hint: remedyOf(verified),
    });
  return {
    notice: [...verified.leftOut.map((line) => `warning: not as at the source: ${line}`), NO_PASSWORDS],
  };
}

/** Throws FOLLOW_NO_SOURCE. */
async function cleanSource({ connection, slot }: LogicalSource): Promise<void> {
  await new Connections({ source: { connection: connection!, name: slot } })
    .during(async (connections) => removeAll(await connections.source(), slot))
    .catch((cause: unknown) => {
      throw new DbError(
        'FOLLOW_NO_SOURCE',
        `slot "${slot}" and its publications may be left: ${errorMessage(cause)}`,
        {
          cause,
          hint: `The slot keeps WAL until you repeat the command, or run there: ${removalAdvice(slot)}`,
        },
      );
    });
}

/** Removes all that was created at the source. Main stays read-only. May be repeated. Throws FOLLOW_NO_SOURCE. */
export function stopLogical({ root, timeoutMs }: Operation): Promise<{ source: string; slot: string }> {
  const layout = clusterLayout(root);
  return whileChanging(layout, async () => {
    const source = await readLogicalSource(layout.follow);
    if (!source?.connection)
      throw new DbError('FOLLOW_NO_SOURCE', 'this host has no source', {
        reaction: 'usage',
        hint: `Following was stopped before, or was started on another host. If anything is left at the source: ${removalAdvice(ownSlot(layout))}`,
      });
    // A follower that continues would create everything again.
    await writeLogicalSource(layout.follow, { ...source, isStopped: true });
    await withWriter(root, (writer) => writer?.order('/source/forget', timeoutMs));
    await cleanSource(source);
    await disownLogicalSource(layout.follow);
    return { source: sourceName({ connection: source.connection }), slot: source.slot };
  });
}

/** It does not hold the cluster's lock, since it may take hours. Returns lines for the user. */
async function compareBeforePromotion(waiting: Waiting): Promise<string[]> {
  const { follow } = await awaitWriter(waiting, 'the compute is not ready', (status) =>
    status.state === 'starting' ? null : status,
  );
  if (!follow?.logical) return [];
  const count = follow.logical.unverifiedTables;
  if (count > 0)
    waiting.warn(
      `note: comparing ${count} tables with the source, for the first time since they were copied`,
    );
  return (await order<{ notice: string[] }>(waiting, 'compare', COMPARISON_MS)).notice;
}

/** May be repeated until it has returned. Throws FOLLOW_INCOMPLETE, and as verifyLogical(). */
export async function promoteLogical(waiting: Waiting & Pick<PromoteOptions, 'force'>): Promise<Promoted> {
  const { root, timeoutMs, force } = waiting;
  const compared = force ? [] : await compareBeforePromotion(waiting);
  const layout = clusterLayout(root);
  return whileChanging(layout, async () => {
    const running = (late: string): Promise<{ follow?: FollowStatus }> =>
      awaitWriter(waiting, late, (status) =>
        ['running', 'throttled'].includes(status.state) ? status : null,
      );
    let promoted: LogicalPromotion = { lsn: '0/0', notice: [] };
    const { follow } = await running('the compute is not ready');
    if (follow && force)
      promoted = await withWriter(
        root,
        async (writer) =>
          (await writer!.order(`/logical/promote?ms=${timeoutMs}&force`, timeoutMs)) as LogicalPromotion,
      );
    else if (follow) promoted = await order(waiting, 'promote');
    if ((await running('main is not writable yet')).follow)
      throw new DbError('FOLLOW_INCOMPLETE', 'the promotion has not taken place', {
        hint: 'Run the command again.',
      });
    const notice = [...new Set([...promoted.notice, ...compared]), NO_PASSWORDS];
    const source = await readLogicalSource(layout.follow);
    if (source?.connection)
      await cleanSource(source).catch((err: unknown) =>
        notice.push(`warning: ${errorMessage(err)}. Run there: ${removalAdvice(source.slot)}`),
      );
    await writeLogicalSource(layout.follow, null);
    return {
      lsn: promoted.lsn,
      lastCommitAt: force ? (follow?.logical?.consistentAt ?? null) : null,
      notice,
    };
  });
}
