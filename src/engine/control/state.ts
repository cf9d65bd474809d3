/**
 * The control state of a volume at an LSN: everything that a shutdown checkpoint there would contain
 * (CheckPoint of PostgreSQL), the parameters last logged, and the identity of the cluster. It is computed
 * from the WAL (advance.ts), versioned by LSN like pages, and stored as plain JSON.
 */
import { lsn, type Lsn } from '../lsn.js';

/** PostgreSQL's CheckPoint (in WAL and in pg_control; codec in checkpoint.ts). */
export interface CheckPoint {
  redo: Lsn;
  thisTimeLineId: number;
  prevTimeLineId: number;
  fullPageWrites: boolean;
  /** 0 minimal, 1 replica, 2 logical. */
  walLevel: number;
  /** Whether logical decoding is on, which it can be under wal_level = replica. Absent before PostgreSQL 19. */
  logicalDecoding?: boolean;
  /** Full 64-bit transaction id: epoch * 2^32 + xid. */
  nextXid: number;
  nextOid: number;
  nextMulti: number;
  nextMultiOffset: number;
  oldestXid: number;
  oldestXidDb: number;
  oldestMulti: number;
  oldestMultiDb: number;
  /** Unix seconds. */
  time: number;
  /** 0 while track_commit_timestamp is off; so is newestCommitTsXid. */
  oldestCommitTsXid: number;
  newestCommitTsXid: number;
  /** 0 in shutdown checkpoints. */
  oldestActiveXid: number;
}

/** Settings that PostgreSQL logs (PARAMETER_CHANGE) and keeps in pg_control. */
export interface ControlParameters {
  maxConnections: number;
  maxWorkerProcesses: number;
  maxWalSenders: number;
  maxPreparedXacts: number;
  maxLocksPerXact: number;
  walLevel: number;
  walLogHints: boolean;
  trackCommitTimestamp: boolean;
}

export interface ControlState {
  /** The major version of PostgreSQL. Absent: 18. */
  postgresMajor?: number | undefined;
  /** Decimal u64. */
  systemIdentifier: string;
  /** WAL segment size in bytes. */
  segmentSize: number;
  /** Running values as of lastRecordEnd. `redo` and `time` are those of the last checkpoint record. */
  checkpoint: CheckPoint;
  parameters: ControlParameters;
  /** Start of the last complete record: xl_prev of the next one. */
  lastRecordLsn: Lsn;
  /** End of the last complete record, as stamped on pages. */
  lastRecordEnd: Lsn;
  /**
   * The last checkpoint record in the WAL: where it starts and what it says; a replica starts at its redo
   * LSN.
   */
  lastCheckpoint: { lsn: Lsn; online: boolean; checkpoint: CheckPoint } | null;
  /**
   * Whether the next page of pg_multixact/offsets exists (multixact_redo's two variables): the page last
   * initialised, and the one that CREATE_ID initialised ahead of its ZERO_OFF_PAGE record. -1 = none known.
   */
  multixactOffsets: { lastInitialized: number; preInitialized: number };
  /**
   * The cluster's pg_control as imported (its meaningful bytes, base64): source of everything that the
   * WAL does not carry.
   */
  controlImage: string;
  /**
   * The end of the base backup that the volume was made from, if any. Pages as of an earlier LSN are of use only to a
   * replica, which replays the WAL up to here before it accepts sessions.
   */
  consistentFrom?: Lsn;
}

/** The beginning of the WAL segment of the last record before `at`: a compute that starts at `at` needs all of it. */
export function lastSegmentAt(at: Lsn, state: Pick<ControlState, 'segmentSize' | 'lastRecordLsn'>): Lsn {
  const last = Math.min(state.lastRecordLsn || at, at);
  return lsn(last - (last % state.segmentSize));
}
