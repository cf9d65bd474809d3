/**
 * Finds the computes that could not read a spread cluster. A compute of an older release asks any node for any page,
 * so its queries would fail once nodes drop groups. Gateways read no pages.
 */
import { existsSync } from 'node:fs';
import type { ComputeStatus } from '../../compute/control/status.js';
import { pointInTimeLease } from '../../compute/point-in-time/moment.js';
import { errorMessage, isDbError } from '../../engine/errors.js';
import { lacking, PLACEMENT_FEATURE } from '../../net/features.js';
import { wakeComputes } from '../computes/sleep.js';
import { Cluster } from '../directory/cluster.js';
import { clusterLayout } from '../directory/layout.js';
import { pointInTimeComputes } from '../directory/point-in-time-records.js';
import { statusesOf } from '../hosts/members/steps.js';
import { withComputes, type AnyCompute, type Computes } from '../status/all-computes.js';
import { withNodes } from '../status/node-clients.js';

const ASK_MS = 10_000;

/** Describes each such compute, of any branch and host. `home`: the cluster's directory. */
export async function olderComputes(home: string): Promise<string[]> {
  const branches = Cluster.use(home, ({ manifest }) => manifest.cluster.branches);
  const found = await olderIn(home, '');
  for (const { name, root } of branches)
    if (existsSync(clusterLayout(root).manifest))
      found.push(...(await olderIn(root, ` of branch "${name}"`)));
  return found;
}

function olderIn(root: string, ofBranch: string): Promise<string[]> {
  return Cluster.use(root, (cluster) =>
    withComputes(cluster, async (computes, all) => {
      const found: string[] = [];
      const check = async (
        compute: Pick<AnyCompute, 'name' | 'isHere'>,
        kind: string,
        where = '',
      ): Promise<void> => {
        const problem = await problemOf(computes, compute);
        if (problem !== null) found.push(`${kind} "${compute.name}"${ofBranch}${where}${problem}`);
      };
      for (const compute of all) {
        // One that sleeps here answers through its activator; one on another host answers only while it is awake.
        if (compute.isRunning || (!compute.isHere && (await wakeComputes(cluster, computes, [compute]))))
          await check(compute, 'compute', compute.isHere ? '' : ` on ${compute.host}`);
      }
      const past = pointInTimeComputes(cluster.layout);
      for (const { name, pid } of past)
        if (pid !== null) await check({ name, isHere: true }, 'point-in-time compute');
      if (!cluster.manifest.volume.network) return found;
      // Those of other hosts take no requests. Only their leases show that they exist.
      const prefix = pointInTimeLease('');
      const statuses = [...(await withNodes(root, 'storage configure', statusesOf)).values()];
      const readers = statuses
        .flatMap(({ vacuum }) => vacuum.leases)
        .flatMap(({ name }) => (name.startsWith(prefix) ? name.slice(prefix.length) : []));
      for (const name of new Set(readers))
        if (!past.some((compute) => compute.name === name))
          found.push(`point-in-time compute "${name}"${ofBranch} on another host (its release is not known)`);
      return found;
    }),
  );
}

/** Null if the compute is able; otherwise a remark, which may be empty. */
async function problemOf(
  computes: Computes,
  compute: Pick<AnyCompute, 'name' | 'isHere'>,
): Promise<string | null> {
  try {
    const status = await computes.ask<ComputeStatus>(compute, 'GET', '/status', ASK_MS);
    if (lacking(PLACEMENT_FEATURE, [{ id: compute.name, status }]).length === 0) return null;
    return status.state === 'asleep' ? ' (asleep)' : '';
  } catch (err) {
    if (!isDbError(err)) throw err;
    return ` (it does not answer: ${errorMessage(err)})`;
  }
}
