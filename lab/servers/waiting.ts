/** Waits for states of servers that no event announces. */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../src/base/errors.js';

const POLL_MS = 50;
const REST_SAMPLE_MS = 250;
/** Share of one processor that an idle server may take: its members exchange messages all the time. */
const IDLE_SHARE = 0.1;
const REST_TIMEOUT_MS = 60_000;

/** A server is idle once it has used at most `share` of one processor over the last `forMs`. */
export interface Idleness {
  readonly share: number;
  readonly forMs: number;
}

/** Polls until `probe` returns a truthy value, and returns it. Throws LAB_NOT_SETTLED with the text `failure`. */
export async function until<T>(
  probe: () => Promise<T | null | false> | T | null | false,
  { failure, timeoutMs, signal }: { failure: string; timeoutMs: number; signal?: AbortSignal },
): Promise<T> {
  const deadline = performance.now() + timeoutMs;
  for (;;) {
    const value = await probe();
    if (value) return value;
    if (performance.now() > deadline)
      throw new DbError('LAB_NOT_SETTLED', `${failure} after ${timeoutMs / 1000} s`);
    await sleep(POLL_MS, undefined, { signal });
  }
}

/**
 * Waits for background work that no status reports (compaction, autovacuum, writing back): until the server's
 * own processes are idle. A server that is still busy after a minute is reported to `say`, and measured as it is.
 */
export async function untilIdle(
  processorMs: () => number | Promise<number>,
  signal: AbortSignal,
  say: (text: string) => void,
  { share, forMs }: Idleness = { share: IDLE_SHARE, forMs: 0 },
): Promise<void> {
  const sample = async (): Promise<{ usedMs: number; atMs: number }> => ({
    usedMs: await processorMs(),
    atMs: performance.now(),
  });
  const samples = [await sample()];
  const deadline = performance.now() + REST_TIMEOUT_MS;
  for (;;) {
    await sleep(REST_SAMPLE_MS, undefined, { signal });
    const now = await sample();
    const then = samples.findLast(({ atMs }) => now.atMs - atMs >= forMs);
    if (then && now.usedMs - then.usedMs <= share * (now.atMs - then.atMs)) return;
    if (now.atMs > deadline)
      return say(`a server is still working in the background after ${REST_TIMEOUT_MS / 1000} s`);
    samples.push(now);
  }
}
