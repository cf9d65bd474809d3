/** A light, steady stream of writes beside the work that a benchmark measures. */
import { setTimeout as sleep } from 'node:timers/promises';

const WRITE_EVERY_MS = 20;

export const randomBelow = (limit: number): number => Math.floor(Math.random() * limit);

/** Repeats `write` until `work` has ended. Returns the time of each write in milliseconds. */
export async function whileWriting(
  write: () => Promise<unknown>,
  work: () => Promise<unknown>,
): Promise<number[]> {
  const timesMs: number[] = [];
  const ended = new AbortController();
  const repeat = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      const begun = performance.now();
      await write();
      timesMs.push(performance.now() - begun);
      await sleep(Math.max(0, begun + WRITE_EVERY_MS - performance.now()));
    }
  };
  await Promise.all([repeat(), work().finally(() => ended.abort())]);
  return timesMs;
}
