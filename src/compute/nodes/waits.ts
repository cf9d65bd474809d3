/**
 * How a starting compute waits for storage nodes: for the first connections, and until pages can be read as
 * of an LSN.
 */
import { notWaitedFor, untilTrue } from '../../base/time/waiting.js';
import { DbError, errorMessage, isDbError } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { cover, type Coverage } from './coverage.js';
import type { StorageLinks } from './links.js';
import { isVoter } from './voters.js';

/**
 * Returns when one node has applied the WAL up to `lsn`, so that pages can be read there. In a spread cluster it
 * also waits for one connected holder of each group. Throws NODE_BEHIND, or INGEST_STOPPED if all nodes have
 * stopped at a record.
 */
export async function anyApplied(links: StorageLinks, lsn: Lsn, timeoutMs: number): Promise<void> {
  if (links.holders.isSpread) {
    const { succeeded, errors } = await appliedInGroups(links, lsn, timeoutMs);
    if (succeeded.size === 0) throw notApplied(lsn, new AggregateError(errors));
  } else
    await Promise.any(links.connected().map((node) => node.waitApplied({ lsn, timeoutMs }))).catch(
      (cause: AggregateError) => Promise.reject(notApplied(lsn, cause)),
    );
}

/**
 * Returns when a holder of every group of a spread cluster has applied the WAL up to `lsn`. Throws as anyApplied(),
 * also if all holders of a group are away.
 */
export async function allGroupsApplied(links: StorageLinks, lsn: Lsn, timeoutMs: number): Promise<void> {
  const { succeeded, errors, missed } = await appliedInGroups(links, lsn, timeoutMs);
  if (succeeded.size > 0 && missed.length === 0) return;
  const away = new DbError('NODE_NONE_READABLE', 'no holder of some groups of pages is connected');
  throw notApplied(lsn, new AggregateError(errors.length > 0 ? errors : [away]));
}

function appliedInGroups(links: StorageLinks, lsn: Lsn, timeoutMs: number): Promise<Coverage> {
  const { holders } = links;
  holders.emit('wanted', lsn);
  holders.keepFresh(performance.now());
  return cover(links, async (node) =>
    holders.reached(node.nodeId, await node.waitApplied({ lsn, timeoutMs })),
  );
}

function notApplied(lsn: Lsn, cause: AggregateError): DbError {
  const reasons: unknown[] = cause.errors;
  const first = reasons[0];
  // If ingest has stopped on all nodes, more time is no help.
  const stopped = isDbError(first) && reasons.every((one) => isDbError(one, 'INGEST_STOPPED'));
  return new DbError(
    stopped ? 'INGEST_STOPPED' : 'NODE_BEHIND',
    `no storage node has pages as of ${formatLsn(lsn)} yet: ${errorMessage(first)}`,
    {
      cause,
      reaction: 'retry',
      hint:
        (stopped ? first.hint : undefined) ??
        'The nodes may still be applying WAL; check them with: aurora status',
    },
  );
}

/** How long to wait for the other nodes: those of one volume connect within moments of each other. */
const OTHERS_MS = 50;

/**
 * Returns when one storage node is connected, and all voters too unless they take longer. Throws
 * NODE_NONE_READABLE after the time-out, and at once the error with which all of them refuse us;
 * COMPUTE_STOPPED.
 */
export async function anyConnected(
  links: StorageLinks,
  timeoutMs: number,
  stop: AbortSignal | undefined,
): Promise<void> {
  const wait = async (isEnough: () => boolean, ms: number): Promise<void> => {
    await untilTrue(isEnough, links, ['up', 'unusable'], ms, stop);
    if (stop?.aborted) throw notWaitedFor(stop);
  };
  const all = links.endpoints.length;
  await wait(() => links.connected().length > 0 || links.unusable.size === all, timeoutMs);
  if (links.connected().length === 0)
    throw (
      [...links.unusable.values()][0] ??
      new DbError('NODE_NONE_READABLE', 'no storage node can be reached', {
        hint: 'Check the storage nodes with: aurora status',
      })
    );
  const isAwaited = (id: string): boolean =>
    isVoter(links, id) && !links.client(id) && !links.unusable.has(id);
  await wait(() => !links.endpoints.some(({ id }) => isAwaited(id)), OTHERS_MS);
}
