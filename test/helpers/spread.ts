/** Waits for the moves of a spread cluster, and changes its placement by hand. */
import { isDbError } from '../../src/base/errors.js';
import { allGroups } from '../../src/engine/placement/group-mask.js';
import { lackingGroups, namedMask } from '../../src/engine/placement/moves.js';
import { namedNodes, nodesFrom, type Placement } from '../../src/engine/placement/placement.js';
import type { NodeStatus } from '../../src/net/node-status.js';
import type { StorageClient } from '../../src/net/storage-client.js';
import { eventually, PATIENCE_MS, type TestCluster } from './cluster.js';

type Nodes = Pick<TestCluster, 'storageNodes' | 'storagePid' | 'withNode'>;

export interface Spread {
  /** The newest that a live node knows. */
  readonly placement: Placement;
  /** Those of the live nodes. */
  readonly statuses: readonly NodeStatus[];
}

/** Asks the live nodes. Null if one does not answer, or none knows a placement. */
export async function spreadOf(cluster: Nodes): Promise<Spread | null> {
  const ask = (client: StorageClient): Promise<[NodeStatus, Placement | null]> =>
    Promise.all([client.status(), client.placement()]);
  try {
    const answers = await Promise.all(liveNodes(cluster).map((id) => cluster.withNode(id, ask)));
    const [placement] = answers.flatMap(([, known]) => known ?? []).sort((a, b) => b.version - a.version);
    return placement ? { placement, statuses: answers.map(([status]) => status) } : null;
  } catch (err) {
    if (isDbError(err) && (err.code.startsWith('NET_') || err.code === 'NODE_STOPPING')) return null;
    throw err;
  }
}

/** What keeps the cluster from being settled; null if nothing does. */
export function unsettled({ placement, statuses }: Spread): string | null {
  for (const { id, placementVersion, moves } of statuses) {
    if (placementVersion !== placement.version) return `${id} has placement ${placementVersion}`;
    const named = namedMask(placement, id);
    if (moves?.state !== 'idle' || moves.heldInAll !== named || moves.heldInAny !== named)
      return `${id} is named for ${named} by placement ${placement.version}: ${JSON.stringify(moves)}`;
  }
  const planning = statuses.find(({ balancer }) => balancer?.isActive && !balancer.isSettled);
  if (planning) return `the balancer of ${planning.id} is not done`;
  const lacking = lackingGroups(
    placement,
    statuses.map(({ moves }) => moves!.heldInAll),
  );
  return lacking === '' ? null : `the groups ${lacking} lack copies`;
}

/**
 * Waits until all live nodes know the newest placement and hold exactly their named groups in all volumes, and no
 * group lacks copies. That is also so before the balancer has noticed a change: `isPlanned` recognizes the placement
 * to wait for.
 */
export async function settled(
  cluster: Nodes,
  isPlanned: (placement: Placement) => boolean = () => true,
  timeoutMs = 2 * PATIENCE_MS,
): Promise<Spread> {
  let why: string | null = null;
  const probe = async (): Promise<Spread | null> => {
    const spread = await spreadOf(cluster);
    if (!spread) why = 'a node does not answer, or there is no placement';
    else
      why = isPlanned(spread.placement)
        ? unsettled(spread)
        : `not planned: ${JSON.stringify(spread.placement)}`;
    return why === null ? spread : null;
  };
  return eventually('the pages are where the placement says', probe, timeoutMs).catch((err: unknown) => {
    throw new Error(`${(err as Error).message}: ${why}`, { cause: err });
  });
}

/** The next version of a placement. `namesOf` is given the nodes that are named for a group now. */
export function renamed(
  placement: Placement,
  namesOf: (names: string[], group: number) => readonly string[],
): Placement {
  const names = allGroups(placement.striping).map((group) => namesOf(namedNodes(placement, group), group));
  return { ...placement, version: placement.version + 1, nodes: nodesFrom(names) };
}

/**
 * Tells the live nodes of a placement that the members' document does not have. `change` is given the newest one;
 * the version is raised here. A balancer that is not paused may move the groups back.
 */
export async function announce(
  cluster: Nodes,
  change: (placement: Placement) => Placement,
): Promise<Placement> {
  const { placement } = await eventually('the nodes tell their placement', () => spreadOf(cluster));
  const next = { ...change(placement), version: placement.version + 1 };
  for (const id of liveNodes(cluster)) await cluster.withNode(id, (client) => client.announcePlacement(next));
  return next;
}

function liveNodes(cluster: Nodes): string[] {
  return cluster.storageNodes.map(({ id }) => id).filter((id) => cluster.storagePid(id) !== null);
}
