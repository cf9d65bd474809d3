/** Waiting with a limit: until a signal fires, or until enough nodes have answered. */
import { DbError } from '../../engine/errors.js';

/** How long to wait for the last nodes once enough have answered. */
const GRACE_MS = 200;

export function notWaitedFor(): DbError {
  return new DbError('COMPUTE_STOPPED', 'stopped waiting because of a shutdown', { reaction: 'usage' });
}

/**
 * Waits for `work` until `signal` fires, and throws COMPUTE_STOPPED then. The work continues by itself, so it
 * must do no harm when its result is no longer wanted.
 */
export function untilStopped<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return signal ? raceSignal(work, signal, notWaitedFor) : work;
}

/**
 * Like untilStopped(), but throws the signal's own reason, also when `work` is done and it has fired before.
 */
export async function unlessAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  signal?.throwIfAborted();
  return signal ? raceSignal(work, signal, () => signal.reason as Error) : work;
}

async function raceSignal<T>(work: Promise<T>, signal: AbortSignal, error: () => Error): Promise<T> {
  let onAbort = (): void => undefined;
  const aborted = new Promise<never>((_, reject) => {
    onAbort = () => reject(error());
    if (signal.aborted) onAbort();
    else signal.addEventListener('abort', onAbort, { once: true });
  });
  try {
    return await Promise.race([work, aborted]);
  } finally {
    signal.removeEventListener('abort', onAbort);
  }
}

/**
 * Collects answers until all requests have ended, or for `graceMs` after `enough` have come: by default a
 * majority. A node whose host is cut off may hang until that is noticed. Late requests run on; the caller
 * logs failures.
 */
export async function enoughAnswers<T>(
  asked: readonly Promise<T>[],
  enough = Math.floor(asked.length / 2) + 1,
  graceMs = GRACE_MS,
): Promise<T[]> {
  let timer: NodeJS.Timeout | undefined;
  const answers: T[] = [];
  const graceOver = new Promise<void>((resolve) => {
    for (const answer of asked)
      answer.then(
        (value) => {
          answers.push(value);
          if (answers.length >= enough) timer ??= setTimeout(resolve, graceMs);
        },
        () => undefined,
      );
  });
  await Promise.race([Promise.allSettled(asked), graceOver]);
  clearTimeout(timer);
  return [...answers];
}
