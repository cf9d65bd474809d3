/** The end of a host: its gateway drains, and its daemons stop. */
import { stopCluster } from '../../cluster/daemons/stop.js';
import { isDbError } from '../../engine/errors.js';
import type { Say } from '../output.js';

const STOP_MS = 40_000;

export interface ShutDownOptions {
  readonly root: string;
  /** Returns when the gateway's sessions have ended. */
  readonly drain: () => Promise<void>;
  /** Fires at a second signal. */
  readonly hurry: AbortSignal;
  readonly say: Say;
}

/** Throws CLUSTER_TIMEOUT if even an immediate stop fails. */
export async function shutDown({ root, drain, hurry, say }: ShutDownOptions): Promise<void> {
  await drain();
  for (const mode of hurry.aborted ? (['immediate'] as const) : (['fast', 'immediate'] as const))
    try {
      return await stopCluster({ root, mode, timeoutMs: STOP_MS, wait: true, progress: say, warn: say });
    } catch (err) {
      if (isDbError(err, 'CLUSTER_NOT_RUNNING')) return;
      if (mode === 'immediate' || !isDbError(err, 'CLUSTER_TIMEOUT')) throw err;
      say(`warning: ${err.message}`);
    }
}
