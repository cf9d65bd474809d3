/** Undoes a start that is cancelled, by stopping the daemons that it has started. */
import { Interrupt } from '../operation/interrupt.js';
import type { OperationRequest } from '../operation/operation.js';
import { endDaemon } from './daemon-process.js';
import { clusterLayout } from '../directory/layout.js';
import type { StartHooks } from '../directory/lock.js';
import { startCluster, type Started, type StartOptions } from './start.js';
import { computeDaemonName, storageDaemonName, runningPid, runningProcess } from '../directory/running.js';
import { Cluster } from '../records/cluster.js';
import { ignoring } from '../../base/errors.js';
import { controlSocketPath } from '../../compute/control/status.js';
import { storesUnlogged, untilComputeGone } from './stop-progress.js';

const ROUND_MS = 50;
const COMPUTE_STOP_MS = 3000;
const END_TIMEOUT_MS = 10_000;

/** Runs startCluster, and undoes it if it is cancelled. Throws INTERRUPTED, and what startCluster throws. */
export function startOrUndo(options: StartOptions): Promise<Started> {
  return endingNewDaemons(options, (hooks) => startCluster({ ...options, hooks }));
}

/**
 * Runs `start`, which starts daemons of a cluster. If it is cancelled, every daemon that was not running
 * before is stopped. `start` must then fail, either for that reason or through its hooks, and undo its other
 * changes. Throws INTERRUPTED, and what `start` throws.
 */
export async function endingNewDaemons<T>(
  { cancellation }: Pick<OperationRequest, 'cancellation'>,
  start: (hooks: StartHooks) => Promise<T>,
): Promise<T> {
  const interrupt = new Interrupt(undefined, cancellation);
  let settled = false;
  let onSettled = (): void => undefined;
  /** By directory, once this command has its lock: daemons that another command starts must not be ended. */
  const before = new Map<string, readonly string[]>();
  try {
    const hooks = {
      signal: interrupt.signal,
      begun: (root: string) => void before.set(root, runningDaemons(root)),
    };
    const work = start(hooks).finally(() => {
      settled = true;
      onSettled();
    });
    const undone = undoWhenCaught();
    const [result] = await Promise.allSettled([work, undone]);
    await undone;
    interrupt.check();
    if (result.status === 'rejected') throw result.reason;
    return result.value;
  } finally {
    interrupt.release();
  }

  /**
   * Stopping a daemon makes the start fail, but the next daemon may be spawned before it does. So this
   * repeats until the start has settled.
   */
  async function undoWhenCaught(): Promise<void> {
    while (!settled) {
      if (interrupt.caught !== null) await endNew();
      await new Promise<void>((resolve) => {
        const round = setTimeout(resolve, ROUND_MS);
        onSettled = () => {
          clearTimeout(round);
          resolve();
        };
      });
    }
    if (interrupt.caught !== null) await endNew();
  }

  async function endNew(): Promise<void> {
    // Branches begin after their cluster, and need its storage nodes for their stop.
    for (const [root, kept] of [...before].reverse()) await endAllBut(root, kept);
  }
}

async function endAllBut(root: string, kept: readonly string[]): Promise<void> {
  const { run } = clusterLayout(root);
  for (const name of runningDaemons(root)) {
    if (kept.includes(name)) continue;
    // A compute that already runs needs a clean stop for its unlogged tables, but cannot finish one if its storage
    // nodes are gone.
    const isCompute = name.startsWith('compute');
    const hasEnded = await endDaemon(run, name, 'SIGTERM', isCompute ? COMPUTE_STOP_MS : END_TIMEOUT_MS);
    if (!isCompute || hasEnded) continue;
    await whileUnloggedAreStored(root, name);
    await endDaemon(run, name, 'SIGKILL', END_TIMEOUT_MS);
  }
}

/** Waits for as long as the stop of this daemon makes progress with its unlogged relations. */
async function whileUnloggedAreStored(root: string, name: string): Promise<void> {
  const { socketDir } = Cluster.use(root, ({ manifest }) => manifest.volume);
  const socket = controlSocketPath(socketDir, name.slice(computeDaemonName('').length));
  const daemon = runningProcess(clusterLayout(root).run, name);
  if (daemon === null || !(await storesUnlogged(socket))) return;
  const patience = { timeoutMs: END_TIMEOUT_MS, progress: (): void => undefined };
  await untilComputeGone(daemon, socket, patience).catch(ignoring('CLUSTER_TIMEOUT'));
}

/** Returns the names of the cluster's running daemons, computes first. */
export function runningDaemons(root: string): string[] {
  return Cluster.use(root, ({ layout, manifest }) => {
    const names = [
      ...manifest.computes.map((compute) => computeDaemonName(compute.name)),
      ...manifest.storageNodes.map((node) => storageDaemonName(node.id)),
    ];
    return names.filter((name) => runningPid(layout.run, name) !== null);
  });
}
