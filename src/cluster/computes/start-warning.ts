/** Warns after a start if a compute is running but has a problem. */
import { errorMessage } from '../../base/errors.js';
import { computeStatus } from '../daemons/control-client.js';
import { Cluster } from '../records/cluster.js';
import { computePid } from '../directory/running.js';

/**
 * Reports the problems of this host's computes, or of the `only` one, after a start or a reload: above all,
 * settings and edits that are not in effect.
 */
export async function warnOfStart(root: string, warn: (line: string) => void, only?: string): Promise<void> {
  const problems = await Cluster.use(root, ({ layout, manifest: { volume, computes } }) => {
    const asked = computes.filter(({ name }) => name === (only ?? name) && computePid(layout, name) !== null);
    return Promise.all(
      asked.map(({ name }) => computeStatus(volume, name).then(({ problem }) => problem, errorMessage)),
    );
  });
  for (const problem of new Set(problems)) if (problem !== null) warn(`warning: ${problem}`);
}
