/** Recognizes a node whose pages and WAL no longer meet, and which catch-up cannot repair; see rebuild.ts. */
import { isDbError } from '../../../engine/errors.js';
import type { LogStore } from '../../../engine/log/index.js';
import { formatLsn, lsn, type Lsn } from '../../../engine/lsn.js';
import type { PageStore } from '../../../engine/pages/store.js';
import type { PeerStatus } from '../members/peer-status.js';

interface Peer {
  readonly status: Pick<PeerStatus, 'scl' | 'logStart' | 'appliedLsn' | 'ingestError'>;
}

/** Whether some peer has WAL beyond `at`, and none of those still has the byte there. */
export function isLogLost(at: Lsn, peers: readonly Peer[]): boolean {
  const ahead = peers.filter(({ status }) => status.scl > at);
  return ahead.length > 0 && ahead.every(({ status }) => status.logStart > at);
}

export interface Segment {
  readonly begin: Lsn;
  readonly end: Lsn;
}

/**
 * Returns the last WAL segment if the file with its beginning is gone; else null. A compute continues writing in that
 * segment and needs all of it, so garbage collection never removes such a file.
 */
export function incompleteSegment(
  log: Pick<LogStore, 'hasFirstFile' | 'startLsn' | 'endLsn'>,
  pages: Pick<PageStore, 'appliedLsn' | 'controlSnapshot'>,
): Segment | null {
  if (log.hasFirstFile || pages.appliedLsn === 0) return null;
  try {
    const size = pages.controlSnapshot(pages.appliedLsn)?.state.segmentSize;
    if (size === undefined) return null;
    const begin = lsn(log.endLsn - (log.endLsn % size));
    return log.startLsn > begin ? { begin, end: lsn(begin + size) } : null;
  } catch (err) {
    if (isDbError(err, 'PAGE_STORE_DAMAGED')) return null; // the store has reported it
    throw err;
  }
}

/** Errors of ingest which say that the bytes after the applied LSN are absent, or are not the next record. */
const BROKEN_OFF = /^(LOG_OUT_OF_RANGE|PAGE_LOG_GAP|NODE_NO_PAGES|WAL_BAD_\w+|WAL_WRONG_SYSTEM)$/;

/**
 * Says why the node's WAL does not continue its pages; null if it does. Also null until a peer has pages beyond the
 * break: where all nodes stop at the same record, a rebuild would gain nothing.
 */
export function whyCutOff(
  { appliedLsn, logStart, ingestError }: Pick<Peer['status'], 'appliedLsn' | 'logStart' | 'ingestError'>,
  peers: readonly Peer[],
): string | null {
  const isBeyond = ({ status }: Peer): boolean =>
    status.ingestError === null && status.appliedLsn > appliedLsn && status.appliedLsn >= logStart;
  if (!peers.some(isBeyond)) return null;
  const pages = `the pages end at ${formatLsn(appliedLsn)}`;
  if (logStart > appliedLsn) return `${pages}, but the WAL begins at ${formatLsn(logStart)}`;
  if (ingestError === null || !BROKEN_OFF.test(ingestError.code)) return null;
  return `${pages}, and the WAL does not continue there: ${ingestError.message}`;
}
