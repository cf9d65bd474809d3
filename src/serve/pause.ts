/** A pause in a loop that ends when a signal fires. */
import { setTimeout as sleep } from 'node:timers/promises';

/** Returns false if the signal has fired. */
export async function pause(ms: number, signal: AbortSignal): Promise<boolean> {
  await sleep(ms, undefined, { signal }).catch((err: unknown) => {
    if (!signal.aborted) throw err;
  });
  return !signal.aborted;
}
