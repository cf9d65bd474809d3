/** Crash loop detection: a compute gives up when its PostgreSQL cannot stay up. */
import { DbError } from '../../../base/errors.js';

/** This many crashes within CRASH_WINDOW_MS indicate a problem that restarting does not fix. */
const CRASHES_MAX = 5;
const CRASH_WINDOW_MS = 60_000;

/** Adds a crash to the times of the earlier ones. `loop` is COMPUTE_CRASH_LOOP if there are too many. */
export function addCrash(
  earlier: readonly number[],
  nowMs: number,
  reason: DbError,
): { crashes: readonly number[]; loop: DbError | null } {
  const crashes = [...earlier, nowMs].slice(-CRASHES_MAX);
  const spanMs = nowMs - crashes[0]!;
  if (crashes.length < CRASHES_MAX || spanMs >= CRASH_WINDOW_MS) return { crashes, loop: null };
  const loop = new DbError(
    'COMPUTE_CRASH_LOOP',
    `PostgreSQL ended ${CRASHES_MAX} times within ${Math.round(spanMs / 1000)} s; the last time: ${reason.message}`,
    { cause: reason },
  );
  return { crashes, loop };
}
