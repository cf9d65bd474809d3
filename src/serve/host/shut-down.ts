/** The end of a host: it hands over, its gateway drains, and its daemons stop. */
import { stopCluster } from '../../cluster/daemons/stop.js';
import { isDbError } from '../../base/errors.js';
import { within } from '../../base/time/waiting.js';
import { withoutRepeats, type Say } from '../output.js';
import { handOverAll } from '../upkeep/hand-over.js';
import { outlastPrimaries } from '../../cluster/hosts/serving/outlast.js';

/** With the default drain and an immediate stop, these fit into the 90 s that systemd waits by default. */
const HAND_OVER_MS = 30_000;
const HAND_OVER_AGAIN_MS = 10_000;
const STOP_MS = 20_000;
/** From the signal on. The primary's host has made its stop an immediate one by then. */
const OUTLAST_MS = 70_000;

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
  const signalledMs = performance.now();
  const sayOnce = withoutRepeats(say);
  const outlast = (): Promise<void> =>
    within(Math.max(0, signalledMs + OUTLAST_MS - performance.now()), [hurry], (enough) =>
      outlastPrimaries(root, signalledMs, enough, sayOnce),
    );
  const handOver = (ms: number): Promise<void> =>
    within(ms, [hurry], (enough) => handOverAll(root, enough, sayOnce));
  await handOver(HAND_OVER_MS);
  await drain();
  // Meanwhile a primary may have come to this host, or a replica may have started on another.
  await handOver(HAND_OVER_AGAIN_MS);
  for (const mode of hurry.aborted ? (['immediate'] as const) : (['fast', 'immediate'] as const))
    try {
      const beforeStorage = mode === 'fast' ? outlast : undefined;
      return await stopCluster({ root, mode, timeoutMs: STOP_MS, progress: say, warn: say, beforeStorage });
    } catch (err) {
      if (isDbError(err, 'CLUSTER_NOT_RUNNING')) return;
      if (mode === 'immediate' || !isDbError(err, 'CLUSTER_TIMEOUT')) throw err;
      say(`warning: ${err.message}`);
    }
}
