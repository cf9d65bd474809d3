/**
 * Cancelling an operation halfway, by ^C and similar signals or by an AbortSignal. The operation undoes its
 * changes and throws INTERRUPTED; a command then exits with the signal's status.
 */
import { interrupted, type Cancellation } from './operation.js';

const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

export class Interrupt {
  /** What interrupted the operation first; null while nothing has. */
  caught: NodeJS.Signals | 'the caller' | null = null;
  private readonly stopping = new AbortController();
  private readonly onSignal = (cause: NodeJS.Signals | 'the caller'): void => {
    if (this.caught !== null) return;
    this.record(cause);
    this.onFirst();
  };
  private readonly onAbort = (): void => this.onSignal('the caller');

  /** `onFirst` is not called for an AbortSignal that has already fired. */
  constructor(
    private readonly onFirst: () => void = () => undefined,
    private readonly source: Cancellation = 'process',
  ) {
    if (source === 'process') for (const signal of SIGNALS) process.on(signal, this.onSignal);
    else if (source.aborted) this.record('the caller');
    else source.addEventListener('abort', this.onAbort);
  }

  /** Listens to `source` for the duration of `work`. */
  static async during<T>(
    source: Cancellation | undefined,
    work: (interrupt: Interrupt) => Promise<T>,
  ): Promise<T> {
    using interrupt = new Interrupt(undefined, source);
    return await work(interrupt);
  }

  /** As during(), but reports an interruption in place of any other result: the same ^C may have made a program fail. */
  static overruling<T>(source: Cancellation, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    return Interrupt.during(source, (interrupt) => work(interrupt.signal).finally(() => interrupt.check()));
  }

  /** Fires at the interruption, with INTERRUPTED as its reason. */
  get signal(): AbortSignal {
    return this.stopping.signal;
  }

  /** Throws INTERRUPTED once a signal was caught. */
  check(hint?: string): void {
    if (this.caught !== null) throw interrupted(this.caught === 'the caller' ? undefined : this.caught, hint);
  }

  /** Restores the default handling of signals, which terminates the process. */
  release(): void {
    if (this.source === 'process') for (const signal of SIGNALS) process.off(signal, this.onSignal);
    else this.source.removeEventListener('abort', this.onAbort);
  }

  [Symbol.dispose](): void {
    this.release();
  }

  private record(cause: NodeJS.Signals | 'the caller'): void {
    this.caught = cause;
    this.stopping.abort(interrupted(cause === 'the caller' ? undefined : cause));
  }
}
