/**
 * Heartbeats: the state that the computes of a volume report. Each sends its heartbeat to every storage node
 * up to four times a second; a node remembers the newest of each, in memory, and answers with all those that
 * it remembers. So computes know of each other without ever talking to each other, and a read quorum of nodes
 * has the view of the primary that an election would find.
 */
import { lsn, type Lsn } from '../lsn.js';

/** As `checkpointAfter`: the replica can start from the last checkpoint, and a new one would only save time. */
export const OPTIONAL_CHECKPOINT: Lsn = lsn(1);

export const COMPUTE_ROLES = ['primary', 'replica'] as const;
export type ComputeRole = (typeof COMPUTE_ROLES)[number];

/**
 * A primary that ended on purpose:
 *   stopped   an operator stopped it: no replica takes over
 *   handover  a planned switchover: `successor` takes over
 */
export const RESIGNATIONS = ['no', 'stopped', 'handover'] as const;
export type Resignation = (typeof RESIGNATIONS)[number];

export interface ComputeHeartbeat {
  readonly name: string;
  readonly role: ComputeRole;
  /** ComputeState of the compute daemon: starting, running, promoting, ... */
  readonly state: string;
  /** Primary: its epoch, 0 while it has none. Replica: the newest epoch whose WAL it relays. */
  readonly epoch: number;
  /** The address of its PostgreSQL. */
  readonly host: string;
  readonly port: number;
  /** Replica: up to where it has received and replayed the WAL. Primary: both are the commit LSN. */
  readonly receivedLsn: Lsn;
  readonly replayLsn: Lsn;
  /** Replica: how long the oldest WAL that it has not replayed has been waiting. */
  readonly lagMs: number;
  /** A replica with a higher priority is promoted first. */
  readonly priority: number;
  /** Whether it may be promoted automatically: its settings allow it, its disk is not full, and its host is not stopping. */
  readonly failover: boolean;
  /** The oldest transactions that a replica's queries may still need, epoch * 2^32 + xid; 0 = none. */
  readonly xmin: number;
  readonly catalogXmin: number;
  /**
   * A replica cannot start from the checkpoints up to here and asks the primary for a new one; 0 = it does
   * not. See also OPTIONAL_CHECKPOINT.
   */
  readonly checkpointAfter: Lsn;
  readonly resigned: Resignation;
  /** The replica that the primary hands over to. At other times a follower names its source here: see followedBy(). */
  readonly successor: string;
}

/** No compute's name has a colon. */
const SOURCE_MARK = 'source:';
const SOURCE_NAME_MAX = 200;

/** Begins the message with which a gateway refuses writers. Other clusters recognize it. */
export const FOLLOWING_REFUSAL = 'the cluster is read-only while it follows';

/** The `successor` of a follower's heartbeat. */
export function sourceMark(source: string | null): string {
  return SOURCE_MARK + (source ?? 'another server').slice(0, SOURCE_NAME_MAX);
}

/** The server that this compute follows; null unless it is a follower. */
export function followedBy({ successor }: Pick<ComputeHeartbeat, 'successor'>): string | null {
  return successor.startsWith(SOURCE_MARK) ? successor.slice(SOURCE_MARK.length) : null;
}

/** The age of a follower's data, for people. */
export function lagText(ms: number): string {
  if (ms < 120_000) return `${(ms / 1000).toFixed(1)} s`;
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`;
}

/** A heartbeat as a storage node remembers it. */
export interface KnownCompute extends ComputeHeartbeat {
  /** Time since it arrived. */
  readonly ageMs: number;
  /** Whether the connection that it came over is still open. */
  readonly connected: boolean;
}

export interface ComputesView {
  readonly promisedEpoch: number;
  /** writerId of that epoch's writer; see writerIdOf(). */
  readonly promisedTo: string;
  readonly commitLsn: Lsn;
  readonly computes: readonly KnownCompute[];
}

/**
 * A writer's id in elections: unique to each attempt. It includes the compute's name, so that nodes have a
 * durable record of who wrote last.
 */
export function writerIdOf(compute: string, unique: string): string {
  return `${compute}:${unique}`;
}

/** Null for an id that names no compute. */
export function computeOfWriter(writerId: string): string | null {
  const at = writerId.indexOf(':');
  return at > 0 ? writerId.slice(0, at) : null;
}
