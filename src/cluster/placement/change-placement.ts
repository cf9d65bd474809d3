/**
 * Reads and changes a cluster's placement (engine/placement/placement.ts). A change is a compare-and-swap in the
 * members' document of the first volume. Nodes act on it once it is announced to them.
 */
import { DbError } from '../../base/errors.js';
import { parsePlacement, type Placement } from '../../engine/placement/placement.js';
import { newestPlacement } from '../../engine/register/index.js';
import { Cluster } from '../records/cluster.js';
import { ASK_TIMEOUT_MS, withNodes, type NodeClients } from '../connections/node-clients.js';
import { amendDocument, readDocument, type DocumentAccess } from '../connections/document.js';

/**
 * Returns the next placement, whose version is ignored, or null to leave it as it is. `now` is null if the cluster
 * has none. It is called again if another proposer got there first.
 */
export type PlacementChange = (now: Placement | null) => Omit<Placement, 'version'> | null;

/** The newest placement among the nodes that answer. */
export async function announcedPlacement(nodes: NodeClients): Promise<Placement | null> {
  const answers = await nodes.askAllSettled(async (client) =>
    (await client.status(ASK_TIMEOUT_MS)).placementVersion ? client.placement(ASK_TIMEOUT_MS) : null,
  );
  return answers.reduce<Placement | null>(
    (newest, { value }) => ((value?.version ?? 0) > (newest?.version ?? 0) ? value : newest),
    null,
  );
}

/** Runs `work` with access to the document that has the placement. `home`: the cluster's directory. */
export function withPlacementAccess<T>(
  home: string,
  work: (access: DocumentAccess) => Promise<T>,
): Promise<T> {
  return Cluster.use(home, ({ layout, manifest }) => {
    const record = manifest.cluster.firstVolume;
    return withNodes(home, { clientId: 'placement', volumeId: record.volumeId }, (nodes) =>
      work({ layout, record, nodes }),
    );
  });
}

/** Returns the placement, and announces it if its proposer has not. Throws as readDocument. */
export async function readPlacement(access: DocumentAccess): Promise<Placement | null> {
  const known = await announcedPlacement(access.nodes);
  const placement = newestPlacement((await readDocument(access)).document, known);
  if (placement && placement.version !== known?.version) await announce(access.nodes, placement);
  return placement;
}

/**
 * Changes the placement, announces it, and returns it. `home`: the cluster's directory. Throws as changeDocument,
 * and what `change` throws.
 */
export function changePlacement(home: string, change: PlacementChange): Promise<Placement | null> {
  return withPlacementAccess(home, (access) => changePlacementWith(access, change));
}

/** As changePlacement. */
export async function changePlacementWith(
  access: DocumentAccess,
  change: PlacementChange,
): Promise<Placement | null> {
  const { nodes } = access;
  const known = await announcedPlacement(nodes);
  const { isOnNodes, document } = await amendDocument(access, (now) => {
    const before = newestPlacement(now, known);
    const next = change(before);
    return next && { placement: parsePlacement({ ...next, version: (before?.version ?? 0) + 1 }) };
  });
  if (!isOnNodes)
    throw new DbError(
      'DOCUMENT_TOO_FEW',
      'most storage nodes with a vote must take part in a change of the placement',
      { reaction: 'usage', hint: 'Check them with: aurora storage status' },
    );
  const placement = newestPlacement(document, known);
  if (placement) await announce(nodes, placement);
  return placement;
}

/** One node is enough, because nodes pass it on. Throws INSPECT_NO_NODE. */
export async function announce(nodes: NodeClients, placement: Placement): Promise<void> {
  await nodes.ask((client) => client.announcePlacement(placement, ASK_TIMEOUT_MS));
}
