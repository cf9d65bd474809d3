/** Reload: the primary stores changed settings files in the volume, then every replica reads them. */
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { shellWord } from '../../base/shell-word.js';
import type { Say } from '../operation/operation.js';
import { wakeComputes } from './sleep.js';
import { withComputesIn, type AnyCompute, type Computes } from '../status/all-computes.js';

const RELOAD_MS = 30_000;

/** The LSN at which the volume has the settings, as text. */
interface Reloaded {
  lsn: string;
}

/**
 * Makes the primary store changed settings files in the volume and reload them, then reloads all running
 * replicas. Throws NET_CONTROL, COMPUTE_*.
 */
export async function reloadComputes(root: string, warn: Say): Promise<void> {
  await withComputesIn(root, async (computes, all, cluster) => {
    const primary = all.find(({ role }) => role === 'primary');
    const hasWoken = primary !== undefined && (await wakeComputes(cluster, computes, [primary]));
    if (!primary || !(hasWoken || all.some(({ isRunning }) => isRunning)))
      throw new DbError('CLUSTER_NOT_RUNNING', `cluster "${cluster.layout.root}" is not running`, {
        hint: `Start it with: aurora start -D ${shellWord(cluster.layout.root)}`,
      });
    // A stopped replica reads the files at its start; a stopped primary is an error.
    const { lsn } = await reload(computes, primary, null);
    await reloadReplicasOf(computes, all, lsn, warn);
  });
}

/**
 * Makes the running replicas read the volume's settings as of `from`. A failure is only a warning: the
 * replica's next start reads them.
 */
export async function reloadReplicas(
  root: string,
  from: string,
  warn: (line: string) => void,
): Promise<void> {
  await withComputesIn(root, (computes, all) => reloadReplicasOf(computes, all, from, warn));
}

async function reloadReplicasOf(
  computes: Computes,
  all: readonly AnyCompute[],
  from: string,
  warn: (line: string) => void,
): Promise<void> {
  const running = all.filter(({ role, isRunning }) => role === 'replica' && isRunning);
  await Promise.all(
    running.map((compute) =>
      reload(computes, compute, from).catch((err: unknown) => {
        if (!isDbError(err, 'COMPUTE_ASLEEP'))
          warn(`warning: replica "${compute.name}" does not have the settings yet: ${errorMessage(err)}`);
      }),
    ),
  );
}

function reload(computes: Computes, compute: AnyCompute, from: string | null): Promise<Reloaded> {
  const query = from === null ? '' : `?from=${encodeURIComponent(from)}`;
  return computes.ask<Reloaded>(compute, 'POST', `/reload${query}`, RELOAD_MS);
}
