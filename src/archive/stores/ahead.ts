/** Keeps several requests to a store under way, so that their round trips overlap. */
import { setImmediate as turn } from 'node:timers/promises';

/** The number of requests that are worth having under way, unless their objects are very large. */
export const REQUESTS_AT_ONCE = 8;

/**
 * Yields the results of `fetch` in the order of `items`. Later items are begun early, until those that wait weigh
 * `window` together. An item's error is thrown only in its turn, so a caller that stops before it never sees it.
 */
export async function* fetchAhead<T, R>(
  items: Iterable<T>,
  fetch: (item: T) => Promise<R>,
  window = REQUESTS_AT_ONCE,
  weightOf: (item: T) => number = () => 1,
): AsyncGenerator<R, void> {
  const waiting: { result: Promise<R>; weight: number }[] = [];
  let load = 0;
  const next = async (): Promise<R> => {
    const { result, weight } = waiting.shift()!;
    load -= weight;
    // The requests advance only when the event loop turns, which a caller that finds its results ready would prevent.
    await turn();
    return result;
  };
  for (const item of items) {
    const weight = weightOf(item);
    waiting.push({ result: awaitedLater(fetch(item)), weight });
    load += weight;
    while (load >= window) yield await next();
  }
  while (waiting.length > 0) yield await next();
}

/** Marks a promise whose failure is for whoever awaits it later. If nobody does, its result was not needed. */
export function awaitedLater<T>(promise: Promise<T>): Promise<T> {
  promise.catch(() => undefined);
  return promise;
}
