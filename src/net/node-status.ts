/**
 * The status that a storage node reports of itself, part
 * by part, and the check of one that another node sent.
 */
import { DbError } from '../engine/errors.js';
import type { Lsn } from '../engine/lsn.js';
import type { EpochHistory, LearnerReason, Configuration } from '../engine/quorum/types.js';
import type { Restarts } from './restart-policy.js';

export type Role = 'compute' | 'peer' | 'tool';

/** The status of a storage node for one volume. Plain JSON; every position is an LSN as a number. */
export interface NodeStatus {
  id: string;
  volumeId: string;
  /**
   * Its features beyond the first release of the protocol version (features.ts). Absent from older releases, which
   * have none.
   */
  features?: readonly string[];
  /** The volume's major version of PostgreSQL. Absent from older releases: 18. */
  postgresMajor?: number;
  pid: number;
  /** Counts the starts of this node's process. */
  generation: number;
  /** Absent from older releases. */
  restarts?: Restarts;
  /** The version of OpenAurora that it runs. Absent from older releases. */
  release?: string;
  /** The time of day on its host. Absent from older releases. */
  clockMs?: number;
  /** disk-full: takes no log, makes no pages, serves reads. */
  state: 'running' | 'draining' | 'disk-full';
  /** False: neither grants epochs nor counts for a quorum; `learnerReason` says why. */
  voter: boolean;
  learnerReason: LearnerReason | null;
  promisedEpoch: number;
  promisedWriter: string;
  history: EpochHistory;
  /** Segment complete: the durable end of the contiguous log. */
  scl: Lsn;
  /** Highest position known to be committed (what a write quorum holds). */
  commitLsn: Lsn;
  /** The log up to here has become page versions. */
  appliedLsn: Lsn;
  /** First LSN of the log that is still here. */
  logStart: Lsn;
  damaged: { begin: Lsn; end: Lsn; file: string }[];
  ingestError: { code: string; message: string; lsn: Lsn } | null;
  /** The reason why the log cannot be made durable, such as a full disk. Nothing is acknowledged meanwhile. */
  writeError: string | null;
  /** The reason why the page store cannot use its files. Absent from older releases. */
  storeError?: string | null;
  /** Days until the node's certificate ends; null without TLS. Absent from older releases. */
  certificateDays?: number | null;
  catchUp: CatchUpStatus;
  /** The free space on the node's disk. */
  disk: { freeBytes: number | null; reserveBytes: number; problem: string | null };
  membership: MembershipStatus;
  /** Null while this node has lost nothing. */
  rebuild: RebuildStatus | null;
  /** History before this LSN is not kept any more; 0 when all of it is. */
  gcLsn: Lsn;
  vacuum: GcStatus;
  scrub: ScrubStatus;
  /** Null while no backups are made. Absent from older releases. */
  backup?: BackupStatus | null;
  /** Absent from older releases. */
  mainBranch?: MainBranchStatus;
  /** A hash of the node's list of branches; absent if there never was one. */
  branches?: string;
  /** The version of the node's last gossip vector, which is older than this status. Absent from older releases. */
  gossipVersion?: number;
  metrics: Record<string, number>;
}

/** The volume that the computes in the cluster's own folders serve. A restore changes it. */
export interface MainBranchStatus {
  volumeId: string;
  /** Its members; null: this node does not know them, or voters are fixed. */
  configuration: Configuration | null;
  /** True if all hosts have agreed on it; else it is the setting that this node was started with. */
  isAgreed: boolean;
}

/** A node's copy of a branch: a volume that shares the pages of another as of one LSN. */
export interface BranchStatus {
  volumeId: string;
  /** The volume that it was made from: the node's home volume, or another branch. */
  parentId: string;
  /** The branch begins with the parent's state at this LSN. */
  at: Lsn;
  /** Whether it is open at present. A closed branch takes neither memory nor time. */
  isOpen: boolean;
  /** Disk space of its own, without the pages that it shares. */
  bytes: number;
}

/** The volume's backups, as one node makes or knows them. */
export interface BackupStatus {
  /** The version of the node's backup settings. */
  version: number;
  /** The place of the backups; null: they are switched off. */
  url: string | null;
  /** Whether it is this node that writes them. */
  active: boolean;
  /** All committed log before it is in the archive, but for gaps; null: not known yet. */
  archivedLsn: Lsn | null;
  /** The time for which log has been waiting to be archived. */
  behindMs: number;
  /** The last stretch of log that the archive never got. */
  gap: { begin: Lsn; end: Lsn } | null;
  /** The newest base that is whole, if this node knows. */
  base: { id: string; lsn: Lsn; startedAt: string } | null;
  /** The reason why the objects in the place do not restore the archived log. Absent: this node has not checked. */
  lost?: string | null;
  /** The base that is being made here. */
  making: { lsn: Lsn; pagesDone: number; pagesTotal: number } | null;
  problem: string | null;
}

/** The comparison of this node's pages with its peers', since it started. */
export interface ScrubStatus {
  state: 'off' | 'idle' | 'running' | 'waiting';
  /** Passes over all pages. */
  passes: number;
  /** When the last one ended; ISO 8601. */
  lastPassAt: string | null;
  pagesCompared: number;
  /** Pages that were not the same on all nodes that were asked. */
  pagesDiffering: number;
  /** Differing pages that were wrong here, and were replaced by the majority's. */
  pagesRepaired: number;
  /** Differing pages for which there was no majority, so nothing was changed. */
  pagesDisputed: number;
  /** Bytes read to check the blocks of RocksDB. */
  bytesVerified: number;
  /** Pages that nodes differed about when they were compared last. */
  disputed: ScrubFinding[];
  /** The newest first. */
  findings: ScrubFinding[];
  lastError: string | null;
}

export interface ScrubFinding {
  at: string;
  what: string;
  lsn: Lsn;
  /** The nodes that are wrong; all of them for a disputed page. */
  nodes: string[];
  /**
   * repaired: the page was replaced here; rebuilt: the whole store is rebuilt here; theirs: another node is wrong;
   * disputed: there is no majority.
   */
  verdict: 'repaired' | 'rebuilt' | 'theirs' | 'disputed';
}

/** A node's view of the volume's members (engine/quorum/membership.ts). */
export interface MembershipStatus {
  /** Null: fixed voters. */
  configuration: Configuration | null;
  /** Highest generation known to be settled. */
  settled: number;
  /**
   * joining: without a vote yet; leaving: it was removed, which
   * is not settled yet; outside: not, or not any more, a member.
   */
  state: 'voter' | 'joining' | 'leaving' | 'outside';
}

/** The removal of history that is no longer needed, and the node's disk use. */
export interface GcStatus {
  state: 'off' | 'idle' | 'running';
  /** History is kept for `timeMs`, but for no more than `bytes` of log. */
  retention: { timeMs: number; bytes: number };
  /** The same, as a command has set it for all nodes; version 0: each goes by its own configuration. */
  window?: HistoryWindow;
  /** The history that computes can start in; null: not known yet. */
  history?: HistoryKept | null;
  /** Passes over the whole store since the node started. */
  passes: number;
  /**
   * The leases on history, with their LSN and the time since their renewal. `past`: the purpose and remaining time of
   * a lease that holds pages only.
   */
  leases: { name: string; lsn: Lsn; ageMs: number; past?: { purpose: string; leftMs: number } | undefined }[];
  disk: DiskUse;
  lastError: string | null;
}

/** How much history all nodes keep. The higher version counts. */
export interface HistoryWindow {
  readonly version: number;
  readonly timeMs: number;
  readonly bytes: number;
}

export interface HistoryKept {
  /** Computes can start there, and at any later LSN. */
  lsn: Lsn;
  /** The time of that, in microseconds since 1970; 0: none is known. */
  since: number;
  /** Log written since. Versions of pages take about as much again. */
  bytes: number;
}

/** Room that the node takes on its disk, and what is free there, as measured some seconds ago. */
export interface DiskUse {
  logBytes: number;
  pagesBytes: number;
  freeBytes: number;
}

/** A node that lost its memory, or a part of its disk, on its way to be a voter again. */
export interface RebuildStatus {
  /** The reason why its pages, and nothing else, are rebuilt; null if it lost its memory. */
  cause: string | null;
  /**
   * copying: pages come from a peer; following: they are here, and the
   * log comes up to where this node may vote; waiting: for a peer.
   */
  state: 'copying' | 'following' | 'waiting';
  /** Peer in use, or ''. */
  peer: string;
  /** The pages are, or will be, as of this LSN. */
  lsn: Lsn;
  pagesDone: number;
  pagesTotal: number;
  /** Page images taken from peers since the process started. */
  copiedBytes: number;
  attempts: number;
  lastError: string | null;
}

export interface CatchUpStatus {
  state: 'idle' | 'fetching' | 'healing' | 'waiting' | 'failed';
  /** Peer in use, or ''. */
  peer: string;
  target: Lsn;
  fetchedBytes: number;
  /** Bytes of damaged log replaced. */
  healedBytes: number;
  attempts: number;
  lastError: string | null;
}

/**
 * Fields that nodes of every release of this protocol version send.
 * `features` is not among them: older nodes would be refused.
 */
const SHAPE: Readonly<Record<string, readonly (keyof NodeStatus)[]>> = {
  string: ['id', 'volumeId', 'state', 'promisedWriter'],
  number: ['pid', 'generation', 'promisedEpoch', 'scl', 'commitLsn', 'appliedLsn', 'logStart', 'gcLsn'],
  boolean: ['voter'],
  list: ['history', 'damaged'],
  object: ['catchUp', 'disk', 'membership', 'vacuum', 'scrub', 'metrics'],
  'object or null': ['ingestError', 'rebuild'],
};

/** Checks the fields of a peer's status that decisions depend on. Throws WIRE_BAD_VALUE. */
export function checkNodeStatus(status: NodeStatus): NodeStatus {
  const kindOf = (value: unknown): string =>
    value === null ? 'null' : Array.isArray(value) ? 'list' : typeof value;
  if (kindOf(status) !== 'object') throw new DbError('WIRE_BAD_VALUE', 'invalid status: not an object');
  for (const [wanted, fields] of Object.entries(SHAPE))
    for (const field of fields) {
      const found = kindOf(status[field]);
      if (!wanted.split(' or ').includes(found))
        throw new DbError('WIRE_BAD_VALUE', `a status whose "${field}" is ${found}, not ${wanted}`);
    }
  return status;
}
