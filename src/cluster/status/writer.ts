/** Finds the compute that writes a volume, on whichever host. */
import type { ComputeStatus } from '../../compute/control/status.js';
import { withComputesIn, type AnyCompute } from './all-computes.js';
import { fallBackTo } from '../../base/errors.js';

/** The compute that is the primary, or the follower. */
export interface Writer {
  readonly compute: AnyCompute;
  /** Null if it does not answer. */
  readonly status: ComputeStatus | null;
  order(path: string, timeoutMs: number): Promise<unknown>;
}

/** Runs `work` with the running writer; null if there is none. */
export function withWriter<T>(root: string, work: (writer: Writer | null) => T | Promise<T>): Promise<T> {
  return withComputesIn(root, async (computes, all) => {
    const compute = all.find(({ role, isRunning }) => role === 'primary' && isRunning);
    if (!compute) return work(null);
    const status = await computes.status(compute).catch(fallBackTo(null));
    return work({ compute, status, order: (path, ms) => computes.ask(compute, 'POST', path, ms) });
  });
}
