/** The lifecycle of a primary: starting, restarting after a crash, being fenced, and handing over. */
import { DbError, errorMessage } from '../../../base/errors.js';
import { isFence, isOfDisk, isRetryable, type StepDraft } from './draft.js';

/** Begins the next run, unless the daemon is stopping or another compute turns out to be the primary. */
export function beginPrimary(draft: StepDraft): void {
  const { phase, isFirst } = draft.state;
  if (draft.isStopping) return draft.finish();
  draft.goTo(phase === 'promoting' ? { kind: 'start-primary' } : { kind: 'find-primary', isFirst });
}

export function becomeReplica(draft: StepDraft): void {
  draft.state.isFirst = false;
  draft.goTo({ kind: 'enter-role', role: 'replica' });
}

export function startPrimary(draft: StepDraft): void {
  draft.state.phase = 'starting';
  draft.goTo({ kind: 'start-primary' });
}

export function primaryStarted(draft: StepDraft, epoch: number): void {
  const { state } = draft;
  state.isFirst = false;
  state.lastEpoch = state.claimedAbove = epoch;
  draft.emit({ type: 'record-primary', epoch });
  draft.runStarted();
  draft.goTo({ kind: 'serve-primary' });
}

function isStorageError({ code }: DbError): boolean {
  return /^(QUORUM|NODE)_/.test(code);
}

/**
 * A start is retried for as long as only storage is missing, because clients are waiting for it. Other
 * transient errors are retried only if PostgreSQL has run before.
 */
export function primaryStartFailed(draft: StepDraft, error: unknown): void {
  const { isFirst, claimedAbove } = draft.state;
  if (isOfDisk(error) && !isFirst && !draft.isStopping) return diskRefusedStart(draft, error);
  if (isRetryable(error) && (!isFirst || isStorageError(error)))
    return draft.goTo({ kind: 'check-overtaken', epoch: claimedAbove, error });
  // Another compute may have been promoted at the same time, and won.
  if (isFence(error)) return draft.goTo({ kind: 'check-fencer', error });
  draft.fail(error);
}

/** While this compute waits for its disk, its heartbeats would keep every replica from taking over. */
function diskRefusedStart(draft: StepDraft, error: DbError): void {
  const { state, seen } = draft;
  draft.emit({ type: 'refuse-clients', message: error.message });
  if (seen.successor === null) return draft.pauseForDisk(error);
  // It has no epoch yet that it could hand over.
  if (state.phase === 'promoting') return draft.fail(error);
  draft.log('warn', { successor: seen.successor, err: error.message }, 'handing over to a replica');
  state.problem = error.message;
  state.successor = seen.successor;
  state.resigned = 'handover';
  state.phase = 'handing-over';
  draft.goTo({ kind: 'announce-switchover' });
}

/** Retrying would take the volume away from the compute that came first. */
export function overtakenWhileStarting(draft: StepDraft, cause: DbError): void {
  const error = new DbError('EPOCH_FENCED', 'another compute is the primary', { cause });
  draft.goTo({ kind: 'check-fencer', error });
}

/** A PostgreSQL that does not start counts as a crash; missing storage does not. */
export function retryPrimary(draft: StepDraft, error: DbError): void {
  const { code, message } = error;
  draft.state.problem = message;
  draft.emit({ type: 'refuse-clients', message });
  if (!isStorageError(error) && code !== 'INGEST_STOPPED' && !draft.survivesCrash(error)) return;
  draft.log('warn', { code, err: message }, 'the primary did not start; trying again');
  draft.goTo({ kind: 'pause-primary' });
}

/** `reason` is null after an orderly shutdown: a stop, sleep, or the first half of a switchover or a change of mode. */
export function primaryEnded(draft: StepDraft, reason: DbError | null): void {
  const { state } = draft;
  const { nextMode } = state;
  state.nextMode = null;
  draft.forgetRun();
  if (reason === null) {
    if (nextMode !== null && !draft.isStopping)
      return draft.goTo({ kind: 'change-mode', to: nextMode, epoch: state.lastEpoch });
    if (state.successor === '' || draft.isStopping) return draft.finish();
    state.resigned = 'handover';
    return draft.goTo({ kind: 'announce-switchover' });
  }
  state.successor = '';
  if (isOfDisk(reason)) return draft.pauseForDisk(reason);
  state.problem = reason.message;
  if (reason.reaction === 'fence') {
    state.phase = 'fenced';
    // A restore fences a primary that it could not reach.
    return draft.goTo({ kind: 'check-main', error: reason });
  }
  draft.log('warn', { code: reason.code, err: reason.message }, 'the primary ended; restarting from storage');
  if (reason.code === 'QUORUM_ALONE') {
    state.phase = 'starting';
    draft.goTo({ kind: 'reconnect', epoch: state.lastEpoch });
  } else if (draft.survivesCrash(reason)) beginPrimary(draft);
}

/** The change may have taken effect all the same. The next start runs in whichever mode it finds. */
export function modeChangeFailed(draft: StepDraft, error: unknown): void {
  draft.log('warn', { err: errorMessage(error) }, 'could not change the mode of the volume');
  beginPrimary(draft);
}

/** The successor did not take over, so this compute becomes the primary again. */
export function switchoverFailed(draft: StepDraft): void {
  draft.state.resigned = 'no';
  draft.state.successor = '';
  beginPrimary(draft);
}
