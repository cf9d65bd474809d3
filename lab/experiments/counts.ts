/** Checks by counters that an experiment has measured what its method says. */
import { DbError } from '../../src/base/errors.js';
import type { AuroraServer, Figures } from '../../src/experiment/index.js';

/** Throws LAB_FAILED unless the count is within its bounds. A metric that does not exist gives NaN, which never is. */
export function assertCount(what: string, count: number, least: number, most = Infinity): void {
  if (count >= least && count <= most) return;
  const bounds = most === Infinity ? `at least ${least}` : least === most ? least : `${least} to ${most}`;
  throw new DbError('LAB_FAILED', `${what}: counted ${count}, but the method needs ${bounds}`, {
    hint: 'The figures would be false. Check the settings of the servers against the method.',
  });
}

/** Reads the metrics of a compute by their names without the prefix, and the sums of those of the storage nodes. */
export async function countsOf(
  server: Pick<AuroraServer, 'metrics'>,
): Promise<Record<'compute' | 'nodes', (name: string) => number>> {
  const { compute, nodes } = await server.metrics();
  const sum = (all: Figures[], name: string): number => all.reduce((total, one) => total + one[name]!, 0);
  return {
    compute: (name) => sum([compute], `aurora_compute_${name}`),
    nodes: (name) => sum(Object.values(nodes), `aurora_storage_${name}`),
  };
}

/** Throws if the compute has taken any page from another compute's files, or from the pool. */
export async function assertNoShortcut(server: Pick<AuroraServer, 'metrics'>): Promise<void> {
  const { compute } = await countsOf(server);
  assertCount('pages borrowed from another compute', compute('pages_borrowed_total'), 0, 0);
  assertCount('pages read from the pool', compute('pool_hits_total'), 0, 0);
}
