/** Finds the server in a cluster's directory, which clients use unless they name another. */
import { DbError } from '../base/errors.js';
import type { DefaultServer } from '../pgwire/client/options.js';
import { Cluster } from './records/cluster.js';
import { offerInstallation } from './directory/installation.js';

/**
 * Returns the address and superuser of the cluster that -D or AURORA_HOME names; null if none is named.
 * Throws CLUSTER_MISSING.
 */
export function defaultServer(dir: string | undefined): DefaultServer | null {
  if (!dir) return null;
  offerInstallation(dir);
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
