/** Decides which storage node writes a volume's backups, and when it may record a gap in the archived WAL. */
import type { Lsn } from '../../../engine/lsn.js';
import { votersOf } from '../../../engine/quorum/membership.js';
import type { PeerStatus } from '../members/peer-status.js';

export interface Candidate {
  readonly id: string;
  readonly status: Pick<
    PeerStatus,
    'voter' | 'logStart' | 'scl' | 'lacksLog' | 'backup' | 'holdings' | 'membership'
  >;
}

/** How long to wait for a node that is ahead in the queue and archives nothing, or that does not answer. */
export const STANDSTILL_MS = 30_000;

/**
 * Returns the node's position in the queue; 0 writes. Each node computes it from the statuses of all. Two
 * nodes that write at once do no harm, so they need no agreement.
 */
export function queuePosition(self: Candidate, others: readonly Candidate[], needed: Lsn | null): number {
  const lacksWal = (node: Candidate): boolean =>
    (needed !== null && node.status.logStart > needed) || node.status.lacksLog === true;
  const rank = (node: Candidate): number =>
    (lacksWal(node) ? 8 : 0) +
    (node.status.voter ? 0 : 4) + // a learner
    ((node.status.backup?.problem ?? null) === null ? 0 : 2) +
    (isPageNode(node) ? 1 : 0);
  const isBefore = (other: Candidate): boolean => {
    const difference = rank(other) - rank(self);
    return (
      difference < 0 || (difference === 0 && other.id.localeCompare(self.id, 'en', { numeric: true }) < 0)
    );
  };
  return others.filter(isBefore).length;
}

/** A page node can write backups, but commits do not wait for its WAL, so it is more often behind. */
function isPageNode({ id, status: { holdings, membership } }: Candidate): boolean {
  const member = membership.configuration?.members.find((one) => one.id === id);
  return holdings !== undefined && member?.voter === false;
}

/** `stillMs`: the time for which WAL has been waiting and nothing was archived. */
export function isTurnOf(place: number, stillMs: number): boolean {
  return stillMs >= place * STANDSTILL_MS;
}

/**
 * Whether a node that lacks the WAL beginning at `needed` may record a gap. It never may while a connected node has
 * that WAL, because an outage of the store can delay that node's upload for any length of time.
 */
export function mayRecordGap(
  self: Candidate,
  connected: readonly Candidate[],
  peerIds: readonly string[],
  needed: Lsn,
  stillMs: number,
): boolean {
  const { configuration } = self.status.membership;
  const voters = configuration ? votersOf(configuration) : [self.id, ...peerIds];
  // Nothing is committed without a majority, so waiting for one delays no WAL.
  if (2 * [self, ...connected].filter(({ id }) => voters.includes(id)).length <= voters.length) return false;
  if (connected.some(({ status }) => status.logStart <= needed && status.scl > needed)) return false;
  return connected.length === peerIds.length || stillMs >= STANDSTILL_MS;
}
