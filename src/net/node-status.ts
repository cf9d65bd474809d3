/** The status that a storage node reports, and the validation of a status received from another node. */
import { DbError } from '../base/errors.js';
import type { Lsn } from '../engine/lsn.js';
import type { GroupMask } from '../engine/placement/group-mask.js';
import { parseHeldGroups, type HeldGroups } from '../engine/placement/held-groups.js';
import type { CopiedGroups } from '../engine/placement/history-start.js';
import type { EpochHistory, LearnerReason, Configuration } from '../engine/quorum/types.js';
import type { Restarts } from '../base/daemon/restart-policy.js';

export type Role = 'compute' | 'peer' | 'tool';

/** The status of a storage node for one volume. Plain JSON; every position is an LSN as a number. */
export interface NodeStatus {
  id: string;
  volumeId: string;
  /** The volume's major version of PostgreSQL. Absent while the node has no pages. */
  postgresMajor?: number | undefined;
  pid: number;
  /** How many times this node's process has started. */
  generation: number;
  restarts: Restarts;
  /** The version of OpenAurora that it runs. */
  release: string;
  /** The wall-clock time on its host. */
  clockMs: number;
  /** In the state disk-full, the node accepts no WAL and writes no pages, but still serves reads. */
  state: 'running' | 'draining' | 'disk-full';
  /** If false, the node neither grants epochs nor counts toward a quorum; `learnerReason` says why. */
  voter: boolean;
  learnerReason: LearnerReason | null;
  promisedEpoch: number;
  promisedWriter: string;
  history: EpochHistory;
  /** Segment complete LSN: the end of the node's contiguous, durable WAL. */
  scl: Lsn;
  /** The highest LSN known to be committed, that is, held by a write quorum. */
  commitLsn: Lsn;
  /** The WAL up to this LSN has been turned into page versions. */
  appliedLsn: Lsn;
  /** The first LSN of the node's WAL. What it lacks from there on is in `damaged`. */
  logStart: Lsn;
  damaged: { begin: Lsn; end: Lsn; file: string }[];
  ingestError: { code: string; message: string; lsn: Lsn } | null;
  /**
   * The reason why the WAL cannot be made durable, such as a full disk. Nothing is acknowledged meanwhile.
   */
  writeError: string | null;
  /** The reason why the page store cannot use its files. */
  storeError: string | null;
  /** Says why a user's policy was replaced by the default. */
  policyErrors: readonly string[];
  /** Days until the node's certificate expires; null without TLS. */
  certificateDays: number | null;
  catchUp: CatchUpStatus;
  /** The free space on the node's disk. */
  disk: {
    freeBytes: number | null;
    reserveBytes: number;
    problem: string | null;
    /** History that it has trimmed has yet to be removed, which will free space. */
    isRemovingHistory?: boolean;
    /** The size of the disk that has its pages. Absent without a placement. */
    totalBytes?: number;
    /** The free space there, which is more than `freeBytes` if the WAL's own device has less. Absent likewise. */
    pagesFreeBytes?: number;
  };
  membership: MembershipStatus;
  /** Null unless this node has lost data and is being rebuilt. */
  rebuild: RebuildStatus | null;
  /** History before this LSN is no longer kept; 0 if all history is kept. */
  gcLsn: Lsn;
  vacuum: GcStatus;
  scrub: ScrubStatus;
  /** Null while no backups are made. */
  backup: BackupStatus | null;
  mainBranch: MainBranchStatus;
  /** A hash of the node's list of branches; absent if there never was one. */
  branches?: string;
  /** The number of branches whose pages or WAL it is copying from its peers, or has yet to check or copy; absent if there are none. */
  branchesToCopy?: number | undefined;
  /** The volumes in which it has lost its memory, and does not vote again yet; absent if there are none. */
  lacksVoteIn?: readonly string[] | undefined;
  /** The volumes in which it lacks part of the last WAL segment; absent if there are none. */
  lacksLogIn?: readonly string[] | undefined;
  /** The volumes in which it has yet to fetch commits, or older WAL, from its peers; absent if there are none. */
  behindIn?: readonly string[] | undefined;
  /** The volumes in which it lacks WAL or pages that no running node has; absent if there are none. */
  beyondRepairIn?: readonly string[] | undefined;
  /** The groups of pages that it holds of this volume. Absent if it holds every page. */
  holdings?: HeldGroups;
  /** The groups that it copied after `gcLsn`, and lacks the earlier history of. Absent if there are none. */
  copiedGroups?: readonly CopiedGroups[] | undefined;
  /** The version of the newest placement that it knows. Absent if it knows none. */
  placementVersion?: number;
  /** Why it has no page pool although one is wanted, or why that does not grow. */
  poolProblem?: string | undefined;
  /** On the first node of a restore on several hosts: the members that have not been restored yet, if any. */
  awaitedNodes?: readonly string[];
  /** Absent unless some of its pages are still in the backups of an instant restore. */
  restoring?: RestoringStatus | undefined;
  /** The other members of which that was true when they last answered, if any. */
  restoringPeers?: RestoringPeer[] | undefined;
  /** Its work towards that placement, in all volumes. Absent without a placement. */
  moves?: MoveStatus;
  /** Absent without a placement, and for volumes other than the node's first. */
  balancer?: BalancerStatus;
  /**
   * The version of the node's last gossip vector, which is older than this status.
   */
  gossipVersion: number;
  metrics: Record<string, number>;
}

/** A node's progress in an instant restore. */
export interface RestoringStatus {
  /** The backup destination, and the id of the base backup there. */
  url: string;
  base: string;
  /** Pages of the whole base backup. Those that the node has no use for count as done once it has passed them. */
  pagesDone: number;
  pagesTotal: number;
  /** Bytes of packs that it has fetched since the process started. */
  fetchedBytes: number;
  /** Why the fill cannot continue. */
  problem: string | null;
  /** Why it cannot keep the source's retention from removing the base backup. */
  pinProblem: string | null;
}

export interface RestoringPeer extends Pick<RestoringStatus, 'url' | 'base' | 'pagesTotal'> {
  id: string;
}

/** A node's part in deciding which nodes hold each group of pages, and which of them vote. */
export interface BalancerStatus {
  /** Whether it plans the moves: the first live voter does. */
  isActive: boolean;
  /**
   * True if it is active, has examined the present members and placement, and has nothing to change until a move ends
   * or a problem goes away. False also while a member is starting, or being added or rebuilt.
   */
  isSettled: boolean;
  /** What it should do but cannot, in words. A node that is not active may have failed to pass a vote. */
  problems: string[];
  /**
   * Whether it can run the command that passes a dead node's vote. unable: it was not started from a cluster directory,
   * or has used up its attempts.
   */
  passesVotes: 'able' | 'running' | 'unable';
  /** The groups of main that it copied so recently that it lacks part of their history. */
  recentGroups: GroupMask;
}

/** A node's copying and dropping of groups of pages, over all volumes that it has, open or closed. */
export interface MoveStatus {
  /**
   * waiting: it has work that it cannot do yet; paused: it has work, and the placement is paused; keeping: its moves
   * are done, but it keeps groups whose history the new holders lack.
   */
  state: 'idle' | 'copying' | 'deleting' | 'waiting' | 'paused' | 'keeping';
  /** The groups that it serves in every volume; none while a volume is being rebuilt, or is not here yet. */
  heldInAll: GroupMask;
  /** The groups that it serves in at least one volume. */
  heldInAny: GroupMask;
  /** The volume that it is working on, or ''. */
  volumeId: string;
  /** An estimate of the pages that it has yet to copy, in bytes before compression. */
  bytesLeft: number;
  /** The recent rate of copying, in the same unit; 0 if it is not copying. */
  bytesPerSecond: number;
  /** Bytes of page images received from peers since the process started. */
  copiedBytes: number;
  /** Since its start it has lacked groups of its own that have too few copies, as after the loss of its disk. */
  isRefilling?: true;
  /** What it is waiting for, in words. */
  waitingFor: string | null;
  lastError: string | null;
}

/** The volume that the computes in the cluster's own directories serve. A restore changes it. */
export interface MainBranchStatus {
  volumeId: string;
  /** Its major version of PostgreSQL, if the hosts have agreed on it. Absent: 18. */
  postgresMajor?: number | undefined;
  /** Its members; null: this node does not know them, or voters are fixed. */
  configuration: Configuration | null;
  /** True if all hosts have agreed on it. Otherwise it is the setting that this node was started with. */
  isAgreed: boolean;
}

/** A node's copy of a branch: a volume that shares the pages of another as of one LSN. */
export interface BranchStatus {
  volumeId: string;
  /** The volume that it was created from: the node's home volume, or another branch. */
  parentId: string;
  /** The branch begins with the parent's state at this LSN. */
  at: Lsn;
  /** Whether it is currently open. A closed branch uses neither memory nor processor time. */
  isOpen: boolean;
  /** Its own disk usage, excluding shared pages. */
  bytes: number;
  /** The groups of pages that it holds; none while it is being rebuilt. Absent if it holds every page. */
  holdings?: HeldGroups | undefined;
}

/** The state of the volume's backups, as one node sees it. */
export interface BackupStatus {
  /** The version of the node's backup settings. */
  version: number;
  /** The backup destination; null if backups are turned off. */
  url: string | null;
  /** Whether this node is the one that writes the backups. */
  active: boolean;
  /** All committed WAL before this LSN is in the archive, except for gaps; null if not known yet. */
  archivedLsn: Lsn | null;
  /** How long WAL has been waiting to be archived. */
  behindMs: number;
  /** The last gap in the archived WAL. */
  gap: { begin: Lsn; end: Lsn } | null;
  /** The newest complete base backup, if this node knows it. */
  base: { id: string; lsn: Lsn; startedAt: string; request: number } | null;
  /** Whether the backups are this cluster's to write, as far as this node knows. Absent if it cannot tell. */
  isOwner?: boolean | undefined;
  /**
   * Why the archived WAL cannot be restored from the objects at the destination. Absent if this node has not
   * checked.
   */
  lost?: string | null;
  /** The base backup that this node is taking. */
  making: { lsn: Lsn; pagesDone: number; pagesTotal: number } | null;
  problem: string | null;
}

/** The results of comparing this node's pages with those of its peers, since the node started. */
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
  /** Differing pages for which there was no majority, and which were therefore left unchanged. */
  pagesDisputed: number;
  /** Bytes read to verify RocksDB's blocks. */
  bytesVerified: number;
  /** Pages that were disputed at their last comparison. */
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
   * repaired: this node replaced the page; rebuilt: this node rebuilds its whole store; theirs: another node
   * is wrong; disputed: there is no majority.
   */
  verdict: 'repaired' | 'rebuilt' | 'theirs' | 'disputed';
}

/** A node's view of the volume's members (engine/quorum/membership.ts). */
export interface MembershipStatus {
  /** Null if the set of voters is fixed. */
  configuration: Configuration | null;
  /** Highest generation known to be settled. */
  settled: number;
  /**
   * joining: it has no vote yet; leaving: it was removed, but that change is not settled yet; outside: it is
   * not, or no longer, a member.
   */
  state: 'voter' | 'joining' | 'leaving' | 'outside';
}

/** The state of garbage collection, and the node's disk usage. */
export interface GcStatus {
  state: 'off' | 'idle' | 'running';
  /** History is kept for `timeMs`, but for no more than `bytes` of WAL. */
  retention: { timeMs: number; bytes: number };
  /**
   * The history window that a command has set for all nodes. Version 0 means that each node uses its own
   * configuration.
   */
  window?: HistoryWindow;
  /** The range of history in which computes can start; null if not known yet. */
  history?: HistoryKept | null;
  /** What needs the oldest WAL. */
  walHolder: WalHolder;
  /** Passes over the whole store since the node started. */
  passes: number;
  /**
   * The leases on history, with their LSN and the time since their renewal. `past` has the purpose and
   * remaining time of a point-in-time lease, which holds pages only.
   */
  leases: { name: string; lsn: Lsn; ageMs: number; past?: { purpose: string; leftMs: number } | undefined }[];
  disk: DiskUse;
  lastError: string | null;
}

export type WalHolder = 'history' | 'leases' | 'backups' | 'slots' | 'peers';

/** How much history all nodes keep. The higher version wins. */
export interface HistoryWindow {
  readonly version: number;
  readonly timeMs: number;
  readonly bytes: number;
}

/** The window of a volume that is emptied, so that garbage collection removes all that no branch shares. */
export const NO_HISTORY = { timeMs: 1, bytes: 1 } as const;

export function keepsNoHistory({ version, timeMs, bytes }: HistoryWindow): boolean {
  return version > 0 && timeMs === NO_HISTORY.timeMs && bytes === NO_HISTORY.bytes;
}

export interface HistoryKept {
  /** Computes can start at this LSN or any later one. */
  lsn: Lsn;
  /** The time of that LSN, in microseconds since 1970; 0 if unknown. */
  since: number;
  /** Bytes of WAL written since then. Page versions take about as much space again. */
  bytes: number;
  /** When the node last trimmed history for lack of space, in milliseconds since 1970. Absent if the window is whole. */
  shortenedAtMs?: number | undefined;
}

/** The node's disk usage and the free space, as measured a few seconds ago. */
export interface DiskUse {
  logBytes: number;
  pagesBytes: number;
  freeBytes: number;
}

/** The progress of a node that lost its memory or part of its disk, and is being rebuilt to vote again. */
export interface RebuildStatus {
  /** Why only its pages are being rebuilt; null if it lost its memory. */
  cause: string | null;
  /**
   * copying: pages are being copied from a peer; following: the pages are complete, and the WAL is catching
   * up until the node may vote; waiting: it is waiting for a peer.
   */
  state: 'copying' | 'following' | 'waiting';
  /** The peer being copied from, or ''. */
  peer: string;
  /** The pages are, or will be, as of this LSN. */
  lsn: Lsn;
  pagesDone: number;
  pagesTotal: number;
  /** Bytes of page images copied from peers since the process started. */
  copiedBytes: number;
  attempts: number;
  lastError: string | null;
}

export interface CatchUpStatus {
  state: 'idle' | 'fetching' | 'healing' | 'waiting' | 'failed';
  /** The peer being copied from, or ''. */
  peer: string;
  target: Lsn;
  fetchedBytes: number;
  /** Bytes of damaged WAL replaced. */
  healedBytes: number;
  attempts: number;
  lastError: string | null;
}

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
  const isMask = (mask: unknown): boolean => typeof mask === 'string' && /^[\da-f]{0,256}$/.test(mask);
  if (status.moves !== undefined && !(isMask(status.moves?.heldInAll) && isMask(status.moves.heldInAny)))
    throw new DbError('WIRE_BAD_VALUE', 'a status with invalid sets of groups');
  return status.holdings === undefined ? status : { ...status, holdings: parseHeldGroups(status.holdings) };
}
