/** Waiting with a limit: until a signal fires, a time has passed, or enough nodes have answered. */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../errors.js';

/** How long to wait for the last nodes once enough have answered. */
const GRACE_MS = 200;

/** The error of a wait that `signal` has ended. Its message distinguishes a time limit from a shutdown. */
export function notWaitedFor(signal?: AbortSignal): DbError {
  const isLate = signal?.reason instanceof DOMException && signal.reason.name === 'TimeoutError';
  const cause = isLate ? 'no answer came in time' : 'of a shutdown';
  return new DbError('COMPUTE_STOPPED', `stopped waiting because ${cause}`, { reaction: 'usage' });
}

/**
 * Waits for `work` until `signal` fires, and throws COMPUTE_STOPPED then. The work continues by itself, so it
 * must do no harm when its result is no longer wanted.
 */
export function untilStopped<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  return signal ? raceSignal(work, signal, () => notWaitedFor(signal)) : work;
}

/**
 * Like untilStopped(), but throws the signal's own reason, also when `work` is done and it has fired before.
 */
export async function unlessAborted<T>(work: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  work.catch(() => undefined); // once the signal has fired, nobody else sees its failure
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

/** Runs `work` with a signal that fires after `ms`, or with the first of `signals`. */
export async function within<T>(
  ms: number,
  signals: readonly AbortSignal[],
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const over = new AbortController();
  const stop = (): void => over.abort();
  const timer = setTimeout(stop, ms);
  for (const signal of signals) {
    if (signal.aborted) stop();
    signal.addEventListener('abort', stop, { once: true });
  }
  try {
    return await work(over.signal);
  } finally {
    clearTimeout(timer);
    for (const signal of signals) signal.removeEventListener('abort', stop);
  }
}

/** Asks now, and at each of the `events`. Returns false if `timeoutMs` pass, or `stop` fires, without a yes. */
export async function untilTrue<E extends string>(
  isDone: () => boolean,
  emitter: Record<'on' | 'off', (event: NoInfer<E>, listener: () => void) => unknown>,
  events: readonly E[],
  timeoutMs: number,
  stop?: AbortSignal,
): Promise<boolean> {
  if (isDone()) return true;
  if (stop?.aborted) return false;
  let check = (): void => undefined;
  return within(
    Math.max(timeoutMs, 0),
    stop ? [stop] : [],
    (over) =>
      new Promise<boolean>((resolve) => {
        check = () => void (isDone() && resolve(true));
        for (const event of events) emitter.on(event, check);
        over.addEventListener('abort', () => resolve(false));
      }),
  ).finally(() => events.forEach((event) => emitter.off(event, check)));
}

/** The result of `work`, or `instead` if that takes longer than `ms`. The work continues by itself. */
export async function orAfter<T, U>(work: Promise<T>, ms: number, instead: U): Promise<T | U> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<U>((resolve) => (timer = setTimeout(resolve, ms, instead)));
  return Promise.race([work, late]).finally(() => clearTimeout(timer));
}

/** Asks every `pauseMs`, at least once. Returns false if `timeoutMs` have passed without a yes. */
export async function pollUntil(
  isDone: () => boolean | Promise<boolean>,
  timeoutMs: number,
  pauseMs: number,
): Promise<boolean> {
  for (const deadline = performance.now() + timeoutMs; !(await isDone()); await sleep(pauseMs))
    if (performance.now() > deadline) return false;
  return true;
}

/** Repeats `work` after each error that may pass. When `timeoutMs` are over, throws the last one. */
export async function retrying<T>(
  work: () => Promise<T>,
  mayPass: (err: unknown) => boolean,
  timeoutMs: number,
  pauseMs: number,
): Promise<T> {
  for (const deadline = performance.now() + timeoutMs; ; await sleep(pauseMs))
    try {
      return await work();
    } catch (err) {
      if (!mayPass(err) || performance.now() > deadline) throw err;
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
