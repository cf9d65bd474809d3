/** Changes the destinations outside a branch that its PostgreSQL may connect to (compute/outbound.ts). */
import { checkedDestinations } from '../../compute/outbound.js';
import { hasEnabled } from '../../engine/copies/inherited.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { wakeComputes } from '../computes/sleep.js';
import { Cluster } from '../records/cluster.js';
import { clusterLayout } from '../directory/layout.js';
import { whileChanging } from '../directory/lock.js';
import { shellWord } from '../../base/shell-word.js';
import { withComputes } from '../status/all-computes.js';
import { ASK_TIMEOUT_MS, withNodes } from '../connections/node-clients.js';
import { newest, readCopy } from './copy-notice.js';
import { applyDestinations, homeOf } from './registry/branch-directory.js';
import { changeBranch, syncBranches } from './registry/hosts.js';
import { directoryOf, isKept, MAIN, readRegistry, type Branch } from './registry/registry.js';

/**
 * Replaces the list, for all connections from now on. It may be repeated after a failure. Throws USAGE_DESTINATION,
 * BRANCH_PROTECTED, BRANCH_SUBSCRIBED, NET_CONTROL.
 */
export async function setDestinations(root: string, name: string, wanted: readonly string[]): Promise<void> {
  if (name === MAIN)
    throw new DbError('BRANCH_PROTECTED', 'the main branch may always connect to other servers');
  const destinations = checkedDestinations(wanted);
  const home = homeOf(root);
  await syncBranches(home);
  await whileChanging(clusterLayout(home), async () => {
    const branch = readRegistry(home).getReady(name);
    const directory = directoryOf(home, branch);
    const allowedDestinations = destinations.length > 0 ? destinations : undefined;
    if (allowedDestinations && !branch.allowedDestinations && isKept(branch))
      await assertPutAside(directory, branch);
    await changeBranch(home, branch.volumeId, () => ({
      allowedDestinations,
      updatedAt: new Date().toISOString(),
    }));
    await applyDestinations(directory);
    await tellOtherHosts(directory, destinations);
  });
}

/**
 * A restore goes ahead even if it cannot disable the subscriptions and jobs of the state that it keeps. Then only the
 * lack of destinations keeps them from doing the work of the branch that took its place. Throws BRANCH_SUBSCRIBED.
 */
async function assertPutAside(root: string, { name }: Branch): Promise<void> {
  const isEnabled = await withNodes(root, 'branch allow', async (nodes) =>
    hasEnabled(await readCopy(nodes, await newest(nodes, 'commitLsn'))),
  );
  if (!isEnabled) return;
  throw new DbError(
    'BRANCH_SUBSCRIBED',
    `branch "${name}" is a kept state with enabled subscriptions or pg_cron jobs, which would act for its original`,
    {
      hint: `First run ALTER SUBSCRIPTION name DISABLE in it for each row of pg_subscription. If it has pg_cron, also run: aurora config set --branch ${shellWord(name)} cron.launch_active_jobs=off`,
    },
  );
}

/** Another host reads the registry only when a command runs there, or under `aurora serve`. Throws NET_CONTROL. */
function tellOtherHosts(root: string, destinations: readonly string[]): Promise<void> {
  const query = destinations.map((one) => `to=${encodeURIComponent(one)}`).join('&');
  return Cluster.use(root, async (cluster) => {
    if (!cluster.manifest.volume.network) return;
    await withComputes(cluster, async (computes, all) => {
      for (const compute of all.filter(({ isHere }) => !isHere))
        try {
          if (compute.isRunning || (await wakeComputes(cluster, computes, [compute])))
            await computes.ask(compute, 'POST', `/destinations?${query}`, ASK_TIMEOUT_MS);
        } catch (cause) {
          if (!isDbError(cause)) throw cause;
          throw new DbError(
            'NET_CONTROL',
            `the destinations are stored, but compute "${compute.name}" on ${compute.host} does not have them yet: ${errorMessage(cause)}`,
            { hint: 'Run the command again, or run "aurora branch list" on that host.', cause },
          );
        }
    });
  });
}
