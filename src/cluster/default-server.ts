/** The server of a cluster's directory, for clients that name no other. */
import { DbError } from '../engine/errors.js';
import type { DefaultServer } from '../psql/connection/options.js';
import { Cluster } from './directory/cluster.js';

/**
 * The cluster named by -D or AURORA_HOME, as a place to connect to; null when none is named. Throws
 * CLUSTER_MISSING.
 */
export function defaultServer(dir: string | undefined): DefaultServer | null {
  if (!dir) return null;
  return Cluster.use(dir, ({ manifest }) => {
    const { socketDir, superuser } = manifest.volume;
    const [compute] = manifest.computes;
    if (!compute)
      throw new DbError('CLUSTER_NO_COMPUTE', `there is no compute of cluster "${dir}" on this host`, {
        hint: 'Connect to one on another host: aurora status --dsn',
      });
    return { host: socketDir, port: compute.port, user: superuser };
  });
}
