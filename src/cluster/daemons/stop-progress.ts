/** Waits for a compute that is stopping, and shows how far it has come with its unlogged relations. */
import type { ComputeStatus } from '../../compute/control/status.js';
import { DbError, fallBackTo, hasErrno, isDbError } from '../../base/errors.js';
import { gone } from '../../base/daemon/pid-file.js';
import { type KnownProcess } from '../../base/daemon/signals.js';
import { shortBytes } from '../../terminal/units.js';
import type { Operation } from '../operation/operation.js';
import { controlRequest } from './control-client.js';

const ASK_EVERY_MS = 2000;

/** Here `timeoutMs` is the longest wait without any progress. */
type StopPatience = Pick<Operation, 'timeoutMs' | 'progress'>;

/** As waitForStop(), for a daemon of this host. */
export function untilComputeGone(
  daemon: KnownProcess | number,
  socket: string,
  patience: StopPatience,
): Promise<boolean> {
  return waitForStop(
    (ms) => gone(daemon, ms),
    (ms) => controlRequest<ComputeStatus>(socket, 'GET', '/status', ms),
    patience,
  );
}

/** Whether a daemon is in a stop that stores unlogged relations. Such a stop may outlast the command that asked for it. */
export async function storesUnlogged(socket: string): Promise<boolean> {
  const status = await controlRequest<ComputeStatus>(socket, 'GET', '/status', ASK_EVERY_MS).catch(noAnswer);
  return status?.unlogged !== undefined;
}

/** Lets a start wait for such a stop. Throws CLUSTER_BUSY. */
export async function finishStop(pid: number, socket: string, patience: StopPatience): Promise<void> {
  patience.progress('waiting for the primary to finish its stop');
  const isGone = await untilComputeGone(pid, socket, patience).catch(fallBackTo(false, 'CLUSTER_TIMEOUT'));
  if (isGone) return;
  throw new DbError('CLUSTER_BUSY', 'the primary is still stopping', {
    hint: 'It stops when its sessions have ended and its unlogged tables are stored; see "aurora status". Then start it again.',
  });
}

/** The daemon is ending, or hangs. */
function noAnswer(err: unknown): null {
  if (!isDbError(err) && !hasErrno(err, 'ECONNRESET', 'EPIPE')) throw err;
  return null;
}

/**
 * Returns false if the time is over. Throws CLUSTER_TIMEOUT instead if unlogged relations are still to be stored, since
 * the usual advice would then lose their rows.
 */
export async function waitForStop(
  endsWithin: (ms: number) => Promise<boolean>,
  status: (ms: number) => Promise<ComputeStatus>,
  { timeoutMs, progress }: StopPatience,
): Promise<boolean> {
  let deadlineMs = performance.now() + timeoutMs;
  let [shown, storedBytes] = ['', 0];
  while (!(await endsWithin(Math.min(ASK_EVERY_MS, deadlineMs - performance.now())))) {
    const answer = await status(ASK_EVERY_MS).catch(noAnswer);
    const unlogged = answer?.unlogged;
    if (unlogged) {
      if (unlogged.storedBytes > storedBytes) deadlineMs = performance.now() + timeoutMs;
      ({ storedBytes } = unlogged);
      const line =
        unlogged.totalBytes === 0
          ? 'waiting for the last checkpoint, after which unlogged tables are stored'
          : `storing unlogged tables: ${shortBytes(storedBytes)} of ${shortBytes(unlogged.totalBytes)}`;
      if (line !== shown) progress((shown = line));
    }
    if (performance.now() < deadlineMs) continue;
    if (!unlogged) return endsWithin(0);
    throw new DbError(
      'CLUSTER_TIMEOUT',
      'server does not shut down: its unlogged tables are not stored yet',
      {
        hint: 'It continues when its sessions have ended and enough storage nodes accept WAL; see "aurora status". "-m immediate" stops it now, and empties those tables.',
      },
    );
  }
  return true;
}
