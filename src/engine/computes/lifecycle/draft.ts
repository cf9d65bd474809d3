/** A transition of the lifecycle while it is being built, and the moves that both roles share. */
import { type DbError, errorMessage, isDbError } from '../../../base/errors.js';
import { addCrash } from './crashes.js';
import type { Effect, Lifecycle, Observation, Outcome, Step } from './types.js';

/** A private copy of the state, which the handlers change, and the effects that they have asked for. */
export class Draft {
  readonly state: { -readonly [Field in keyof Lifecycle]: Lifecycle[Field] };
  readonly effects: Effect[] = [];

  constructor(before: Lifecycle) {
    this.state = { ...before };
  }

  get isStopping(): boolean {
    return this.state.stopMode !== null;
  }

  emit(...effects: Effect[]): void {
    this.effects.push(...effects);
  }

  /** No replica may take over from a primary that is stopped on purpose, unless its host is leaving. */
  resign(): void {
    const { isLeaving, asleepSince, switchesMain } = this.state;
    if (!isLeaving || asleepSince !== null || switchesMain) this.state.resigned = 'stopped';
  }

  log(level: 'info' | 'warn', fields: Record<string, string>, message: string): void {
    this.emit({ type: 'log', level, fields, message });
  }
}

/** The transition at the end of a step. Only such a transition chooses the next step. */
export class StepDraft extends Draft {
  constructor(
    before: Lifecycle,
    private readonly outcome: Outcome,
    readonly seen: Observation,
  ) {
    super(before);
  }

  /** Returns the outcome, which must be of the type that the step ends with. */
  result<Type extends Outcome['type']>(type: Type): Extract<Outcome, { type: Type }> {
    if (this.outcome.type !== type)
      throw new Error(`step ${this.state.step.kind} ended with "${this.outcome.type}"`);
    return this.outcome as Extract<Outcome, { type: Type }>;
  }

  goTo(step: Step): void {
    this.state.step = step;
  }

  /** PostgreSQL accepts connections. If a stop arrived too late to cancel the start, it takes effect now. */
  runStarted(): void {
    const { state } = this;
    const mode = state.stopMode;
    state.hasRun = state.hasServed = true;
    state.phase = mode === null ? 'running' : 'stopping';
    state.resigned = 'no';
    state.successor = '';
    state.problem = null;
    this.emit({ type: 'heartbeat' }, mode === null ? { type: 'admit-clients' } : { type: 'stop-run', mode });
  }

  forgetRun(): void {
    if (this.state.hasRun) this.emit({ type: 'forget-run' });
    this.state.hasRun = false;
  }

  /** Counts a crash. Returns false, and fails the daemon, if it was one too many. */
  survivesCrash(reason: DbError): boolean {
    const { crashes, loop } = addCrash(this.state.crashes, this.seen.nowMs, reason);
    this.state.crashes = crashes;
    if (loop) this.fail(loop);
    return loop === null;
  }

  /** This counts as no crash, because the compute can do nothing about it, and any later start may succeed. */
  pauseForDisk({ code, message }: DbError): void {
    const problem =
      code === 'COMPUTE_DISK' ? `${message}; it starts again when the disk can be written` : message;
    if (problem !== this.state.problem)
      this.log('warn', { code, err: message }, 'restarting from storage after a pause');
    this.state.problem = problem;
    if (this.isStopping) return this.finish();
    if (this.state.phase !== 'promoting') this.state.phase = 'starting';
    this.goTo({ kind: 'pause-for-disk' });
  }

  /** Ends the daemon without an error. A primary resigns first. */
  finish(): void {
    if (this.state.role === 'replica') {
      this.emit({ type: 'end-failover-watch' });
      return this.goTo({ kind: 'exit', failure: null });
    }
    this.resign();
    this.goTo({ kind: 'announce-stop' });
  }

  /** Ends the daemon because of an error that it cannot recover from. */
  fail(error: unknown): void {
    if (this.state.role === 'replica') this.emit({ type: 'end-failover-watch' });
    if (this.isStopping || isFence(error) || !this.seen.hasActivator) return this.exitAfter(error);
    // Gateways keep sending clients to a sleeping compute, and the activator tries again for each of them.
    this.state.phase = 'asleep';
    this.goTo({ kind: 'announce-failure', error });
  }

  /** A stop makes steps fail, so errors after it are expected. Being fenced is reported all the same. */
  exitAfter(error: unknown): void {
    if (!this.isStopping || (isFence(error) && !this.state.switchesMain))
      return this.goTo({ kind: 'exit', failure: { error } });
    this.log('info', { err: errorMessage(error) }, 'stopped while starting');
    this.finish();
  }
}

/** Whether the error says that another writer holds a newer epoch. */
export function isFence(error: unknown): error is DbError {
  return isDbError(error) && error.reaction === 'fence';
}

/** Whether the compute's own disk is full, cannot be written, or has lost files. */
export function isOfDisk(error: unknown): error is DbError & { code: 'COMPUTE_DISK' | 'COMPUTE_FILES_LOST' } {
  return isDbError(error) && (error.code === 'COMPUTE_DISK' || error.code === 'COMPUTE_FILES_LOST');
}

export function isRetryable(error: unknown): error is DbError {
  return isDbError(error) && error.reaction === 'retry';
}
