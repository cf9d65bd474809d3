/** What all steps of an operation on a cluster share: its directory, time limit, output and cancellation. */
import { DbError } from '../../base/errors.js';
import type { Progress } from '../../terminal/progress.js';

export type Say = (line: string) => void;

/** What cancels an operation: an AbortSignal, or the signals of this process. */
export type Cancellation = AbortSignal | 'process';

export interface Operation {
  /** The directory of the cluster, or of one of its branches. */
  readonly root: string;
  /** Time limit for each wait, such as for a server to start or to stop. Default: 60 s. */
  readonly timeoutMs: number;
  /** Receives a line for each step. */
  readonly progress: Say;
  /** Receives warnings and notices. */
  readonly warn: Say;
  /** Receives counts for a progress bar, during long waits. */
  readonly meter: Pick<Progress, 'report' | 'end'>;
  /** Default: the signals of this process. */
  readonly cancellation: Cancellation;
}

/** An operation as a caller may give it. Each implementation extends this by its own options. */
export interface OperationRequest extends Partial<Operation> {
  readonly root: string;
}

const ignore = (): void => undefined;

/** Fills in the defaults. It drops all other options, so the result can be spread into another operation's request. */
export function operationOf({
  root,
  timeoutMs = 60_000,
  progress = ignore,
  warn = ignore,
  meter = { report: ignore, end: ignore },
  cancellation = 'process',
}: OperationRequest): Operation {
  return { root, timeoutMs, progress, warn, meter, cancellation };
}

/** Whether the caller has asked for these lines. If not, the work of finding them can be saved. */
export const isHeard = (say: Say): boolean => say !== ignore;

/** For a caller that wants no progress, except for the lines among it that are tagged as warnings. */
export function onlyWarnings(say: Say): Say {
  return (line) => void (line.startsWith('warning:') && say(line));
}

/** For steps that install no signal handlers, because the end of the process undoes them too. */
export function signalOf({ cancellation }: Operation): AbortSignal | undefined {
  return cancellation === 'process' ? undefined : cancellation;
}

/** `details.signal` lets a command exit with that signal's status. */
export function interrupted(signal?: NodeJS.Signals, hint?: string): DbError {
  return new DbError('INTERRUPTED', `interrupted by ${signal ?? 'the caller'}`, {
    hint,
    details: signal && { signal },
  });
}

/** Throws INTERRUPTED. */
export function assertNotCancelled(signal: AbortSignal | undefined): void {
  if (signal?.aborted) throw interrupted();
}
