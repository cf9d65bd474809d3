/** An operation together with its open cluster. */
import { Cluster } from '../records/cluster.js';
import { operationOf, type Operation, type OperationRequest } from './operation.js';

export type Context = Operation & Cluster;

/** Opens the request's cluster for the duration of `work`. Throws as Cluster.use(). */
export function withCluster<T>(request: OperationRequest, work: (context: Context) => T): T {
  return Cluster.use(request.root, ({ layout, manifest }) =>
    work({ ...operationOf(request), root: layout.root, layout, manifest }),
  );
}
