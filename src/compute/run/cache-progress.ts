/** The progress of PostgreSQL and of storage, from which the disk cache knows which blocks it may evict. */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError } from '../../base/errors.js';
import { parseLsn, type Lsn } from '../../engine/lsn.js';
import { ForkNumber } from '../../engine/wal/types.js';
import { allGroupsApplied } from '../nodes/waits.js';
import type { CachedVolume } from '../pagein/disk-cache.js';
import type { PageAgent } from '../pagein/page-agent.js';
import type { Progress } from '../pagein/sweeper.js';
import type { VolumeSource } from '../pagein/volume-source.js';
import { VolumeSessions } from '../postgres/sessions.js';
import { untilStopped } from '../../base/time/waiting.js';
import type { RunContext } from './context.js';

/**
 * Timeout for storage nodes, which may have a large backlog of WAL. If it expires, changed blocks stay in the
 * cache until a later attempt.
 */
const APPLIED_MS = 60_000;
/** How long to wait for the other nodes once the first has applied the WAL. */
const OTHERS_MS = 200;
/** How often, and how long, a replica is asked whether it has replayed what it had received. */
const REPLAY_POLL_MS = 50;
const REPLAY_MS = 60_000;

type Rows = Record<string, string>[];
export type FindProgress = (sessions: VolumeSessions, signal: AbortSignal) => Promise<Progress>;

/**
 * Writes an empty logical message after all existing records and flushes it, so that storage receives them.
 */
export const progressOfWriting: FindProgress = async (sessions) => {
  const lsn = await sessions.logMessage('aurora.cache', Buffer.alloc(0));
  const sql = 'select pg_catalog.pg_snapshot_xmin(pg_catalog.pg_current_snapshot())::pg_catalog.text as xid';
  const [row] = (await sessions.run(sql)) as Rows;
  return { lsn, oldestXid: Number(BigInt.asUintN(32, BigInt(row!['xid']!))) };
};

/**
 * Waits until a replica has replayed what it had received, including the record that it was working on. Pages
 * must not be newer than what it has replayed, so they are read at that LSN. Throws COMPUTE_SWEEPER on
 * timeout.
 */
export const progressOfReplay: FindProgress = async (sessions, signal) => {
  const sql = `select pg_catalog.pg_last_wal_receive_lsn()::pg_catalog.text as received, pg_catalog.pg_last_wal_replay_lsn()::pg_catalog.text as replayed`;
  let received: Lsn | null = null;
  for (const deadline = performance.now() + REPLAY_MS; performance.now() < deadline;) {
    const [row] = (await sessions.run(sql)) as Rows;
    received ??= parseLsn(row!['received']!);
    const replayed = parseLsn(row!['replayed']!);
    // A replica has no transactions of its own that change anything.
    if (replayed >= received) return { lsn: replayed, oldestXid: 0 };
    await sleep(REPLAY_POLL_MS, undefined, { signal });
  }
  throw new DbError('COMPUTE_SWEEPER', 'the replica has not yet replayed the WAL that it had received');
};

export function cachedVolume(
  { config, links, reader, log }: RunContext,
  source: VolumeSource,
  agent: PageAgent,
  find: FindProgress,
): CachedVolume {
  const sessions = new VolumeSessions({ ...config, log });
  const closing = new AbortController();
  return {
    progress: () => find(sessions, closing.signal),
    /**
     * One node is enough to read from, but the others get a moment to catch up so that they share the load.
     * In a spread cluster, the router avoids the holders that have not answered yet.
     */
    async applied(lsn) {
      if (links.holders.isSpread)
        return untilStopped(allGroupsApplied(links, lsn, APPLIED_MS), closing.signal);
      const nodes = links.connected().map((node) => node.waitApplied({ lsn, timeoutMs: APPLIED_MS }));
      const all = Promise.allSettled(nodes);
      await untilStopped(Promise.any(nodes), closing.signal);
      await Promise.race([all, sleep(OTHERS_MS)]);
    },
    size(rel, lsn) {
      const fork = { ...rel, fork: ForkNumber.main, lsn };
      const answer = reader.read('the size of a relation', (node) => node.relationSize(fork));
      return untilStopped(answer, closing.signal);
    },
    moveTo(lsn) {
      source.moveTo(lsn);
      agent.forget();
    },
    evicted: () => agent.spareDisk(),
    close() {
      closing.abort();
      return sessions.close();
    },
  };
}
