/** How commands find out whether main follows a server, and reach its follower. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ComputeStatus, FollowStatus } from '../../compute/control/status.js';
import { dropSlot, readSource, sourceName, type Source } from '../../compute/replication/source.js';
import { DbError, isDbError } from '../../base/errors.js';
import { clusterLayout } from '../directory/layout.js';
import { shellWord } from '../../base/shell-word.js';
import type { Operation } from '../operation/operation.js';
import { volumeMode } from '../status/mode.js';
import { withWriter, type Writer } from '../status/writer.js';

const POLL_MS = 50;

/** Asks until `result` is not null. `late` begins the message of CLUSTER_TIMEOUT. Also throws CLUSTER_NOT_RUNNING. */
export async function awaitWriter<T>(
  { root, timeoutMs }: Operation,
  late: string,
  result: (status: ComputeStatus, writer: Writer) => T | null | Promise<T | null>,
): Promise<T> {
  for (const deadline = performance.now() + timeoutMs; ; await sleep(POLL_MS)) {
    const found = await withWriter(root, async (writer) => {
      if (!writer) throw notRunning(root);
      const { status } = writer;
      const value = status && (await result(status, writer));
      if (value !== null || performance.now() < deadline) return value;
      const why = status?.follow?.problem ?? status?.problem;
      throw new DbError('CLUSTER_TIMEOUT', why ? `${late}: ${why}` : late, {
        hint: `It keeps trying. Check it with: aurora follow status -D ${shellWord(root)}`,
      });
    });
    if (found !== null) return found;
  }
}

/** Makes a follower that runs on this host read its source again. */
export function restartFollower({ root, timeoutMs, warn }: Operation): Promise<void> {
  return withWriter(root, async (writer) => {
    if (writer?.compute.isHere) await writer.order('/source/restart', timeoutMs);
    else if (writer) warn(`note: the follower is on ${writer.compute.host}, and uses that host's source`);
  });
}

/** Throws VOLUME_NOT_FOLLOWING, INSPECT_NO_NODE. */
export async function followStatus(root: string): Promise<FollowStatus> {
  const running = await withWriter(root, (writer) => writer?.status?.follow);
  if (running) return running;
  const source = await readSource(clusterLayout(root).follow);
  const { mode, commitLsn, state } = await volumeMode(root).catch((err: unknown) => {
    if (!source || !isDbError(err, 'INSPECT_NO_NODE')) throw err;
    throw new DbError('CLUSTER_NOT_RUNNING', `cluster "${root}" is not running`, {
      hint: `Meanwhile ${sourceName(source)} keeps WAL for it. Start it, or run "aurora follow stop".`,
    });
  });
  if (mode !== 'following') throw notFollowing();
  const { code, message: problem, hint = null } = notRunning(root);
  return {
    state: 'stopped',
    source: source && sourceName(source),
    slot: source?.slot ?? null,
    receivedLsn: commitLsn,
    sourceLsn: null,
    replayedLsn: null,
    warning: null,
    lagBytes: 0,
    lagMs: Math.max(0, Date.now() - (await state()).checkpoint.time * 1000),
    code,
    problem,
    hint,
  };
}

/** Drops the slot on all servers of the source. Returns an error for the user if it may be left. */
export async function releaseSlot(source: Source): Promise<DbError | null> {
  const left = await dropSlot(source, { on: ['primary', 'standby'], waits: true });
  if (left.length === 0) return null;
  const message = `replication slot "${source.slot}" may be left on the source: ${left.join('; ')}`;
  return new DbError('FOLLOW_NO_SOURCE', message, { hint: dropAdvice(source.slot) });
}

export function dropAdvice(slot: string): string {
  return `It keeps WAL there until you run: SELECT pg_drop_replication_slot('${slot}');`;
}

export function notFollowing(): DbError {
  return new DbError('VOLUME_NOT_FOLLOWING', 'main does not follow another server', { reaction: 'usage' });
}

function notRunning(root: string): DbError {
  return new DbError('CLUSTER_NOT_RUNNING', `no primary or follower of cluster "${root}" is running`, {
    hint: `Start it with: aurora start -D ${shellWord(root)}`,
  });
}
