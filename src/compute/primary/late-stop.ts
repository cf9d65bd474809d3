/**
 * A stop that arrives at the end of a start, when PostgreSQL already accepts clients. Cancelling the start would be a
 * crash for them, so it is finished, and the run then stops cleanly.
 */
import { errorMessage } from '../../base/errors.js';
import type { RunContext } from '../run/context.js';
import type { UnloggedRelations } from './unlogged-relations.js';

/** How long the start may still take, unless there are unlogged relations. As in any stop, those wait for storage. */
const FINISH_MS = 15_000;

export interface StopSignals {
  /** Fires at a stop in any mode. */
  readonly any: AbortSignal;
  readonly immediate: AbortSignal;
}

export class LateStop implements Disposable {
  private readonly cancelling = new AbortController();
  /** Cancels the steps that follow PostgreSQL's start. */
  readonly signal: AbortSignal;
  private timer: NodeJS.Timeout | undefined;
  private isLost = false;
  private isOver = false;

  constructor(
    private readonly context: RunContext,
    private readonly stops: StopSignals,
    private readonly unlogged: Pick<UnloggedRelations, 'exist'>,
  ) {
    this.signal = AbortSignal.any([stops.immediate, this.cancelling.signal]);
    if (stops.any.aborted) this.onStop();
    else stops.any.addEventListener('abort', this.onStop);
  }

  /** The start has lost its epoch or its stream of WAL, so no stop waits for it. */
  cannotFinish(): void {
    this.isLost = true;
    if (this.stops.any.aborted) this.cancelling.abort();
  }

  [Symbol.dispose](): void {
    this.isOver = true;
    this.stops.any.removeEventListener('abort', this.onStop);
    clearTimeout(this.timer);
    this.context.finishesStart = false;
  }

  private readonly onStop = (): void => {
    if (this.isLost) return this.cancelling.abort();
    void this.hasUnlogged();
    const cancelUnlessNeeded = async (): Promise<void> => {
      if (!(await this.hasUnlogged())) this.cancelling.abort();
    };
    this.timer = setTimeout(() => void cancelUnlessNeeded(), FINISH_MS);
  };

  private async hasUnlogged(): Promise<boolean> {
    const { context } = this;
    const exist = await this.unlogged.exist().catch((err: unknown) => {
      context.log.warn({ err: errorMessage(err) }, 'could not look for unlogged relations');
      return false;
    });
    if (!this.isOver) context.finishesStart = exist;
    return exist;
  }
}
