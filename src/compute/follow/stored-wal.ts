/** The search of a following volume's own WAL for what a release without the follower's checks has stored. */
import { setImmediate as turn } from 'node:timers/promises';
import { beginsMinimalWal } from '../../engine/control/standby-stops.js';
import { DbError } from '../../base/errors.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import { XLOG_BLCKSZ } from '../../engine/page/constants.js';
import { modeSince } from '../../engine/quorum/index.js';
import { recordsBackwards } from '../../engine/wal/backwards.js';
import { pageHeaderSize } from '../../engine/wal/page-header.js';
import { Rmgr } from '../../engine/wal/types.js';
import type { StorageLinks } from '../nodes/links.js';
import { askVoters } from '../nodes/voters.js';
import type { EmptyEpoch } from '../primary/epoch.js';

const ASK_MS = 5000;

/**
 * The end of the last record before the source first ran with wal_level = minimal; null if the WAL that the nodes still
 * have shows no such run. Storage has stopped by itself at the other records that are refused. Throws NODE_*, WAL_*.
 */
export async function findMinimalWal(
  links: StorageLinks,
  { core, writer, recoveryLsn: end, state: { segmentSize } }: EmptyEpoch,
  stop: AbortSignal,
): Promise<Lsn | null> {
  const since = modeSince(core.history);
  const start = lsn(Math.max(since - (since % XLOG_BLCKSZ), await logStart(links)));
  let missing = Infinity;
  const read = (begin: Lsn, upTo: Lsn): Promise<Buffer> =>
    writer.readLog(begin, upTo).catch((err: unknown) => {
      missing = begin;
      throw err;
    });
  let found: Lsn | null = null;
  try {
    for await (const records of recordsBackwards(
      { start, end, segmentSize, read },
      (rmid) => rmid === Rmgr.XLOG,
    )) {
      found = records.find(beginsMinimalWal)?.startLsn ?? found;
      await turn();
      stop.throwIfAborted();
    }
  } catch (err) {
    // The oldest WAL comes last, and may have been removed meanwhile.
    if (missing >= (await logStart(links))) throw err;
  }
  if (found === null) return null;
  const page = found - (found % XLOG_BLCKSZ);
  return found === page + pageHeaderSize(page, segmentSize) ? lsn(page) : found;
}

async function logStart(links: StorageLinks): Promise<number> {
  const statuses = await askVoters(links, (node) => node.status(ASK_MS));
  const starts = statuses.filter(({ scl, logStart: start }) => scl > start).map((status) => status.logStart);
  if (starts.length === 0) throw new DbError('NODE_NONE_READABLE', 'no storage node can be reached');
  return Math.min(...starts);
}
