/** What a follower reports about itself. */
import type { Exclusions } from '../../engine/copies/logical-state.js';
import type { Trouble } from '../../engine/copies/table-positions.js';

export interface LogicalStatus {
  readonly database: string;
  readonly exclusions: Exclusions;
  /** False while tables are copied. A new branch then begins at `consistentAt`. */
  readonly isConsistent: boolean;
  /** The time of the source's state that main has, or last had, in ISO 8601; null during the first copy. */
  readonly consistentAt: string | null;
  /** What replication does not carry, and the time of its contents. */
  readonly refreshed: readonly string[];
  readonly refreshedAt: string | null;
  /** What the source has and main lacks, each with the reason. */
  readonly leftOut: readonly string[];
  /** Those of them that are tried again, and prevent a promotion. */
  readonly notFollowed: readonly Trouble[];
  /** The number of tables that a promotion must compare first. */
  readonly unverifiedTables: number;
  /** The processes whose transactions the follower is waiting for. */
  readonly waitingFor: string | null;
}

export interface FollowStatus {
  /**
   * streaming: the source's commits become readable; stalled: they arrive, but do not; connecting: it keeps trying;
   * failed: it cannot continue unless something is changed; stopped: it has no source; copying: with logical
   * replication, main is not a consistent copy at the moment.
   */
  state: 'streaming' | 'stalled' | 'connecting' | 'failed' | 'stopped' | 'copying';
  /** The source's hosts and ports. */
  source: string | null;
  /** The replication slot on the source. */
  slot: string | null;
  /** The end of the source's WAL that a write quorum has. */
  receivedLsn: string;
  /** The end of the source's own WAL, as last heard. */
  sourceLsn: string | null;
  lagBytes: number;
  /** The age of the data: 0 while nothing is missing, and growing while the source is not reached. */
  lagMs: number;
  /** The end of the WAL that sessions on main see; null while its PostgreSQL is not running. */
  replayedLsn: string | null;
  /** A danger that does not stop following. */
  warning: string | null;
  /** The error code, message and hint of the reason why it is not streaming. */
  code: string | null;
  problem: string | null;
  hint: string | null;
  /** Only with logical replication. All positions are then in the source's WAL. */
  logical?: LogicalStatus;
}
