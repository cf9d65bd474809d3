/** Reload: the primary stores changed settings files in the volume, then every replica reads them. */
import { DbError, errorMessage, isDbError, reworded, withHint } from '../../base/errors.js';
import { shellWord } from '../../base/shell-word.js';
import type { Say } from '../operation/operation.js';
import { wakeComputes } from './sleep.js';
import { withComputesIn, type AnyCompute, type Computes } from '../status/all-computes.js';

const RELOAD_MS = 30_000;
/** A switchover does not wait long for a primary that may have stopped working. */
const BEFORE_SWITCHOVER_MS = 3000;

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
    const conflict = await reloadReplicasOf(computes, all, lsn, warn);
    if (conflict) throw conflict;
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
  const conflict = await withComputesIn(root, (computes, all) => reloadReplicasOf(computes, all, from, warn));
  if (conflict) warn(`warning: ${withHint(conflict)}`);
}

/**
 * A replica whose own access rules conflict with the primary's would end at its promotion, after the primary has
 * stopped. Throws COMPUTE_SETTINGS_CONFLICT.
 */
export async function assertNoConflict(
  computes: Computes,
  primary: AnyCompute,
  replica: AnyCompute,
  warn: Say,
): Promise<void> {
  const { lsn } = await reload(computes, primary, null, BEFORE_SWITCHOVER_MS).catch((err: unknown) => {
    // The switchover itself reports any other trouble of the primary.
    if (isDbError(err, 'COMPUTE_BAD_SETTINGS'))
      warn(`warning: the new primary will lack edited settings, which have an error: ${err.message}`);
    return { lsn: null };
  });
  await reload(computes, replica, lsn, BEFORE_SWITCHOVER_MS).catch((err: unknown) => {
    if (isDbError(err, 'COMPUTE_SETTINGS_CONFLICT')) throw err;
  });
}

/** Returns the error of the first replica whose own access rules conflict with the volume's. */
async function reloadReplicasOf(
  computes: Computes,
  all: readonly AnyCompute[],
  from: string,
  warn: (line: string) => void,
): Promise<DbError | undefined> {
  const running = all.filter(({ role, isRunning }) => role === 'replica' && isRunning);
  const conflicts: DbError[] = [];
  await Promise.all(
    running.map((compute) =>
      reload(computes, compute, from).catch((err: unknown) => {
        const replica = `replica "${compute.name}"`;
        if (isDbError(err, 'COMPUTE_SETTINGS_CONFLICT'))
          conflicts.push(reworded(err, `${replica} keeps its own rules: ${err.message}`, { hint: err.hint }));
        else if (!isDbError(err, 'COMPUTE_ASLEEP'))
          warn(`warning: ${replica} does not have the settings yet: ${errorMessage(err)}`);
      }),
    ),
  );
  return conflicts[0];
}

function reload(
  computes: Computes,
  compute: AnyCompute,
  from: string | null,
  ms = RELOAD_MS,
): Promise<Reloaded> {
  const query = from === null ? '' : `?from=${encodeURIComponent(from)}`;
  return computes.ask<Reloaded>(compute, 'POST', `/reload${query}`, ms);
}
