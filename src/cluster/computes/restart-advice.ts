/** Suggests the least disruptive way to apply settings that need a restart. */
import { Cluster } from '../records/cluster.js';
import { withComputes, type AnyCompute, type Computes } from '../status/all-computes.js';
import { fallBackTo } from '../../base/errors.js';

const restartOf = ({ name }: AnyCompute): string =>
  `"aurora compute stop ${name} && aurora compute start ${name}"`;

/**
 * Returns the commands that apply a pending setting on this host. `aurora restart` affects only one host, and
 * stops its storage node for a while. A switchover is quicker, and restarts both the former primary and its
 * successor. `root` is null for a server that was named by its address.
 */
export function restartAdvice(root: string | null): Promise<string> {
  if (root === null) return Promise.resolve('aurora restart');
  return Cluster.use(root, async (cluster) => {
    if (!cluster.manifest.volume.network) return 'aurora restart';
    return withComputes(cluster, async (computes, all) => {
      const running = all.filter(({ isRunning }) => isRunning);
      const primary = running.find(({ role }) => role === 'primary');
      if (!primary || running.every(({ isHere }) => isHere)) return 'aurora restart';
      const replicas = running.filter((compute) => compute !== primary);
      if (!primary.isHere) {
        const own = replicas.filter(({ isHere }) => isHere).map(restartOf);
        return `first look at the primary with "aurora config list" on ${primary.host}; for this host, ${own.join(', ')}`;
      }
      const successor = await successorAmong(computes, replicas);
      const first = successor
        ? `"aurora promote ${successor.name}" (a switchover, which restarts it and the primary)`
        : restartOf(primary);
      const rest = replicas.filter((replica) => replica !== successor);
      return [first, ...rest.map((replica) => `${restartOf(replica)} on ${replica.host}`)].join(', then ');
    });
  });
}

/** Finds a running replica that may take over, that is, one without --no-failover. */
async function successorAmong(
  computes: Computes,
  replicas: readonly AnyCompute[],
): Promise<AnyCompute | undefined> {
  for (const compute of replicas) {
    // A replica that does not answer is not a candidate.
    const status = await computes.status(compute).catch(fallBackTo(null));
    if (status?.state === 'running' && status.replica?.failover) return compute;
  }
  return undefined;
}
