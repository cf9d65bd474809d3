/** Limits for times that users choose: Node.js fires a timer of more than 2^31 - 1 ms after 1 ms. */
import { setTimeout as sleep } from 'node:timers/promises';

/** 23 days. The rest up to 2^31 leaves space for the margins that callers add. */
export const TIMER_MS_MAX = 2_000_000_000;

/** The longest timeout that a command accepts, which COMMANDS states. */
export const TIMEOUT_SECONDS_MAX = 23 * 86_400;

/** Caps a timeout or a polling interval at the limit of a timer. */
export function timerMs(ms: number): number {
  return Math.min(ms, TIMER_MS_MAX);
}

/** Waits for a time of any length. Returns false if `signal` ended the wait. */
export async function pause(ms: number, signal: AbortSignal): Promise<boolean> {
  for (let left = ms; ; left -= TIMER_MS_MAX) {
    const hasPassed = await sleep(timerMs(left), true, { signal }).catch(() => false);
    if (!hasPassed || left <= TIMER_MS_MAX) return hasPassed;
  }
}
