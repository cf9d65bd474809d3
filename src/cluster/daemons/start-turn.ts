/** What comes before every start of daemons. */
import { assertSameProtocol } from '../connections/node-clients.js';
import type { ClusterLayout } from '../directory/layout.js';
import { whileStarting, type StartTurn } from '../directory/lock.js';
import { storagePid } from '../directory/running.js';
import { settleInPlace } from '../files/new-place.js';
import { withCluster, type Context } from '../operation/context.js';
import type { OperationRequest } from '../operation/operation.js';
import { Cluster } from '../records/cluster.js';

/**
 * Runs a start of daemons under the start lock (whileStarting), after adapting the cluster to its location.
 * Every start goes through here. Throws WIRE_VERSION, and as whileStarting and settleInPlace.
 */
export function whileStartingHere<T>(
  layout: ClusterLayout,
  turn: StartTurn,
  work: () => Promise<T>,
): Promise<T> {
  return whileStarting(layout, turn, async () => {
    if (mayMeetEarlierRelease(layout)) await assertSameProtocol(layout.root);
    await settleInPlace(layout, turn.progress);
    return work();
  });
}

/** As whileStartingHere(), with the request's cluster open. */
export function whileStartingIn<T>(
  request: OperationRequest & Pick<StartTurn, 'hooks'>,
  work: (context: Context) => Promise<T>,
): Promise<T> {
  return withCluster(request, (context) =>
    whileStartingHere(context.layout, { ...context, hooks: request.hooks }, () => work(context)),
  );
}

/** An earlier release that still runs could not even stop its cluster once a directory of it is migrated. */
function mayMeetEarlierRelease(layout: ClusterLayout): boolean {
  return Cluster.use(
    layout.root,
    ({ manifest }) =>
      manifest.needsMigration &&
      manifest.standing === 'here' &&
      (manifest.volume.isBranch || manifest.storageNodes.some(({ id }) => storagePid(layout, id) !== null)),
  );
}
