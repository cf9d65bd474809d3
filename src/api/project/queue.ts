/**
 * The queue of requests that may start a server. Thirty starts at once would all be slow and run into their
 * time limits; a few at a time finish in the same total time. Requests for one branch also take turns.
 */
import { DbError } from '../../base/errors.js';

interface Waiting {
  readonly subject: string;
  readonly start: () => void;
}

export class WorkQueue {
  private readonly active = new Set<string>();
  private readonly waiting: Waiting[] = [];
  /** For all work that runs or waits. */
  private readonly stops = new Set<{ readonly subject: string; readonly stop: AbortController }>();
  private readonly onIdle: (() => void)[] = [];

  constructor(
    private readonly atOnce: number,
    private readonly waitingMax: number,
  ) {}

  /**
   * Runs `work` in the order of arrival, and never beside other work on the same subject. If `signal` fires
   * before that, it does not run at all. Work that has begun runs to its end, unless it heeds `stop`, which
   * fires with `signal` and at interrupt(). Throws API_QUEUE_FULL, and the signal's reason.
   */
  async run<T>(subject: string, signal: AbortSignal, work: (stop: AbortSignal) => Promise<T>): Promise<T> {
    const entry = { subject, stop: new AbortController() };
    this.stops.add(entry);
    try {
      await this.turn(subject, signal);
      return await this.during(subject, () => work(AbortSignal.any([signal, entry.stop.signal])));
    } finally {
      this.stops.delete(entry);
    }
  }

  /** Asks the work on a subject that runs or waits now to stop. */
  interrupt(subject: string, reason: Error): void {
    for (const entry of this.stops) if (entry.subject === subject) entry.stop.abort(reason);
  }

  private async during<T>(subject: string, work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } finally {
      this.active.delete(subject);
      this.advance();
      if (this.active.size === 0) for (const resolve of this.onIdle.splice(0)) resolve();
    }
  }

  /** Resolves when no work runs or waits. */
  async idle(): Promise<void> {
    if (this.active.size > 0) await new Promise<void>((resolve) => this.onIdle.push(resolve));
  }

  private turn(subject: string, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    if (this.waiting.length >= this.waitingMax)
      throw new DbError('API_QUEUE_FULL', `${this.waitingMax} requests are already waiting for their turn`, {
        reaction: 'retry',
        hint: 'Repeat the request in a few seconds.',
      });
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        this.waiting.splice(this.waiting.indexOf(entry), 1);
        reject(signal.reason as Error);
      };
      const start = (): void => {
        signal.removeEventListener('abort', leave);
        resolve();
      };
      const entry = { subject, start };
      signal.addEventListener('abort', leave, { once: true });
      this.waiting.push(entry);
      this.advance();
    });
  }

  private advance(): void {
    while (this.active.size < this.atOnce) {
      const at = this.waiting.findIndex(({ subject }) => !this.active.has(subject));
      if (at < 0) return;
      const [next] = this.waiting.splice(at, 1);
      this.active.add(next!.subject);
      next!.start();
    }
  }
}
