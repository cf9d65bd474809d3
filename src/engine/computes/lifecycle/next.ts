/**
 * The lifecycle of a compute as a pure state machine: `next(state, event)` returns the new state and the
 * effects to carry out. It makes every decision about when PostgreSQL runs and in which role. The daemon
 * (compute/daemon.ts) does the I/O, and test/sim/lifecycle-run.ts drives the same machine from a seed.
 *
 * A compute is a sequence of runs of PostgreSQL, each on a new data directory made from storage. At any time
 * the daemon waits for exactly one operation, the state's `step`: a start, the end of a run, a question to
 * the storage nodes. There are two kinds of event:
 *
 * - An outcome says how the step ended. Only an outcome chooses the next step, so runs cannot overlap.
 * - An order (stop, sleep, promote, ...) may arrive at any time. It is recorded in the state, and its effects
 *   hurry the step along, by cancelling a start or by stopping PostgreSQL.
 *
 * The usual paths, with orders in capitals:
 *
 *   start       find-main > enter-role > find-primary > start-primary > serve-primary
 *   crash       serve-primary > find-primary > start-primary
 *   disk        serve-primary > pause-for-disk > find-primary > start-primary
 *   failover    serve-replica > PROMOTE > enter-role > start-primary
 *   fenced      serve-primary > check-main > check-fencer > enter-role > start-replica
 *   switchover  serve-primary > SWITCHOVER > announce-switchover > await-successor > enter-role
 *   new mode    serve-primary > CHANGE-MODE > change-mode > find-primary > start-primary
 *   stop        serve-primary > STOP > announce-stop > exit
 *   sleep       serve-primary > SLEEP > save-prefetch-list > announce-stop > exit
 *
 * A full disk leads to a switchover if a replica can take over. Sleep and a change of main both end the machine:
 * waking up, or serving the new volume, is the start of a new one in the role that the old one had last.
 */
import { Draft, StepDraft } from './draft.js';
import { obey, refusalOf } from './orders.js';
import {
  becomeReplica,
  beginPrimary,
  modeChangeFailed,
  overtakenWhileStarting,
  primaryEnded,
  primaryStarted,
  primaryStartFailed,
  retryPrimary,
  startPrimary,
  switchoverFailed,
} from './primary.js';
import {
  beginReplica,
  enterReplicaRole,
  replicaEnded,
  replicaStarted,
  replicaStartFailed,
  resumeReplica,
} from './replica.js';
import type { Lifecycle, LifecycleEvent, LifecycleSettings, Transition } from './types.js';

export function initialLifecycle(settings: LifecycleSettings): Lifecycle {
  return {
    settings,
    step: { kind: 'find-main' },
    role: settings.role,
    phase: 'starting',
    hasRun: false,
    isFirst: true,
    hasServed: false,
    problem: null,
    stopMode: null,
    asleepSince: null,
    isLeaving: false,
    switchesMain: false,
    lastEpoch: 0,
    claimedAbove: 0,
    resigned: 'no',
    successor: '',
    nextMode: null,
    promotion: null,
    startDeadlineMs: 0,
    crashes: [],
  };
}

/** Does not modify `state`. Throws for an outcome that the current step cannot have. */
export function next(state: Lifecycle, event: LifecycleEvent): Transition {
  if ('seen' in event) {
    const draft = new StepDraft(state, event, event.seen);
    if (event.type === 'failed') stepFailed(draft, event.error);
    else stepEnded(draft);
    return { state: draft.state, effects: draft.effects, refusal: null };
  }
  const refusal = refusalOf(state, event);
  if (refusal) return { state, effects: [], refusal };
  const draft = new Draft(state);
  obey(draft, event);
  return { state: draft.state, effects: draft.effects, refusal: null };
}

function stepEnded(draft: StepDraft): void {
  const { state } = draft;
  const { step } = state;
  const yes = (): boolean => draft.result('answered').yes;
  switch (step.kind) {
    case 'find-main':
      return draft.goTo({ kind: 'enter-role', role: state.role });
    case 'enter-role':
      if (state.role !== step.role) draft.log('info', { role: step.role }, 'changing role');
      state.role = step.role;
      state.problem = null;
      draft.emit({ type: 'update-activator' });
      return step.role === 'primary' ? beginPrimary(draft) : enterReplicaRole(draft);

    case 'find-primary':
      return yes() ? becomeReplica(draft) : startPrimary(draft);
    case 'start-primary':
      return primaryStarted(draft, draft.result('started').epoch);
    case 'check-overtaken':
      return yes() ? overtakenWhileStarting(draft, step.error) : retryPrimary(draft, step.error);
    case 'pause-primary':
      return draft.goTo({ kind: 'start-primary' });
    case 'pause-for-disk':
      return state.role === 'primary' ? beginPrimary(draft) : resumeReplica(draft);
    case 'serve-primary': {
      const { reason } = draft.result('ended');
      if (state.asleepSince === null) return primaryEnded(draft, reason);
      return draft.goTo({ kind: 'save-prefetch-list', reason });
    }
    case 'save-prefetch-list':
      return primaryEnded(draft, step.reason);
    case 'change-mode':
      return beginPrimary(draft);
    case 'check-main':
      return state.switchesMain ? draft.finish() : draft.goTo({ kind: 'check-fencer', error: step.error });
    case 'check-fencer':
      return yes() ? becomeReplica(draft) : draft.fail(step.error);
    case 'reconnect':
      return yes() ? becomeReplica(draft) : beginPrimary(draft);
    case 'announce-switchover':
      return draft.goTo({ kind: 'await-successor', successor: state.successor, epoch: state.lastEpoch });
    case 'await-successor':
      return yes() ? becomeReplica(draft) : switchoverFailed(draft);

    case 'await-reports':
      return beginReplica(draft);
    case 'start-replica':
      return replicaStarted(draft);
    case 'pause-replica':
      return replicaEnded(draft, step.error);
    case 'serve-replica':
      return replicaEnded(draft, draft.result('ended').reason);

    case 'announce-failure':
      return draft.exitAfter(step.error);
    case 'announce-stop':
      return draft.goTo({ kind: 'exit', failure: null });
    case 'exit':
      throw new Error('a step ended after the exit');
  }
}

function stepFailed(draft: StepDraft, error: unknown): void {
  switch (draft.state.step.kind) {
    case 'start-primary':
      return primaryStartFailed(draft, error);
    case 'change-mode':
      return modeChangeFailed(draft, error);
    case 'start-replica':
      return replicaStartFailed(draft, error);
    case 'announce-failure':
    case 'announce-stop':
    case 'exit':
      return draft.goTo({ kind: 'exit', failure: { error } });
    default:
      return draft.fail(error);
  }
}
