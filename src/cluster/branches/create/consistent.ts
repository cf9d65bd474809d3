/** A branch of a volume that follows a database by logical replication begins where that had one moment of the source. */
import { existsSync } from 'node:fs';
import {
  hasOneMoment,
  lastMoment,
  logicalNotice,
  logicalStateOf,
} from '../../../engine/copies/logical-state.js';
import { DbError, isDbError, reworded } from '../../../base/errors.js';
import type { Lsn } from '../../../engine/lsn.js';
import { Cluster } from '../../records/cluster.js';
import { clusterLayout } from '../../directory/layout.js';
import type { NodeClients } from '../../connections/node-clients.js';
import { readCopy } from '../copy-notice.js';
import type { ParentPrimary } from './parent-primary.js';

const HINT = 'Try again without --as-of, when "aurora follow status" says "streaming".';

interface Parent {
  readonly home: string;
  readonly nodes: NodeClients;
  /** Null unless the branch is to have the present state. */
  readonly primary: ParentPrimary | null;
  readonly warn: (line: string) => void;
}

/**
 * Returns `found`, or what `find` makes of a new moment of the source, or else of the last one before `found`. Throws
 * FOLLOW_INCOMPLETE, MOMENT_TOO_OLD.
 */
export async function lastConsistent<T extends { lsn: Lsn }>(
  parent: Parent,
  found: T,
  find: (lsn: Lsn) => Promise<T>,
): Promise<T & { readonly sourceNotice: string[] }> {
  const { home, nodes, primary, warn } = parent;
  // Other clusters are spared the question. With several hosts, the source may be another host's.
  const mayFollow =
    existsSync(clusterLayout(home).follow) ||
    Cluster.use(home, ({ manifest }) => Boolean(manifest.volume.network));
  const state = mayFollow ? logicalStateOf((await readCopy(nodes, found.lsn)).files) : null;
  if (state === null || hasOneMoment(state))
    return { ...found, sourceNotice: logicalNotice(state, Date.now()) };
  const from = (other: T): ReturnType<typeof lastConsistent<T>> =>
    lastConsistent({ ...parent, primary: null }, other, find);
  const fresh = state.changing ? null : await primary?.align();
  if (fresh) return from(await find(fresh));
  const last = lastMoment(state);
  const why = state.changing
    ? 'tables are being copied from the source at that moment'
    : 'the refreshed tables are older than the others at that moment';
  if (last === null) {
    const isFirst = state.changing?.lsn === null;
    const message = isFirst ? 'the first copy of the source is not complete at that moment' : why;
    throw new DbError('FOLLOW_INCOMPLETE', message, { reaction: 'usage', hint: HINT });
  }
  const earlier = await find(last.lsn).catch((err: unknown) => {
    if (!isDbError(err, 'MOMENT_TOO_OLD')) throw err;
    throw reworded(err, `${why}, and the last consistent state is gone`, { hint: HINT });
  });
  warn(`warning: ${why}, so this is its state of ${new Date(last.atMs).toISOString()}`);
  return from(earlier);
}
