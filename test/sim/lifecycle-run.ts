/**
 * One seeded history of a compute: the lifecycle machine in a model of the daemon. The model ends every step in
 * any way that the real operation can, sends orders between any two events, and keeps its own record of
 * PostgreSQL and of the watches, against which the invariants are checked. After sleep, a failure behind an
 * activator or a change of main, the next daemon starts.
 */
import assert from 'node:assert/strict';
import { ALONE } from '../../src/compute/failover/isolation.js';
import { initialLifecycle, next } from '../../src/engine/computes/lifecycle/next.js';
import type {
  Effect,
  Lifecycle,
  LifecycleEvent,
  Order,
  Outcome,
  ShutdownMode,
  Step,
} from '../../src/engine/computes/lifecycle/types.js';
import type { ComputeRole } from '../../src/engine/computes/types.js';
import { DbError, isDbError } from '../../src/base/errors.js';
import { World } from './world.js';

export type Machine = typeof next;

const DAEMONS_MAX = 4;
/** A daemon that is still running after this many events is told to stop. */
const EVENTS_MAX = 150;
/** The longest way from a stop to the exit is much shorter. */
const STEPS_AFTER_STOP_MAX = 12;
const MODES: readonly ShutdownMode[] = ['smart', 'fast', 'immediate'];

const STOPPED = new DbError('COMPUTE_STOPPED', 'stopped', { reaction: 'usage' });
const FENCED = new DbError('EPOCH_FENCED', 'fenced');
const CRASH = new DbError('COMPUTE_PG_CRASH', 'crashed', { reaction: 'retry' });
const ISOLATED = new DbError(ALONE, 'isolated');
const TOO_OLD = new DbError('REPLICA_TOO_OLD', 'too far behind', { reaction: 'retry' });
const NO_QUORUM = new DbError('QUORUM_LOST', 'no quorum');
const NO_START = new DbError('COMPUTE_PG_START', 'did not start', { reaction: 'retry' });
const NO_SPACE = new DbError('COMPUTE_DISK', 'no space', { reaction: 'usage' });
const LOST_FILES = new DbError('COMPUTE_FILES_LOST', 'files are missing', { reaction: 'retry' });
const START_ERRORS = [NO_QUORUM, NO_QUORUM, NO_QUORUM, NO_START, NO_START, NO_START, NO_SPACE];

/** The PostgreSQL that the daemon holds. */
interface Run {
  readonly role: ComputeRole;
  stopMode: ShutdownMode | null;
  hasEnded: boolean;
}

class DaemonModel {
  state: Lifecycle;
  private run: Run | null = null;
  private isCancelled = false;
  private isReplicaStartCancelled = false;
  /** Whether the current step was cancelled before it began, so that it cannot succeed. */
  private beganCancelled = false;
  private watchesPrimary = false;
  private isTakingClients = false;
  /** The successors that are being checked. */
  private readonly switchovers: string[] = [];
  /** The order that ends this daemon: the last stop, or else the first sleep or change of main. */
  private ending: 'stop' | 'sleep' | 'main-changed' | null = null;
  /** Its host was leaving before it was told to end, and it has not been told to sleep or to follow main. */
  private hasLeftFirst = false;
  /** The primary was shut down with pg_ctl, which is as deliberate as an order to stop. */
  private wasShutDown = false;
  private stepsAfterStop = 0;
  private isPromotionDue = false;
  private isPromoted = false;
  private hasServed = false;
  /** A successor was told to take over, and has not been found to have failed. */
  private hasHandedOver = false;
  private readonly orderRate: number;
  private readonly faultRate: number;

  constructor(
    private readonly sim: LifecycleSim,
    role: ComputeRole,
  ) {
    this.state = initialLifecycle({ name: 'c', role, electTimeoutMs: sim.world.pick([5000, 30_000]) });
    this.orderRate = sim.world.pick([0.05, 0.2, 0.5]);
    this.faultRate = sim.world.pick([0.1, 0.3, 0.6]);
  }

  runToExit(): void {
    const { world } = this.sim;
    for (let events = 0; this.state.step.kind !== 'exit'; events++) {
      if (events === EVENTS_MAX) this.order({ type: 'stop', mode: 'fast' });
      else if (world.chance(this.state.hasRun ? 0.6 : this.orderRate)) this.order(this.someOrder());
      else this.endStep(this.state.step);
    }
    this.checkExit(this.state.step.failure);
    // The control socket is still open while the daemon closes its connections.
    if (world.chance(0.1)) this.order({ type: 'stop', mode: 'fast' });
    while (this.switchovers.length > 0) this.order(this.successorChecked());
    assert.equal(
      this.state.switchesMain,
      this.ending === 'main-changed',
      'a stop overrides a change of main',
    );
  }

  private someOrder(): Order {
    const { world } = this.sim;
    if (this.switchovers.length > 0 && world.chance(0.6)) return this.successorChecked();
    // As in Sleeper, which checks this in the same tick as it gives the order.
    if (this.isTakingClients && this.state.phase === 'running' && world.chance(0.06)) {
      this.sim.hasActivator = true;
      return { type: 'sleep', at: new Date(world.now).toISOString() };
    }
    if (world.chance(this.isCancelled ? 0.4 : 0.06)) return { type: 'stop', mode: world.pick(MODES) };
    if (world.chance(this.state.phase === 'fenced' ? 0.5 : 0.03))
      return { type: 'main-changed', volumeId: 'v' };
    const order = world.pick<Order>([
      { type: 'promote', why: 'the primary is gone', isSwitchover: Math.floor(world.now) % 2 === 1 },
      { type: 'switchover' },
      { type: 'change-mode', to: world.pick(['primary', 'following'] as const) },
      { type: 'disk-full', successor: world.pick(['r', null]) },
    ]);
    const isIdle = order.type === 'disk-full' && order.successor === null;
    return isIdle && Math.floor(world.now) % 2 === 1 ? { type: 'leave' } : order;
  }

  private successorChecked(): Order {
    const successor = this.switchovers.shift()!;
    return { type: 'successor-checked', successor, isRunning: this.sim.world.chance(0.8) };
  }

  private order(order: Order): void {
    const before = this.state;
    if (order.type === 'leave' && !this.ending && !this.wasShutDown) this.hasLeftFirst = true;
    if (order.type === 'sleep' || order.type === 'main-changed') this.hasLeftFirst = false;
    if (order.type === 'stop') this.ending = 'stop';
    else if (order.type === 'sleep' || order.type === 'main-changed') this.ending ??= order.type;
    const refusal = this.dispatch(order);
    assert.equal(this.state.step, before.step, 'an order leaves the step alone');
    if (refusal) {
      this.sim.reached.add(`refusal ${refusal.code}`);
      assert.ok(
        ['promote', 'switchover', 'successor-checked', 'change-mode'].includes(order.type),
        'may not be refused',
      );
      assert.deepEqual(this.state, before, 'a refused order changes nothing');
    } else if (order.type === 'switchover') this.switchovers.push('r');
    else if (order.type === 'promote') this.isPromotionDue ||= this.watchesPrimary;
    else if (order.type === 'successor-checked')
      assert.ok(this.run?.role === 'primary' && this.run.stopMode, 'a switchover stops the primary');
    else if (order.type === 'change-mode')
      assert.ok(this.run?.role === 'primary' && this.run.stopMode, 'a change of mode stops the writer');
    else if (order.type === 'stop' && this.run)
      assert.ok(MODES.indexOf(this.run.stopMode!) >= MODES.indexOf(order.mode), 'a stop reaches PostgreSQL');
  }

  private endStep(step: Exclude<Step, { kind: 'exit' }>): void {
    const { world } = this.sim;
    world.now += world.pick([1, 100, 1000, 8000]);
    if (this.ending) assert.ok(++this.stepsAfterStop <= STEPS_AFTER_STOP_MAX, 'a stop ends the daemon');
    const outcome = this.outcomeOf(step);
    this.sim.reached.add(`${step.kind} ${outcome.type === 'answered' ? outcome.yes : outcome.type}`);
    if (step.kind === 'await-successor' && outcome.type === 'answered') this.hasHandedOver = outcome.yes;
    const { epoch: newestEpoch, hasActivator } = this.sim;
    const successor = world.pick(['r', null]);
    const seen = { nowMs: world.now, newestEpoch, awaitsPrimary: world.chance(0.2), hasActivator, successor };
    const before = this.state;
    this.dispatch({ ...outcome, seen });
    const error =
      outcome.type === 'failed' ? outcome.error : outcome.type === 'ended' ? outcome.reason : null;
    if (error === NO_SPACE || error === LOST_FILES) this.checkAfterDisk(before, successor);
    this.hasServed ||= outcome.type === 'started';
    this.beginStep(this.state.step);
  }

  private checkAfterDisk(before: Lifecycle, successor: string | null): void {
    const { step, crashes, problem } = this.state;
    assert.deepEqual(crashes, before.crashes, 'trouble with the disk is no crash');
    if (!this.hasServed || this.ending || this.isPromotionDue) return;
    if (before.step.kind === 'start-primary' && successor !== null)
      return assert.notEqual(
        step.kind,
        'pause-for-disk',
        'a primary that cannot start makes way for a replica',
      );
    assert.equal(step.kind, 'pause-for-disk', 'a compute that has served waits for its disk');
    assert.ok(problem, 'the status says why it waits');
  }

  private outcomeOf(step: Exclude<Step, { kind: 'exit' }>): Outcome {
    const { world } = this.sim;
    const cancelled: Outcome = { type: 'failed', error: STOPPED };
    // A wait whose answer is already there may succeed in spite of a stop.
    const isInterrupted = this.isCancelled && world.chance(0.5);
    switch (step.kind) {
      case 'find-main':
      case 'await-reports':
        return isInterrupted ? cancelled : { type: 'done' };
      case 'pause-primary':
      case 'pause-replica':
      case 'pause-for-disk':
        return this.beganCancelled || isInterrupted ? cancelled : { type: 'done' };
      case 'find-primary':
      case 'reconnect':
        return isInterrupted ? cancelled : { type: 'answered', yes: world.chance(0.25) };
      case 'await-successor':
        return isInterrupted ? cancelled : { type: 'answered', yes: world.chance(0.7) };
      case 'change-mode':
        return isInterrupted || world.chance(this.faultRate) ? cancelled : { type: 'done' };
      case 'check-overtaken':
        return { type: 'answered', yes: world.chance(0.15) };
      case 'check-fencer':
        return { type: 'answered', yes: world.chance(0.7) };
      case 'start-primary':
        return this.start('primary', isInterrupted);
      case 'start-replica':
        return this.start('replica', isInterrupted || (this.isReplicaStartCancelled && world.chance(0.5)));
      case 'serve-primary':
        return this.endRun([CRASH, CRASH, CRASH, CRASH, FENCED, ISOLATED, LOST_FILES, NO_SPACE]);
      case 'serve-replica':
        return this.endRun([CRASH, CRASH, TOO_OLD, LOST_FILES, NO_SPACE]);
      case 'announce-switchover':
        this.hasHandedOver = true;
        return { type: 'done' };
      default:
        return { type: 'done' };
    }
  }

  private start(role: ComputeRole, isInterrupted: boolean): Outcome {
    const { world } = this.sim;
    if (world.chance(this.faultRate))
      return {
        type: 'failed',
        error: role === 'primary' && world.chance(0.1) ? FENCED : world.pick(START_ERRORS),
      };
    if (this.beganCancelled || isInterrupted) return { type: 'failed', error: STOPPED };
    this.run = { role, stopMode: null, hasEnded: false };
    return { type: 'started', epoch: role === 'primary' ? ++this.sim.epoch : 0 };
  }

  /** A run may fail while it is stopping, and PostgreSQL may be shut down behind the daemon's back. */
  private endRun(faults: readonly DbError[]): Outcome {
    const { world } = this.sim;
    const run = this.run!;
    run.hasEnded = true;
    this.isTakingClients = false;
    const isClean = world.chance(run.stopMode ? 0.85 : 0.03);
    this.wasShutDown = isClean && !run.stopMode && run.role === 'primary';
    return { type: 'ended', reason: isClean ? null : world.pick(faults) };
  }

  private beginStep(step: Step): void {
    const { kind } = step;
    this.beganCancelled = this.isCancelled || (kind === 'start-replica' && this.isReplicaStartCancelled);
    if (kind === 'start-primary' || kind === 'start-replica') {
      assert.equal(this.run, null, 'at most one PostgreSQL runs');
      assert.equal(kind, `start-${this.state.role}`, 'PostgreSQL starts in the role that is reported');
      assert.ok(!this.ending || this.beganCancelled, 'nothing starts after a stop');
    }
    if (kind === 'start-primary') {
      assert.ok(!this.hasHandedOver, 'a primary that has handed over does not compete with its successor');
      assert.ok(!this.watchesPrimary, 'a primary has no failover watch');
    }
    if (kind === 'start-replica') assert.ok(this.watchesPrimary, 'a replica has a failover watch');
    if (kind === 'change-mode') assert.ok(!this.run && !this.ending, 'the mode changes between two runs');
    if (kind === 'find-primary') assert.ok(!this.isPromoted, 'a promoted replica does not yield');
    if (kind === 'announce-switchover')
      assert.equal(this.run, null, 'the successor waits for the last commit');
    this.isPromoted = kind === 'enter-role' && step.role === 'primary' && this.state.role === 'replica';
    if (this.isPromoted) {
      assert.ok(!this.ending, 'no promotion after a stop');
      assert.ok(this.isPromotionDue, 'no promotion without an order');
      this.isPromotionDue = this.hasHandedOver = false;
    }
  }

  private dispatch(event: LifecycleEvent): DbError | null {
    const { reached, trace, machine } = this.sim;
    trace.push(`${this.state.step.kind}: ${event.type}`);
    const { state, effects, refusal } = machine(Object.freeze(this.state), event);
    this.state = state;
    for (const effect of effects) {
      reached.add(`effect ${effect.type}`);
      this.carryOut(effect);
    }
    reached.add(`event ${event.type}`).add(`phase ${state.phase}`).add(`step ${state.step.kind}`);
    const { run } = this;
    assert.equal(state.hasRun, run !== null, 'the machine knows whether there is a run');
    if (this.ending)
      assert.ok(this.isCancelled && (!run || run.stopMode), 'a stop ends what the daemon waits for');
    if (this.isPromotionDue && run && !run.hasEnded)
      assert.equal(run.stopMode, 'immediate', 'a promotion ends the standby');
    return refusal;
  }

  private carryOut(effect: Effect): void {
    switch (effect.type) {
      case 'cancel-steps':
        this.isCancelled = true;
        return;
      case 'cancel-replica-start':
        this.isReplicaStartCancelled = true;
        return;
      case 'start-failover-watch':
        assert.ok(!this.watchesPrimary, 'there is one failover watch');
        this.watchesPrimary = true;
        this.isReplicaStartCancelled = false;
        return;
      case 'end-failover-watch':
        this.watchesPrimary = false;
        return;
      case 'admit-clients':
        assert.ok(this.run && !this.ending, 'clients are admitted only to a PostgreSQL that stays');
        this.isTakingClients = true;
        return;
      case 'record-primary':
        return assert.equal(effect.epoch, this.sim.epoch);
      case 'stop-run':
        assert.ok(this.run, 'there is a run to stop');
        if (MODES.indexOf(effect.mode) > MODES.indexOf(this.run.stopMode!)) this.run.stopMode = effect.mode;
        if (effect.withinMs !== undefined) this.run.stopMode = 'immediate'; // if it has not ended by then
        this.isTakingClients = false;
        return;
      case 'forget-run':
        assert.ok(this.run?.hasEnded, 'a run is dropped only after its end');
        this.run = null;
        return;
      case 'request-switchover':
        if (!this.dispatch({ type: 'switchover' })) this.switchovers.push(effect.successor);
        return;
      default:
    }
  }

  private checkExit(failure: { error: unknown } | null): void {
    const { role, resigned, phase } = this.state;
    assert.equal(this.run, null, 'no PostgreSQL outlives the daemon');
    assert.ok(!this.watchesPrimary, 'no watch outlives the daemon');
    assert.ok(!this.isPromotionDue || this.ending, 'a promotion is not lost');
    const code = failure && isDbError(failure.error) ? failure.error.code : 'none';
    this.sim.reached.add(`exit ${code}`);
    if (this.hasLeftFirst)
      assert.notEqual(resigned, 'stopped', 'a replica may take over from a host that leaves');
    if (!failure)
      return assert.ok(
        role === 'replica' || resigned === 'stopped' || this.state.isLeaving,
        'a primary resigns at a stop',
      );
    assert.ok(!this.ending || code === 'EPOCH_FENCED', 'only fencing makes a stop fail');
    if (code === 'EPOCH_FENCED')
      assert.ok(this.ending || phase !== 'asleep', 'a fenced compute does not sleep');
    else assert.notEqual(resigned, 'stopped', 'a replica may take over from a primary that failed');
  }
}

class LifecycleSim {
  readonly world: World;
  readonly trace: string[] = [];
  epoch = 0;
  hasActivator = false;

  constructor(
    seed: number,
    readonly machine: Machine,
    readonly reached: Set<string>,
  ) {
    this.world = new World(seed, { dropRate: 0, duplicateRate: 0, delayMin: 0, delayTail: 0 });
  }

  run(): void {
    let role = this.world.pick<ComputeRole>(['primary', 'replica']);
    for (let daemons = 0; daemons < DAEMONS_MAX; daemons++) {
      const daemon = new DaemonModel(this, role);
      daemon.runToExit();
      const { switchesMain, phase } = daemon.state;
      if (!switchesMain && phase !== 'asleep') return;
      this.reached.add(switchesMain ? 'new main' : 'wake');
      role = daemon.state.role;
    }
  }
}

/**
 * Runs seeds first, first + 1, ..., and returns the names of all that was reached. Throws at the first seed
 * that breaks an invariant, with its last events.
 */
export function runLifecycle(first: number, count: number, machine: Machine = next): Set<string> {
  const reached = new Set<string>();
  for (let seed = first; seed < first + count; seed++) {
    const sim = new LifecycleSim(seed, machine, reached);
    try {
      sim.run();
    } catch (cause) {
      throw new Error(
        `lifecycle seed ${seed} failed: ${(cause as Error).message}\n${sim.trace.slice(-12).join('\n')}\nreplay with: npm run sim -- --seed ${seed}`,
        { cause },
      );
    }
  }
  return reached;
}
