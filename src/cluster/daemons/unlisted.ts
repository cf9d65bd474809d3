/** Stops the daemons that a cluster's files no longer name, because somebody has removed those files. */
import { DbError } from '../../base/errors.js';
import { gone, isAlive, signalTo } from '../../base/daemon/pid-file.js';
import { killDaemons, type FoundDaemon } from '../files/find-daemons.js';
import type { StopMode } from '../../postgres/process.js';

/** Returns false if none of them runs any more. Throws CLUSTER_TIMEOUT. */
export async function stopUnlisted(
  found: readonly FoundDaemon[],
  kind: 'compute' | 'storage',
  { mode, timeoutMs }: { readonly mode: StopMode; readonly timeoutMs: number },
): Promise<boolean> {
  const left = found.filter(
    ({ pid, name, standing }) => standing === 'here' && name.startsWith(`${kind}-`) && isAlive(pid),
  );
  const isKilled = (daemon: FoundDaemon): boolean => mode === 'immediate' || daemon.kind === 'watchdog';
  await killDaemons(left.filter(isKilled));
  const end = async ({ pid, name }: FoundDaemon): Promise<void> => {
    signalTo(pid, 'SIGTERM');
    if (!(await gone(pid, timeoutMs)))
      throw new DbError('CLUSTER_TIMEOUT', `${name} does not shut down`, {
        hint: 'Try again with "-m immediate".',
      });
  };
  await Promise.all(left.filter((daemon) => !isKilled(daemon)).map(end));
  return left.length > 0;
}
