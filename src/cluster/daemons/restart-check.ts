/** The checks of a restart's new options, made while a mistake in them still leaves the server running. */
import { postgresOf } from '../../compute/postgres/install.js';
import { refusalOf } from '../../compute/settings/refusal.js';
import { DbError } from '../../engine/errors.js';
import { Cluster } from '../directory/cluster.js';
import { assertUnassigned } from '../directory/cluster-ports.js';
import { computePid } from '../directory/running.js';
import { assertPortFree } from '../ports.js';
import type { StartOptions } from './start.js';

const UNCHANGED = 'The server was not stopped.';

/** Throws CLUSTER_MISSING, CLUSTER_PORT_IN_USE, COMPUTE_PG_START. */
export function checkRestart(
  root: string,
  { port, settings }: Pick<StartOptions, 'port' | 'settings'>,
): Promise<void> {
  return Cluster.use(root, async ({ layout, manifest: { computes, volume } }) => {
    const [compute] = computes;
    // Otherwise there is nothing to lose, and the start makes these checks itself.
    if (!compute || computePid(layout, compute.name) === null) return;
    if (port !== undefined && port !== compute.port) {
      await assertPortFree(port, `${UNCHANGED} Choose another port.`);
      assertUnassigned(layout.root, port);
    }
    if (settings === undefined || Object.keys(settings).length === 0) return;
    const reason = await refusalOf(await postgresOf(volume), settings);
    if (reason !== null)
      throw new DbError('COMPUTE_PG_START', `PostgreSQL refuses the options: ${reason}`, {
        reaction: 'usage',
        hint: UNCHANGED,
      });
  });
}
