/**
 * Starts branches together with their cluster. A branch's manifest records each start, and only a stop of
 * that branch itself removes the record. So every branch that was running or asleep when the cluster stopped,
 * or when its host went down, is started again.
 */
import { controlSocketPath } from '../../compute/control/status.js';
import { fallBackTo, ignoring, isDbError, withHint } from '../../base/errors.js';
import { inParallel } from '../../base/time/in-parallel.js';
import type { Say } from '../operation/operation.js';
import { Cluster } from '../records/cluster.js';
import type { Autostart, Manifest } from '../records/manifest.js';
import { computePid } from '../directory/running.js';
import { computeStatus, controlRequest } from './control-client.js';

/** More starts at once would only make each one slower, and take more memory. */
const STARTS_AT_ONCE = 4;
const SUSPEND_MS = 30_000;

export interface AutostartOptions {
  /** False: `start` returns before the server is up. */
  readonly wait: boolean;
  readonly progress: Say;
  /** No further branch is started once it fires. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Starts the branches that should be running and are not. A failure is only a warning. Returns false if none
 * was started.
 */
export async function autostartBranches(
  home: Manifest,
  { wait, progress, signal }: AutostartOptions,
  start: (root: string, settings: Autostart['settings']) => Promise<unknown>,
): Promise<boolean> {
  let hasStarted = false;
  await inParallel(home.cluster.branches, STARTS_AT_ONCE, () => async (branch) => {
    if (signal?.aborted) return;
    try {
      const autostart = missingStart(branch.root);
      if (!autostart) return;
      progress(`starting branch "${branch.name}"`);
      await start(branch.root, autostart.settings);
      hasStarted = true;
      if (wait && autostart.isAsleep) await suspendIfIdle(branch.root);
    } catch (err) {
      if (signal?.aborted) return; // the caller reports the interruption
      if (isDbError(err, 'CLUSTER_TIMEOUT')) progress(`branch "${branch.name}" is still starting`);
      // Another command may have started it meanwhile.
      else if (!isDbError(err, 'CLUSTER_RUNNING') || missingStart(branch.root))
        progress(`warning: branch "${branch.name}": ${withHint(err)}`);
    }
  });
  return hasStarted;
}

function missingStart(root: string): Autostart | undefined {
  return Cluster.use(root, ({ layout, manifest: { volume, computes } }) =>
    computes.some(({ name }) => computePid(layout, name) === null) ? volume.autostart : undefined,
  );
}

async function suspendIfIdle(root: string): Promise<void> {
  const { volume, computes } = Cluster.read(root);
  const socket = controlSocketPath(volume.socketDir, computes[0]!.name);
  // A client may have connected already, or the primary may have moved to another host.
  await controlRequest(socket, 'POST', '/suspend', SUSPEND_MS).catch(
    ignoring('COMPUTE_BUSY', 'COMPUTE_ASLEEP', 'USAGE_ROLE'),
  );
}

/** Records whether a branch that stops with its cluster should come back running or asleep. */
export async function recordAutostart(manifest: Manifest): Promise<void> {
  const { volume, computes } = manifest;
  // Only its replicas are running, or it hangs; the stop handles both.
  const status = await computeStatus(volume, computes[0]!.name).catch(fallBackTo(null));
  manifest.setAutostart({
    settings: volume.autostart?.settings ?? {},
    ...(status?.state === 'asleep' && { isAsleep: true }),
  });
}
