// The lifecycle of a compute under seeded orders and faults, and bugs that the simulation must be able to find.
import assert from 'node:assert/strict';
import { next } from '../../src/engine/computes/lifecycle/next.js';
import type { Effect, LifecycleEvent, Phase, Step } from '../../src/engine/computes/lifecycle/types.js';
import { runLifecycle, type Machine } from './lifecycle-run.js';

const SEEDS = 2000;

// These are records so that the compiler reports a step, phase, event or effect that is missing here.
const OUTCOMES: Record<Step['kind'], string[]> = {
  'find-main': ['done', 'failed'],
  'enter-role': ['done'],
  'find-primary': ['true', 'false', 'failed'],
  'start-primary': ['started', 'failed'],
  'check-overtaken': ['true', 'false'],
  'pause-primary': ['done', 'failed'],
  'pause-for-disk': ['done', 'failed'],
  'serve-primary': ['ended'],
  'change-mode': ['done', 'failed'],
  'save-prefetch-list': ['done'],
  'check-main': ['done'],
  'check-fencer': ['true', 'false'],
  reconnect: ['true', 'false', 'failed'],
  'announce-switchover': ['done'],
  'await-successor': ['true', 'false', 'failed'],
  'await-reports': ['done', 'failed'],
  'start-replica': ['started', 'failed'],
  'pause-replica': ['done', 'failed'],
  'serve-replica': ['ended'],
  'announce-failure': ['done'],
  'announce-stop': ['done'],
  exit: ['none', 'EPOCH_FENCED', 'COMPUTE_CRASH_LOOP', 'COMPUTE_PG_START', 'COMPUTE_DISK', 'QUORUM_LOST'],
};
const PHASES: Record<Phase, true> = {
  starting: true,
  running: true,
  stopping: true,
  fenced: true,
  promoting: true,
  'handing-over': true,
  asleep: true,
};
const EVENTS: Record<LifecycleEvent['type'], true> = {
  done: true,
  answered: true,
  started: true,
  ended: true,
  failed: true,
  stop: true,
  leave: true,
  sleep: true,
  'main-changed': true,
  promote: true,
  switchover: true,
  'successor-checked': true,
  'change-mode': true,
  'disk-full': true,
};
const EFFECTS: Record<Effect['type'], true> = {
  log: true,
  heartbeat: true,
  broadcast: true,
  'update-activator': true,
  'refuse-clients': true,
  'admit-clients': true,
  'record-primary': true,
  'start-failover-watch': true,
  'end-failover-watch': true,
  'cancel-steps': true,
  'cancel-replica-start': true,
  'stop-run': true,
  'forget-run': true,
  'request-switchover': true,
};

/** A machine that overlooks an earlier stop at the end of one kind of step. */
function overlooksStop(kind: Step['kind']): Machine {
  return (state, event) => {
    if (state.step.kind !== kind || !('seen' in event) || event.type === 'failed') return next(state, event);
    const transition = next({ ...state, stopMode: null }, event);
    return { ...transition, state: { ...transition.state, stopMode: state.stopMode } };
  };
}

describe('the lifecycle of a compute, simulated', function () {
  this.timeout(120_000);

  it(`keeps its invariants over ${SEEDS} seeds, which reach every step, phase, event and effect`, () => {
    const reached = runLifecycle(1, SEEDS);
    const expected = [
      ...Object.entries(OUTCOMES).flatMap(([step, outcomes]) => outcomes.map((one) => `${step} ${one}`)),
      ...Object.keys(OUTCOMES).map((step) => `step ${step}`),
      ...Object.keys(PHASES).map((phase) => `phase ${phase}`),
      ...Object.keys(EVENTS).map((event) => `event ${event}`),
      ...Object.keys(EFFECTS).map((effect) => `effect ${effect}`),
      ...['USAGE_ROLE', 'USAGE_SUCCESSOR', 'COMPUTE_NOT_READY'].map((code) => `refusal ${code}`),
      'wake',
      'new main',
    ];
    assert.deepEqual(
      expected.filter((name) => !reached.has(name)),
      [],
    );
  });

  it('finds a planted bug: a stop is lost when it arrives just as the start succeeds', () => {
    assert.throws(() => runLifecycle(1, SEEDS, overlooksStop('start-primary')), /clients are admitted only/);
  });

  it('finds a planted bug: a replica is promoted although it was told to stop', () => {
    assert.throws(() => runLifecycle(1, SEEDS, overlooksStop('serve-replica')), /no promotion after a stop/);
  });

  it('finds a planted bug: the primary of a host that leaves forbids a failover', () => {
    const forgetful: Machine = (state, event) =>
      event.type === 'leave' ? { state, effects: [], refusal: null } : next(state, event);
    assert.throws(() => runLifecycle(1, SEEDS, forgetful), /may take over from a host that leaves/);
  });

  it('finds a planted bug: a replica that has served gives up on a full disk', () => {
    const forgetful: Machine = (state, event) =>
      next('seen' in event ? { ...state, hasServed: false } : state, event);
    assert.throws(() => runLifecycle(1, SEEDS, forgetful), /waits for its disk/);
  });

  it('finds a planted bug: the primary starts again without waiting for its successor', () => {
    const impatient: Machine = (state, event) =>
      state.step.kind === 'announce-switchover' && 'seen' in event
        ? next({ ...state, step: { kind: 'pause-primary' } }, event)
        : next(state, event);
    assert.throws(() => runLifecycle(1, SEEDS, impatient), /does not compete with its successor/);
  });
});
