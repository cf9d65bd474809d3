/** Recognizes a node whose pages and WAL no longer meet, and which catch-up cannot repair; see rebuild.ts. */
import { isDbError } from '../../../engine/errors.js';
import type { LogStore } from '../../../engine/log/index.js';
import { formatLsn, type Lsn } from '../../../engine/lsn.js';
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

/** Whether a WAL begins inside the segment of the byte at `last`, or later. */
function beginsAfterSegmentStart(logStart: Lsn, last: number, segmentSize: number): boolean {
  return logStart > last - (last % segmentSize);
}

/**
 * Notices that a node lacks the beginning of its last WAL segment. A compute continues writing in that segment and
 * needs all of it, so a new WAL begins with it, and garbage collection never removes it. The loss is only reported,
 * because a WAL cannot be extended backwards. It ends when the WAL moves on to another segment.
 */
export class LastSegment {
  private size: number | undefined;

  constructor(
    private readonly log: Pick<LogStore, 'startLsn' | 'endLsn'>,
    private readonly pages: Pick<
      PageStore,
      'appliedLsn' | 'lastRecordLsn' | 'controlSnapshot' | 'isWritable'
    >,
  ) {}

  get isIncomplete(): boolean {
    const { log, pages } = this;
    this.size ??= this.storedSize();
    if (this.size === undefined || log.startLsn === log.endLsn) return false;
    // The last record may begin in the segment before the end, but only applied records are known.
    const last = (pages.appliedLsn === log.endLsn && pages.lastRecordLsn) || log.endLsn - 1;
    return beginsAfterSegmentStart(log.startLsn, last, this.size);
  }

  private storedSize(): number | undefined {
    const { pages } = this;
    if (pages.appliedLsn === 0 || !pages.isWritable) return undefined;
    try {
      return pages.controlSnapshot(pages.appliedLsn)?.state.segmentSize;
    } catch (err) {
      if (isDbError(err, 'PAGE_STORE_DAMAGED')) return undefined; // the store has reported it
      throw err;
    }
  }
}

/** Whether a peer lacks the beginning of its last WAL segment, as far as its status tells. */
export function hasIncompleteSegment(
  { status }: { readonly status: Pick<PeerStatus, 'logStart' | 'scl'> },
  segmentSize: number,
): boolean {
  return (
    status.logStart < status.scl && beginsAfterSegmentStart(status.logStart, status.scl - 1, segmentSize)
  );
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
