/** The time limit, cancellation and progress lines of a command that changes members. */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../base/errors.js';
import { Interrupt } from '../operation/interrupt.js';
import { operationOf, type Operation, type OperationRequest } from '../operation/operation.js';

const ROUND_MS = 300;
/**
 * The pause before a progress line is repeated, and the pause before one that differs only in its numbers.
 */
const REPEAT_MS = 10_000;
const PROGRESS_MS = 2000;

export class Waiter {
  /** What the user runs after a time-out or an interruption. */
  wayOn = 'run the same command again';
  private readonly deadline: number;
  private saidLast = '';
  private saidAt = 0;

  private constructor(
    private readonly operation: Operation,
    private readonly interrupt: Interrupt,
  ) {
    this.deadline = Date.now() + operation.timeoutMs;
  }

  /** Here the request's `timeoutMs` is for all of `work`. */
  static use<T>(request: OperationRequest, work: (waiter: Waiter) => Promise<T>): Promise<T> {
    return Interrupt.during(request.cancellation, (interrupt) =>
      work(new Waiter(operationOf(request), interrupt)),
    );
  }

  get remainingMs(): number {
    return Math.max(1000, this.deadline - Date.now());
  }

  private get hint(): string {
    return `Finished steps are kept: ${this.wayOn} to continue.`;
  }

  /** Throws INTERRUPTED. */
  check(): void {
    this.interrupt.check(this.hint);
  }

  /**
   * Pauses for one round, and reports `what` if it has changed or has not been reported for a while. Throws
   * CLUSTER_TIMEOUT, INTERRUPTED.
   */
  async wait(what: string): Promise<void> {
    if (Date.now() > this.deadline)
      throw new DbError('CLUSTER_TIMEOUT', `not done in time: ${what}`, { hint: this.hint });
    this.check();
    const form = (line: string): string => line.replaceAll(/\d+/g, '#');
    const isSame = what === this.saidLast;
    const pauseMs = isSame ? REPEAT_MS : form(what) === form(this.saidLast) ? PROGRESS_MS : 0;
    if (Date.now() - this.saidAt >= pauseMs) this.say(what);
    await sleep(ROUND_MS);
  }

  say(line: string): void {
    this.saidLast = line;
    this.saidAt = Date.now();
    this.operation.progress(line);
  }
}
