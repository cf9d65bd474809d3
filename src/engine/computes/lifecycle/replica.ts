/** The lifecycle of a replica: starting, restarting from a newer checkpoint, and promotion. */
import type { DbError } from '../../../base/errors.js';
import { isOfDisk, isRetryable, type Draft, type StepDraft } from './draft.js';

/** The longest that a switchover waits for the standby's shutdown. */
export const SWITCHOVER_STOP_MS = 2000;

export function enterReplicaRole(draft: StepDraft): void {
  draft.state.promotion = null;
  resetDeadline(draft);
  draft.emit({ type: 'start-failover-watch' });
  if (draft.state.isFirst) draft.goTo({ kind: 'await-reports' });
  else beginReplica(draft);
}

/** Begins the next run, unless the daemon is stopping. */
export function beginReplica(draft: StepDraft): void {
  if (draft.isStopping) return draft.finish();
  draft.state.phase = 'starting';
  draft.goTo({ kind: 'start-replica' });
}

export function replicaStarted(draft: StepDraft): void {
  draft.runStarted();
  if (draft.state.promotion !== null) endStandby(draft);
  draft.goTo({ kind: 'serve-replica' });
}

/**
 * A promotion ends the standby at once, with its sessions. Nothing is lost: they only read, and storage has
 * everything that the standby has replayed. In a switchover it may first write its buffers, so that the new
 * primary can adopt its cache.
 */
export function endStandby(draft: Draft, isSwitchover = false): void {
  draft.state.phase = 'promoting';
  draft.emit(
    { type: 'heartbeat' },
    isSwitchover
      ? { type: 'stop-run', mode: 'fast', withinMs: SWITCHOVER_STOP_MS }
      : { type: 'stop-run', mode: 'immediate' },
  );
}

export function replicaStartFailed(draft: StepDraft, error: unknown): void {
  const { state, seen } = draft;
  if (state.promotion !== null && !draft.isStopping) return becomePrimary(draft, state.promotion);
  // Hosts start in any order, so the timeout runs only while there is a primary.
  if (seen.awaitsPrimary) resetDeadline(draft);
  const isAwaited = state.isFirst && !state.hasServed;
  if (isOfDisk(error) && !isAwaited) return draft.pauseForDisk(error);
  if (!isRetryable(error) || (isAwaited && seen.nowMs > state.startDeadlineMs)) return draft.fail(error);
  draft.goTo({ kind: 'pause-replica', error });
}

/** The run has ended, or did not start. `reason` is null after an orderly shutdown. */
export function replicaEnded(draft: StepDraft, reason: DbError | null): void {
  const { state } = draft;
  draft.forgetRun();
  if (state.promotion !== null && !draft.isStopping) return becomePrimary(draft, state.promotion);
  if (reason === null) return draft.finish();
  if (isOfDisk(reason)) return draft.pauseForDisk(reason);
  if (reason.code.startsWith('COMPUTE_PG_') && !draft.survivesCrash(reason)) return;
  state.problem = reason.message;
  draft.log('warn', { code: reason.code, err: reason.message }, 'the replica ended; restarting from storage');
  beginReplica(draft);
}

/** A promotion may have been ordered during the pause. */
export function resumeReplica(draft: StepDraft): void {
  const { promotion } = draft.state;
  if (promotion !== null && !draft.isStopping) becomePrimary(draft, promotion);
  else beginReplica(draft);
}

function becomePrimary(draft: StepDraft, why: string): void {
  const { state } = draft;
  draft.log('warn', { why }, 'promoted');
  state.phase = 'promoting';
  state.claimedAbove = draft.seen.newestEpoch;
  state.isFirst = false;
  draft.emit({ type: 'heartbeat' }, { type: 'end-failover-watch' });
  draft.goTo({ kind: 'enter-role', role: 'primary' });
}

function resetDeadline({ state, seen }: StepDraft): void {
  state.startDeadlineMs = seen.nowMs + state.settings.electTimeoutMs;
}
