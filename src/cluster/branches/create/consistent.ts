/** A branch of a volume that follows a database by logical replication begins where that was a consistent copy. */
import { existsSync } from 'node:fs';
import { logicalNotice, logicalStateOf } from '../../../engine/copies/logical-state.js';
import { DbError, isDbError, reworded } from '../../../engine/errors.js';
import type { Lsn } from '../../../engine/lsn.js';
import { Cluster } from '../../directory/cluster.js';
import { clusterLayout } from '../../directory/layout.js';
import type { NodeClients } from '../../status/node-clients.js';
import { readCopy } from '../copy-notice.js';

const HINT = 'Try again when "aurora follow status" says "streaming".';

/** Returns `found`, or what `find` makes of the last consistent moment before it. Throws FOLLOW_INCOMPLETE, MOMENT_TOO_OLD. */
export async function lastConsistent<T extends { lsn: Lsn }>(
  { home, nodes, warn }: { home: string; nodes: NodeClients; warn: (line: string) => void },
  found: T,
  find: (lsn: Lsn) => Promise<T>,
): Promise<T & { readonly sourceNotice: string[] }> {
  // Other clusters are spared the question. With several hosts, the source may be another host's.
  const mayFollow =
    existsSync(clusterLayout(home).follow) ||
    Cluster.use(home, ({ manifest }) => Boolean(manifest.volume.network));
  const state = mayFollow ? logicalStateOf((await readCopy(nodes, found.lsn)).files) : null;
  if (!state?.changing) return { ...found, sourceNotice: logicalNotice(state, Date.now()) };
  if (state.changing.lsn === null)
    throw new DbError('FOLLOW_INCOMPLETE', 'the first copy of the source is not complete at that moment', {
      reaction: 'usage',
      hint: HINT,
    });
  const earlier = await find(state.changing.lsn).catch((err: unknown) => {
    if (!isDbError(err, 'MOMENT_TOO_OLD')) throw err;
    throw reworded(err, 'tables are being copied from the source, and the last consistent state is gone', {
      hint: HINT,
    });
  });
  const time = new Date(state.consistentAtMs!).toISOString();
  warn(`warning: tables are being copied from the source at that moment, so this is its state of ${time}`);
  return lastConsistent({ home, nodes, warn }, earlier, find);
}
