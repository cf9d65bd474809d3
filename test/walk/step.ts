/** One thing that an administrator, the application or bad luck does, with the checks of its effect. */
import { Cluster } from './cluster.js';
import type { World } from './world.js';

export interface Step {
  isPossible(world: World): boolean;
  run(world: World): Promise<void>;
}

/** A step for any cluster that `suits`. One that follows has caught up before. */
export function onCluster(
  suits: (cluster: Cluster, world: World) => boolean,
  run: (world: World, cluster: Cluster) => Promise<void>,
): Step {
  const candidates = (world: World): Cluster[] => world.clusters.filter((cluster) => suits(cluster, world));
  return {
    isPossible: (world) => candidates(world).length > 0,
    async run(world) {
      const cluster = world.random.pick(candidates(world));
      if (cluster === world.standby) await world.checkStandby();
      await run(world, cluster);
    },
  };
}

export const always = (): boolean => true;

/** Nothing follows it, so its history may change. */
export const isAlone = (cluster: Cluster, world: World): boolean =>
  world.primary === cluster && world.standby === null;

export const isCluster = (server: unknown): server is Cluster => server instanceof Cluster;
