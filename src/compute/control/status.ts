/**
 * The status of a compute daemon, as types that the daemon and the commands share, and the path of its control
 * socket.
 */
import path from 'node:path';
import type { UnloggedProgress } from '../primary/unlogged-relations.js';
import type { ComputeRole } from '../../engine/computes/types.js';
import type { SlotStatus } from '../slots/slot-watch.js';
import type { BorrowingStatus } from '../borrowing/borrower.js';
import type { CacheStatus } from '../warm/cache-warmer.js';
import type { FollowStatus } from '../follow/status.js';

export type { CacheStatus, SlotStatus };

/** The answer of a compute daemon to GET /status on its control socket. LSNs are text. */
export interface ComputeStatus {
  name: string;
  /** past: a point-in-time compute, which is neither primary nor replica. */
  role: ComputeRole | 'past';
  /** The version of OpenAurora that it runs. */
  release: string;
  /** The time of day on its host. */
  clockMs: number;
  pid: number;
  postgresPid: number | null;
  state: ComputeState;
  epoch: number | null;
  /** LSN that the data directory was made at. */
  startLsn: string | null;
  commitLsn: string | null;
  /** WAL received from PostgreSQL and sent to the nodes, in bytes, since the start. */
  walBytes: number;
  sentBytes: number;
  pages: {
    requests: number;
    blocksServed: number;
    blocksFetched: number;
    blocksPrefetched: number;
    prefetchHits: number;
    /** Blocks that PostgreSQL has read from the pool, and those that it lacked. */
    poolHits: number;
    poolMisses: number;
    errors: number;
    /** Blocks that the default has evicted, because a user's cache policy named too few. */
    evictedByDefault: number;
    /** Damaged blocks on the compute's disk that this run has repaired. */
    blocksRepaired: number;
    /** Reads that have failed because such a block could not be repaired. */
    repairsFailed: number;
  };
  /** Null unless a primary or replica runs. */
  cache: CacheStatus | null;
  /** Only while a primary stops, and has unlogged relations to store. */
  unlogged?: UnloggedProgress;
  /** For a branch's primary, and for any other compute that has lenders. */
  borrowing?: BorrowingStatus;
  storage: {
    id: string;
    connected: boolean;
    scl: string | null;
    applied: string | null;
    reads: number;
    latencyMs: number;
  }[];
  backPressure: {
    /** Committed WAL that the nodes have not applied to pages. */
    lagBytes: number;
    /** How fast the WAL may currently grow; null: no limit. */
    bytesPerSecond: number | null;
    /** How long PostgreSQL's WAL was held up in this run. */
    throttledSeconds: number;
  };
  /** Null unless a replica runs, or the standby of a follower. */
  replica: ReplicaStatus | null;
  /** Only for the primary of a volume that follows another server. */
  follow?: FollowStatus;
  /** Null unless it is a point-in-time compute. LSN and prepared transactions are known once it runs. */
  past?: PointInTimeStatus | null;
  /** The replication slots of a primary or replica, as of a few seconds ago. */
  slots?: readonly SlotStatus[];
  /** See settings/own-files.ts. */
  ownFiles?: readonly string[];
  /** The slots that a replica has at this moment. */
  slotNames?: readonly string[] | undefined;
  /** ISO 8601; absent or null unless it is asleep. */
  asleepSince?: string | null;
  /** A read that storage cannot serve, however long one waits. */
  unreadable: string | null;
  /** Says why a user's policy was replaced by the default. */
  policyErrors: readonly string[];
  problem: string | null;
}

/** The answer to GET /activity. */
export interface Activity {
  /** The reason why the compute cannot sleep at this moment; null: there is none. */
  holder: string | null;
  /** Changes with every statement of a client. */
  mark: string;
}

export interface PointInTimeStatus {
  lsn: string | null;
  /** The latest time of a commit up to there, ISO 8601. */
  committedAt: string | null;
  /** Absent unless a wrong clock affects the time that was asked for. */
  clockWarning?: string;
  /** The URL of the backups that it reads. Absent if it reads the history of the storage nodes. */
  backups?: string;
  /** Whether it accepts writes, which are discarded when it ends. */
  scratch: boolean;
  /** ISO 8601. */
  expiresAt: string;
  /** Prepared transactions that hold locks at that point in time. */
  preparedTransactions: number;
}

export type { FollowStatus };

export interface ReplicaStatus {
  receivedLsn: string;
  replayLsn: string;
  /** WAL that is known to be committed but is not replayed yet. */
  lagBytes: number;
  /** The age of the oldest WAL that is not replayed yet. */
  lagMs: number;
  /** Oldest transaction that its queries still need; 0 = none. */
  xmin: number;
  /** WAL relayed to its PostgreSQL, and the node that it currently comes from. */
  relayedBytes: number;
  relayNode: string | null;
  failover: boolean;
  priority: number;
}

/**
 * starting: holding the election and building the data directory; running; throttled: running, with writers
 * slowed because storage nodes are behind in applying WAL; stalled: no write quorum; stopping; fenced:
 * another writer took over; promoting: a replica is becoming the primary; handing-over: a primary has stopped
 * for its successor, or for a change of mode; asleep: its activator holds the port, and the next client wakes it.
 */
export type ComputeState =
  | 'starting'
  | 'running'
  | 'throttled'
  | 'stalled'
  | 'stopping'
  | 'fenced'
  | 'promoting'
  | 'handing-over'
  | 'asleep';

/** The longest path of a socket: Linux's sun_path has 108 bytes, with a NUL at the end. */
const ADDRESS_BYTES_MAX = 107;
const LONGEST_NAME = 'x'.repeat(32);

/** The control socket of a compute daemon, in the socket directory. */
export function controlSocketPath(socketDir: string, computeName: string): string {
  return path.join(socketDir, `.s.aurora-${computeName}`);
}

/** Whether a directory's path is short enough for the sockets of this compute, by default of any. */
export function fitsSocketPaths(socketDir: string, computeName: string = LONGEST_NAME): boolean {
  // No other socket in the directory has a longer name.
  return Buffer.byteLength(controlSocketPath(socketDir, computeName)) <= ADDRESS_BYTES_MAX;
}

/**
 * Why a compute needs the storage nodes of hosts that are stopping. stop: it is a primary that is stopping too, or whose
 * host is. unlogged: it is a primary that has unlogged relations, or may have.
 */
export type StorageNeed = 'none' | 'unlogged' | 'stop';
