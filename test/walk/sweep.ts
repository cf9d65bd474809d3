/** Reads back all that a cluster still offers, before the walk leaves it. */
import { checkBackups } from './backups.js';
import { visit } from './branch-steps.js';
import type { Cluster } from './cluster.js';
import { readMoment } from './everyday-steps.js';
import { assertSetUp } from './main-steps.js';
import { hasMoments } from './moments.js';
import { assertState } from './state.js';
import type { World } from './world.js';

const MOMENTS_MAX = 4;

export async function sweep(world: World, cluster: Cluster): Promise<void> {
  const { main, branches, past } = cluster.model;
  if (cluster === world.standby) await world.checkStandby();
  // The compute's cache could hide pages that storage has lost.
  await cluster.run('restart', '-m', 'immediate', '-t', '120');
  await assertSetUp(cluster, await cluster.healthy());
  if (cluster === world.standby) await world.checkStandby();
  else await assertState(`main of ${cluster.name}, from storage`, cluster.session, main.state);
  for (const branch of branches) await visit(world, cluster, branch, false);
  const moments = hasMoments(cluster)
    ? Math.min(new Set(past.map(({ volume }) => volume)).size, MOMENTS_MAX)
    : 0;
  for (let i = 0; i < moments; i++) await readMoment(world, cluster, main);
  if (cluster.backups !== null) await checkBackups(world, cluster, true);
}
