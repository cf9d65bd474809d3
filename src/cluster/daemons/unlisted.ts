/** Stops the daemons that a cluster's files no longer name, because somebody has removed those files. */
import { DbError } from '../../base/errors.js';
import { gone } from '../../base/daemon/pid-file.js';
import { signalTo, stillRuns } from '../../base/daemon/signals.js';
import { killDaemons, type FoundDaemon } from '../files/find-daemons.js';
import type { StopMode } from '../../postgres/process.js';

/** Returns false if none of them runs any more. Throws CLUSTER_TIMEOUT. */
export async function stopUnlisted(
  found: readonly FoundDaemon[],
  kind: 'compute' | 'storage',
  { mode, timeoutMs }: { readonly mode: StopMode; readonly timeoutMs: number },
): Promise<boolean> {
  const left = found.filter(
    (daemon) => daemon.standing === 'here' && daemon.name.startsWith(`${kind}-`) && stillRuns(daemon),
  );
  const isKilled = (daemon: FoundDaemon): boolean => mode === 'immediate' || daemon.kind === 'watchdog';
  await killDaemons(left.filter(isKilled));
  const end = async (daemon: FoundDaemon): Promise<void> => {
    signalTo(daemon, 'SIGTERM');
    if (!(await gone(daemon, timeoutMs)))
      throw new DbError('CLUSTER_TIMEOUT', `${daemon.name} does not shut down`, {
        hint: 'Try again with "-m immediate".',
      });
  };
  await Promise.all(left.filter((daemon) => !isKilled(daemon)).map(end));
  return left.length > 0;
}
