/** The condition of a storage node's copy of a volume: what it should have and lacks. */
import type { Lsn } from '../lsn.js';
import type { EpochHistory } from '../quorum/types.js';

export interface Condition {
  /**
   * incomplete: it lacks part of the last segment, all of which a compute needs to start. damaged: it lacks other WAL.
   * behind: its WAL is sound, but peers have commits after its end, or WAL before its beginning that is still needed.
   */
  readonly log: 'whole' | 'behind' | 'damaged' | 'incomplete';
  readonly pages: 'whole' | 'lacking';
  /** lost: it has forgotten its promises, although the configuration counts on its vote. */
  readonly vote: 'kept' | 'lost';
  /** A majority of the voters runs, and no running node has what it lacks. */
  readonly isBeyondRepair: boolean;
}

export const WHOLE: Condition = { log: 'whole', pages: 'whole', vote: 'kept', isBeyondRepair: false };

export interface Range {
  readonly begin: Lsn;
  readonly end: Lsn;
}

/** What a copy has; see NodeStatus. */
export interface Copy {
  readonly history: EpochHistory;
  readonly logStart: Lsn;
  readonly scl: Lsn;
  /** In the order of LSNs. A range with a CRC can only be replaced as a whole. */
  readonly damaged: readonly (Range & { readonly payloadCrc?: number | null })[];
  readonly appliedLsn: Lsn;
  readonly ingestError: { readonly code: string } | null;
}

/** `segment`: the beginning of the last WAL segment, if it is known. */
export function conditionOfLog(copy: Copy, segment: Lsn | null): Condition['log'] {
  if (segment !== null && wholeFrom(copy) > segment) return 'incomplete';
  const isCutOff = copy.appliedLsn > 0 && copy.logStart > copy.appliedLsn;
  return copy.history.length === 0 || copy.damaged.length > 0 || isCutOff ? 'damaged' : 'whole';
}

/** Whether the copy has lost something that only its peers can give it. A vote comes from a writer. */
export function lacksData({ log, pages }: Condition): boolean {
  return (log !== 'whole' && log !== 'behind') || pages !== 'whole';
}

/** Whether a compute could start from these copies. `lacking` are those whose last segment is incomplete. */
export function canStart(copies: readonly Copy[], lacking: readonly Copy[]): boolean {
  // A node that is behind helps only if it can catch up from the WAL that the others still have.
  const lostUpTo = Math.min(...lacking.map(wholeFrom));
  return lacking.length === 0 || copies.some((one) => !lacking.includes(one) && one.scl >= lostUpTo);
}

function wholeFrom({ logStart, damaged }: Copy): number {
  return damaged.reduce<number>(
    (from, { begin, end }) => (begin < end ? Math.max(from, end) : from),
    logStart,
  );
}
