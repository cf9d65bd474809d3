/**
 * The protocol between storage nodes, computes and tools. One binary WebSocket message is one frame:
 *
 *   0  u8   protocol version
 *   1  u8   message code
 *   2  u16  zero
 *   4  u32  reserved: written as 0; a storage node refuses any other value
 *   8  u32  request id: answers repeat it; 0 = a message that has no answer
 *  12  the struct of that code
 *
 * Little-endian. A peer answers an unknown version, an unknown code or a struct that does not decode with
 * Failure and closes. The header and Failure are the same in all versions, so that any peer can read why it is refused.
 * Any other change that a running daemon would misunderstand needs a new version: nothing is negotiated.
 */
import { DbError } from '../base/errors.js';
import {
  bool,
  bytes,
  json,
  list,
  lsn,
  oneOf,
  rest,
  str,
  struct,
  u16,
  u32,
  u64,
  u8,
  type Of,
  type Shape,
  type Struct,
} from './wire.js';
import type { ControlState } from '../engine/control/state.js';
import { CONDITIONS, MESSAGE_KINDS, STATUSES, type GossipView } from '../engine/gossip/types.js';
import { COMPUTE_ROLES, RESIGNATIONS } from '../engine/computes/types.js';
import type { VersionInfo } from '../engine/pages/types.js';
import { parsePlacement } from '../engine/placement/placement.js';
import { parseHistory } from '../engine/quorum/history.js';
import { parseConfiguration } from '../engine/quorum/membership.js';
import {
  WRITER_KINDS,
  type DiskGeneration,
  type Configuration,
  type EpochHistory,
} from '../engine/quorum/types.js';
import { parseAccepted, parseBallot, parseDiskGenerations, parseValue } from '../engine/register/value.js';
import type { BranchStatus, NodeStatus } from './node-status.js';

/** The receiver validates it: archive/settings.ts. */
export type BackupSettingsJson = Readonly<Record<string, unknown>>;

export const PROTOCOL_VERSION = 5;
export const OTHER_PROTOCOL_HINT =
  'Stop the cluster on all its hosts, with "aurora stop -D DIR" or by stopping its service. Install the same release on each, and start it again. Its data is kept.';
export const HEADER_BYTES = 12;
/** No frame is longer; the WebSocket layer refuses it by its length, before it is buffered. */
export const FRAME_BYTES_MAX = 64 * 1024 * 1024;
/** WAL bytes of one Append or of one ReadLog answer. */
export const APPEND_BYTES_MAX = 16 * 1024 * 1024;
/** Pages of one GetPages, GetSlruPages or CountVersions. */
export const PAGES_MAX = 2048;
/** Size of one part of a long answer, such as a manifest. */
export const PART_BYTES = 4 * 1024 * 1024;
/** Total size of a long answer. */
export const PARTS_BYTES_MAX = 1024 * 1024 * 1024;
/** All that a connection may send before it has authenticated. */
export const HANDSHAKE_BYTES_MAX = 16 * 1024;
/** One Gossip frame: more than the bounds of its parts (engine/gossip/types.ts) add up to. */
export const GOSSIP_BYTES_MAX = 256 * 1024;
/** One Heartbeat or its answer. */
const COMPUTES_BYTES_MAX = 256 * 1024;
/** One message with the members' document: 64 KiB of text, which JSON escaping may make six times as long. */
const DOCUMENT_BYTES_MAX = 512 * 1024;

/** An answer of a compute's control server. */
const CONTROL_BYTES_MAX = 1024 * 1024;
export const INVITATION_BYTES_MAX = 256 * 1024;

export interface Message<S extends Shape> {
  readonly name: string;
  readonly code: number;
  readonly struct: Struct<S>;
  /** Length of its longest frame; a longer one is refused before it is decoded. */
  readonly bytesMax: number;
}
export type BodyOf<M> = M extends Message<infer S> ? Of<S> : never;

const byCode = new Map<number, Message<Shape>>();

function message<S extends Shape>(
  code: number,
  name: string,
  shape: S,
  bytesMax = FRAME_BYTES_MAX,
): Message<S> {
  if (byCode.has(code)) throw new DbError('WIRE_BAD_STRUCT', `message code ${code} declared twice`);
  const made: Message<S> = { name, code, struct: struct(name, shape), bytesMax };
  byCode.set(code, made as unknown as Message<Shape>);
  return made;
}

const epochEntry = struct('EpochEntry', { epoch: u64, startLsn: lsn });
/** A configuration of the volume; null: there is none, voters are fixed. */
const configuration = json<Configuration | null>((value) =>
  value === null ? null : parseConfiguration(value),
);
const relFields = { spcOid: u32, dbOid: u32, relNumber: u32, fork: u8 };
const pageRun = { ...relFields, blkno: u32, count: u32, lsn };
const slruRun = { slru: str, blkno: u32, count: u32, lsn };

// Handshake: Hello, Challenge, Authenticate, Welcome; see auth.ts.
export const Hello = message(1, 'Hello', {
  volumeId: str,
  role: str,
  clientId: str,
  nodeId: str,
  nonce: bytes,
});
export const Challenge = message(2, 'Challenge', { nodeId: str, nonce: bytes });
export const Authenticate = message(3, 'Authenticate', { mac: bytes });
export const Welcome = message(4, 'Welcome', { mac: bytes });
/** The answer to a request that failed; with request id 0 the connection's last message. */
export const Failure = message(5, 'Failure', { code: str, reaction: str, message: str, hint: str });

export const GetStatus = message(16, 'GetStatus', {});
export const Status = message(17, 'Status', { status: json<NodeStatus>() });

// WAL, writer to node. Append has no answer of its own: one Ack reports the durable end after each sync.
/** With the modes of its epochs (engine/quorum/mode.ts). */
const epochHistory = json<EpochHistory>(parseHistory);
export const Promise_ = message(128, 'Promise', { epoch: u64, writerId: str, configuration });
export const PromiseReply = message(129, 'PromiseReply', {
  epoch: u64,
  writerId: str,
  granted: bool,
  promisedEpoch: u64,
  learner: str,
  scl: lsn,
  commitLsn: lsn,
  history: epochHistory,
  life: u32,
  lives: json<Record<string, number>>(),
  generation: u64,
  configuration,
});
export const StartEpoch = message(130, 'StartEpoch', {
  epoch: u64,
  writerId: str,
  handshake: u32,
  history: epochHistory,
  life: u32,
  commitLsn: lsn,
  configuration,
  kind: oneOf(WRITER_KINDS),
});
export const StartEpochReply = message(131, 'StartEpochReply', {
  epoch: u64,
  handshake: u32,
  accepted: bool,
  promisedEpoch: u64,
  learner: str,
  scl: lsn,
  life: u32,
  generation: u64,
  configuration,
});
export const Append = message(36, 'Append', { epoch: u64, begin: lsn, commitLsn: lsn, bytes: rest });
export const Ack = message(132, 'Ack', {
  epoch: u64,
  scl: lsn,
  learner: str,
  appliedLsn: lsn,
  life: u32,
  generation: u64,
});
/** Asks for a second connection, for appends alone (append-channel.ts). */
export const OpenChannel = message(138, 'OpenChannel', {});
export const ChannelTicket = message(139, 'ChannelTicket', { id: bytes, key: bytes });
export const Refused = message(38, 'Refused', { epoch: u64, promisedEpoch: u64 });
export const Gap = message(39, 'Gap', { epoch: u64, expected: lsn });
export const NotStarted = message(40, 'NotStarted', { epoch: u64 });

// From a node that lost its memory to its peers; see engine/quorum/disk-generations.ts.
export const Register = message(45, 'Register', { nodeId: str, life: u32, token: str });
export const Registered = message(133, 'Registered', {
  nodeId: str,
  life: u32,
  token: str,
  voter: bool,
  promisedEpoch: u64,
  own: json<DiskGeneration>(),
  others: json<Record<string, DiskGeneration>>(),
  configuration,
  settled: u64,
});

// The volume's members (engine/quorum/membership.ts).
/**
 * Sends a node, even one that is no longer a member, the newest configuration that the sender knows, and up
 * to which generation configurations are settled.
 */
export const Configure = message(134, 'Configure', { configuration, settled: u64 });
export const Configured = message(135, 'Configured', { generation: u64, settled: u64 });
export const GetConfiguration = message(136, 'GetConfiguration', {});
export const ConfigurationOf = message(137, 'ConfigurationOf', { configuration, settled: u64 });

// WAL, reading.
/**
 * `epoch`: set by a writer that needs its donor's WAL, uncommitted tail included; 0 for all other readers.
 */
export const ReadLog = message(48, 'ReadLog', { begin: lsn, end: lsn, maxBytes: u32, epoch: u64 });
export const LogBytes = message(49, 'LogBytes', {
  begin: lsn,
  scl: lsn,
  history: list(epochEntry),
  bytes: rest,
});
export const GetLogTail = message(50, 'GetLogTail', { epoch: u64 });
export const LogTail = message(51, 'LogTail', { recordStart: lsn, recordEnd: lsn, logEnd: lsn });

// Pages, and the other parts of a compute's data directory.
export const GetPages = message(64, 'GetPages', pageRun);
export const Pages = message(65, 'Pages', { bytes: rest });
export const GetSlruPages = message(66, 'GetSlruPages', { slru: str, pageno: u32, count: u32, lsn });
// For traces.
export const GetTimedPages = message(90, 'GetTimedPages', pageRun);
export const GetTimedSlruPages = message(91, 'GetTimedSlruPages', {
  slru: str,
  pageno: u32,
  count: u32,
  lsn,
});
/** Microseconds spent waiting for the WAL to be applied, waiting behind other runs, and building. */
export const TimedPages = message(92, 'TimedPages', {
  walUs: u32,
  queueUs: u32,
  buildUs: u32,
  deltas: u32,
  bytes: rest,
});
export const SYNC_TIMES_MAX = 1024;
/** Asks how long the syncs took after which the WAL ended at these LSNs; see engine/log/sync-times.ts. */
export const GetSyncTimes = message(
  93,
  'GetSyncTimes',
  { syncs: list(struct('SyncEnd', { end: lsn })) },
  HEADER_BYTES + 16 + 8 * SYNC_TIMES_MAX,
);
export const SyncTimesOf = message(94, 'SyncTimes', {
  syncs: list(struct('SyncTime', { isKnown: bool, us: u32 })),
});
export const GetRelationSize = message(67, 'GetRelationSize', { ...relFields, lsn });
export const RelationSize = message(68, 'RelationSize', { exists: bool, nblocks: u32 });
/** The names of the pages around a block, in the pool of the node's host. */
export const NamePages = message(86, 'NamePages', { ...relFields, blkno: u32, lsn });
/** See RegionNames in engine/pages/pooled-pages.ts. `path` is the pool's file; '': there is none. */
export const PageNames = message(87, 'PageNames', {
  path: str,
  poolId: bytes,
  sets: u32,
  isPooled: bool,
  blocks: u32,
  pooled: u32,
  inherited: u32,
  names: bytes,
  isServed: bool,
});
/** How to read the pool as remote memory (src/net/fabric). Only for nodes whose PageNames say `isServed`. */
export const GetPoolTicket = message(88, 'GetPoolTicket', {});
export const PoolTicket = message(89, 'PoolTicket', { provider: str, host: str, port: u16, secret: bytes });
export const GetControlState = message(69, 'GetControlState', { lsn });
export const ControlStateAt = message(70, 'ControlStateAt', { state: json<ControlState>() });
export const GetManifest = message(71, 'GetManifest', { lsn });
/** A long answer in pieces with the same request id; see codecs.ts for what they make up. */
export const Part = message(72, 'Part', { last: bool, bytes: rest });
/** Like GetManifest, without relations. */
export const GetDataDirFrame = message(84, 'GetDataDirFrame', { lsn });
/**
 * Lists one database in one tablespace. The answer comes in Parts, and is packed
 * (engine/pages/rows/packed-forks.ts).
 */
export const GetRelations = message(85, 'GetRelations', { spcOid: u32, dbOid: u32, lsn });
export const WaitApplied = message(73, 'WaitApplied', { lsn, timeoutMs: u32 });
export const Applied = message(74, 'Applied', { appliedLsn: lsn });
export const GetPageVersions = message(75, 'GetPageVersions', { ...relFields, blkno: u32, lsn });
export const PageVersions = message(76, 'PageVersions', { versions: json<VersionInfo[]>() });
/** See engine/pages/versions/count.ts. */
export const CountVersions = message(82, 'CountVersions', { ...relFields, first: u32, count: u32, lsn });
export const VersionCountsOf = message(83, 'VersionCounts', {
  storedPages: u32,
  images: u64,
  deltas: u64,
  bytes: u64,
  longest: u32,
  longestBlock: u32,
});

// The state as of one LSN, for a node to be rebuilt from; see engine/pages/upkeep/base.ts.
/** Forks and facts; the answer comes in Parts, see codecs.ts. */
export const GetBaseRows = message(77, 'GetBaseRows', { lsn });
export const GetBasePages = message(78, 'GetBasePages', pageRun);
export const GetBaseSlruPages = message(79, 'GetBaseSlruPages', slruRun);
const baseImage = struct('BaseImage', { blkno: u32, version: lsn, image: bytes });
export const BasePages = message(80, 'BasePages', { images: list(baseImage) });

// Gossip between nodes, without answers of its own; see codecs.ts and engine/gossip.
const digestEntry = struct('DigestEntry', {
  id: str,
  incarnation: u64,
  status: oneOf(STATUSES),
  version: u64,
});
/** An empty `factsHash` means that the vector has no details. */
const memberUpdate = struct('MemberUpdate', {
  id: str,
  incarnation: u64,
  status: oneOf(STATUSES),
  version: u64,
  epoch: u64,
  scl: lsn,
  commitLsn: lsn,
  appliedLsn: lsn,
  gcLsn: lsn,
  load: u16,
  condition: oneOf(CONDITIONS),
  address: str,
  logStart: lsn,
  archivedLsn: lsn,
  freeBytes: u64,
  factsHash: str,
});
export const Gossip = message(
  157,
  'Gossip',
  {
    kind: oneOf(MESSAGE_KINDS),
    seq: u32,
    target: str,
    digest: list(digestEntry),
    news: list(memberUpdate),
    wants: list(struct('MemberId', { id: str })),
  },
  GOSSIP_BYTES_MAX,
);
/** A node's view of all members, for tools. */
export const GetGossip = message(97, 'GetGossip', {});
export const GossipViewOf = message(98, 'GossipView', { view: json<GossipView>() });

// Leases on history; see storage/volume/history/leases.ts.
/**
 * Holds history from `lsn` on, until `ttlMs` of the answer have passed without a renewal; `release` ends it
 * at once.
 */
export const RenewLease = message(112, 'RenewLease', { name: str, lsn, release: bool });
/** `horizon`: history before it is gone, whatever the lease says. */
export const LeaseHeld = message(113, 'LeaseHeld', { horizon: lsn, ttlMs: u32 });

// The page scrub, between nodes; see engine/pages/upkeep/scrub.ts.
export const GetPageDigests = message(152, 'GetPageDigests', pageRun);
export const GetSlruDigests = message(153, 'GetSlruDigests', slruRun);
const blockNumber = struct('BlockNumber', { blkno: u32 });
/** CRC-32C of each page, little-endian, and the blocks that cannot be built. */
export const PageDigests = message(154, 'PageDigests', { unreadable: list(blockNumber), crcs: rest });
export const GetRowsDigest = message(155, 'GetRowsDigest', { lsn });
export const RowsDigest = message(156, 'RowsDigest', { rows: u32, crc: u32 });

// Replicas, and the heartbeats that computes exchange through the storage nodes; see engine/computes.
/** WAL from `begin` on that is committed; answered when there is some, or empty after `waitMs`. */
export const ReadCommitted = message(160, 'ReadCommitted', { begin: lsn, maxBytes: u32, waitMs: u32 });
/**
 * `commitLsn`: the end of the WAL that this node has and may serve. `history` describes the WAL up to there.
 */
export const CommittedLog = message(161, 'CommittedLog', {
  begin: lsn,
  commitLsn: lsn,
  history: list(epochEntry),
  bytes: rest,
});
const computeHeartbeat = {
  name: str,
  role: oneOf(COMPUTE_ROLES),
  state: str,
  epoch: u64,
  host: str,
  port: u16,
  receivedLsn: lsn,
  replayLsn: lsn,
  lagMs: u32,
  priority: u8,
  failover: bool,
  xmin: u64,
  catalogXmin: u64,
  checkpointAfter: lsn,
  resigned: oneOf(RESIGNATIONS),
  successor: str,
};
/** A compute reports that it is alive, and its state. */
export const Heartbeat = message(162, 'Heartbeat', computeHeartbeat, COMPUTES_BYTES_MAX);
const knownCompute = struct('KnownCompute', { ...computeHeartbeat, ageMs: u32, connected: bool });
/** All computes with a recent heartbeat on this node, and the writer of the newest promised epoch. */
export const ComputesKnown = message(
  163,
  'ComputesKnown',
  { promisedEpoch: u64, promisedTo: str, commitLsn: lsn, computes: list(knownCompute) },
  COMPUTES_BYTES_MAX,
);
/** Asks for ComputesKnown without a Heartbeat; for tools. */
export const GetComputes = message(164, 'GetComputes', {});
/** Answered with Done as soon as the node is not in idle mode (pace.ts). */
export const AwaitActivity = message(165, 'AwaitActivity', {});

// Commands' questions to computes on other hosts, and invitations to new hosts: both go through the storage
// nodes.
/** A request of a compute's control server (compute/control/server.ts), from a tool. */
export const AskCompute = message(240, 'AskCompute', {
  compute: str,
  method: str,
  path: str,
  timeoutMs: u32,
});
/** `body`: JSON. */
export const ComputeAnswer = message(241, 'ComputeAnswer', { status: u16, body: str }, CONTROL_BYTES_MAX);
/** A compute says that it answers such requests over this connection. */
export const TakeQuestions = message(242, 'TakeQuestions', {});
/** The same request as it reaches the compute; only after TakeQuestions. */
export const Question = message(243, 'Question', { number: u32, method: str, path: str });
export const AnswerQuestion = message(
  244,
  'AnswerQuestion',
  { number: u32, status: u16, body: str },
  CONTROL_BYTES_MAX,
);
/** The data that a joining host needs, sealed for the holder of the token. `ttlMs` 0 withdraws it. */
export const OfferInvitation = message(
  245,
  'OfferInvitation',
  { id: str, ttlMs: u32, sealed: bytes },
  INVITATION_BYTES_MAX,
);
export const Done = message(246, 'Done', {});
/** A compute reports its version of OpenAurora. */
export const ExchangeReleases = message(247, 'ExchangeReleases', { release: str });
/** The node's own release, and those of the computes that it knows. */
export const Releases = message(
  248,
  'Releases',
  { release: str, computes: list(struct('ComputeRelease', { name: str, release: str })) },
  COMPUTES_BYTES_MAX,
);
// The document about the volume's members (engine/register).
const orNull = <T>(check: (value: unknown) => T) =>
  json<T | null>((value) => (value === null ? null : check(value)));
const ballot = json(parseBallot);
/** Promises nothing. The answer to each of the three is DocumentState. */
export const GetDocument = message(176, 'GetDocument', {});
export const PrepareDocument = message(177, 'PrepareDocument', { ballot, generation: u64 });
export const AcceptDocument = message(
  178,
  'AcceptDocument',
  { ballot, generation: u64, value: json(parseValue) },
  DOCUMENT_BYTES_MAX,
);
export const DocumentState = message(
  179,
  'DocumentState',
  {
    granted: bool,
    votes: bool,
    promised: orNull(parseBallot),
    accepted: orNull(parseAccepted),
    life: u32,
    lives: json(parseDiskGenerations),
    generation: u64,
  },
  DOCUMENT_BYTES_MAX,
);

// Points in time (storage/volume/history/moments.ts).
/**
 * `micros`: since 1970, as a number in text. `lease`: name of the lease to take on what is found; '' = none.
 */
export const FindMoment = message(192, 'FindMoment', {
  kind: oneOf(['lsn', 'time'] as const),
  lsn,
  micros: str,
  lease: str,
});
/** `committedAt`: the latest time of a commit up to there, in microseconds since 1970; 0 = none is known. */
export const MomentFound = message(193, 'MomentFound', { lsn, committedAt: u64, ttlMs: u32 });
/**
 * Like RenewLease, but for pages only and for at most `leftMs`. RenewLease also releases it. The answer is
 * LeaseHeld.
 */
export const HoldPointInTime = message(194, 'HoldPointInTime', { name: str, lsn, purpose: str, leftMs: u64 });
/** The newer window wins, and is the answer. */
export const ConfigureHistory = message(195, 'ConfigureHistory', { version: u64, timeMs: u64, bytes: u64 });
export const HistoryConfigured = message(196, 'HistoryConfigured', { version: u64, timeMs: u64, bytes: u64 });
/** Asks whether a wrong clock affects a time; '' = no. */
export const GetClockWarning = message(197, 'GetClockWarning', { micros: u64, doubtsOnly: bool });
export const ClockWarning = message(198, 'ClockWarning', { text: str });

// Backups (storage/volume/archive).
const backupSettings = json<BackupSettingsJson | null>();
/** Newer settings replace the node's. The answer is the settings that it has then. */
export const ConfigureBackup = message(200, 'ConfigureBackup', { settings: backupSettings });
export const GetBackupSettings = message(201, 'GetBackupSettings', {});
export const BackupSettingsOf = message(202, 'BackupSettings', { settings: backupSettings });
/**
 * Tries out a destination (a StorePlace), in which the sender has put the object `marker`. Answered with Done.
 */
export const CheckBackupStore = message(203, 'CheckBackupStore', { place: json<object>(), marker: str });

// Branches, volumes that share the pages of another (storage/node/volumes).
/**
 * Makes a branch of the connection's volume as of `lsn`. Answered with Done when this node's copy is durable.
 */
export const MakeBranch = message(208, 'MakeBranch', { volumeId: str, lsn, configuration, timeoutMs: u32 });
/** Drops a branch of any volume that this node serves. Answered with Done. */
export const DropBranch = message(209, 'DropBranch', { volumeId: str });
export const GetBranches = message(210, 'GetBranches', {});
export const BranchesOf = message(211, 'Branches', { branches: json<BranchStatus[]>() });
/**
 * Asks a peer for its list of branches: this is how a node that was down learns which were created or
 * dropped.
 */
export const GetBranchUpdate = message(212, 'GetBranchUpdate', {});
/** The receiver checks them: storage/branch-row.ts. */
export const BranchUpdate = message(213, 'BranchUpdate', { branches: json<unknown>() });
/** Opens a branch on a peer, for a node that repairs its own copy from it. Answered with Done. */
export const OpenBranch = message(214, 'OpenBranch', { volumeId: str });
/** What a branch does not share with its ancestors, as of `lsn` or later. */
export const GetAncestors = message(221, 'GetAncestors', { lsn, farthestId: str }, CONTROL_BYTES_MAX);
/** See engine/pages/upkeep/unshared.ts. */
export const Ancestors = message(222, 'Ancestors', {
  ancestors: list(
    struct('Ancestor', {
      volumeId: str,
      point: lsn,
      emptied: bytes,
      changed: bytes,
      groups: json<readonly number[] | null>(),
    }),
  ),
});
const knownVersion = struct('KnownVersion', { version: lsn });
/**
 * Like GetBasePages, for a node that shares pages: `known` has its version of each page, 0: none. Answered
 * with BasePages, without the pages that are the same; a known page that was never written has version 0.
 */
export const GetChangedPages = message(215, 'GetChangedPages', { ...pageRun, known: list(knownVersion) });
export const GetChangedSlruPages = message(216, 'GetChangedSlruPages', {
  ...slruRun,
  known: list(knownVersion),
});

// A restore on several hosts (storage/import/pending-restore.ts). Only for a node that has reported `awaitedNodes`.
export const GetPendingRestore = message(217, 'GetPendingRestore', {});
/** The receiver checks it. */
export const PendingRestoreOf = message(218, 'PendingRestore', { restore: json<unknown>() });
/** Records durably that a node has been restored. Answered with PendingRestore. */
export const ClaimRestoredNode = message(219, 'ClaimRestoredNode', { nodeId: str, claim: str });

// The placement of pages (engine/placement).
export const GetPlacement = message(224, 'GetPlacement', {});
/** Null: the node knows of none. */
export const PlacementOf = message(
  225,
  'Placement',
  { placement: orNull(parsePlacement) },
  DOCUMENT_BYTES_MAX,
);
/** Tells a node of a placement that the members' document has. The answer is the newest that it knows then. */
export const AnnouncePlacement = message(
  226,
  'AnnouncePlacement',
  { placement: json(parsePlacement) },
  DOCUMENT_BYTES_MAX,
);
/** Counts the blocks of the connection's volume in each group, whether the node holds it or not. */
export const GetGroupSizes = message(227, 'GetGroupSizes', {});
export const GroupSizes = message(228, 'GroupSizes', { groups: list(struct('GroupSize', { blocks: u64 })) });
/**
 * Asks which of some groups a peer holds in a volume, before a fill or a drop (engine/placement/moves.ts). If it holds
 * any in a closed branch, it opens that for a few seconds.
 */
export const GetHoldings = message(229, 'GetHoldings', { volumeId: str, groups: str });
export const Holdings = message(230, 'Holdings', {
  version: u64,
  isSound: bool,
  appliedLsn: lsn,
  held: list(struct('HeldGroup', { group: u32, since: lsn, isNamed: bool })),
});

export interface Frame {
  readonly message: Message<Shape>;
  readonly reserved: number;
  readonly requestId: number;
  /** The decoded struct, of the type that `message` declares; narrow with `isFrameOf`. */
  readonly body: unknown;
}

export function encodeFrame<S extends Shape>(message: Message<S>, body: Of<S>, requestId = 0): Buffer {
  const out = message.struct.encode(body, HEADER_BYTES);
  writeFrameHeader(out, 0, message.code, requestId);
  return out;
}

export function writeFrameHeader(out: Buffer, at: number, code: number, requestId: number): void {
  out[at] = PROTOCOL_VERSION;
  out[at + 1] = code;
  for (let i = 2; i < 8; i++) out[at + i] = 0;
  out.writeUInt32LE(requestId, at + 8);
}

/** Throws WIRE_SHORT, WIRE_VERSION, WIRE_UNKNOWN_CODE, WIRE_TOO_LONG, WIRE_TRAILING or WIRE_BAD_VALUE. */
export function decodeFrame(buf: Buffer): Frame {
  if (buf.length < HEADER_BYTES)
    throw new DbError('WIRE_SHORT', `a frame of ${buf.length} bytes has no header`);
  const version = buf.readUInt8(0);
  if (version !== PROTOCOL_VERSION)
    throw new DbError(
      'WIRE_VERSION',
      `releases with versions ${Math.min(version, PROTOCOL_VERSION)} and ${Math.max(version, PROTOCOL_VERSION)} of the protocol cannot work together`,
      { reaction: 'usage', hint: OTHER_PROTOCOL_HINT },
    );
  const found = byCode.get(buf.readUInt8(1));
  if (!found) throw new DbError('WIRE_UNKNOWN_CODE', `unknown message code ${buf.readUInt8(1)}`);
  if (buf.length > found.bytesMax)
    throw new DbError(
      'WIRE_TOO_LONG',
      `a ${found.name} of ${buf.length} bytes, at most ${found.bytesMax} are allowed`,
    );
  return {
    message: found,
    reserved: buf.readUInt32LE(4),
    requestId: buf.readUInt32LE(8),
    body: found.struct.decode(buf, HEADER_BYTES),
  };
}

export function isFrameOf<S extends Shape>(
  frame: Frame,
  message: Message<S>,
): frame is Frame & { readonly body: Of<S> } {
  return frame.message.code === message.code;
}
