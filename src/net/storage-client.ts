/** The client of a storage node, with a method for each request of the protocol. */
import { DbError } from '../base/errors.js';
import { formatLsn, INVALID_LSN, type Lsn } from '../engine/lsn.js';
import { formatMicros, type Moment } from '../engine/moment.js';
import type {
  PromiseAnswer,
  PromiseRequest,
  RegisterAnswer,
  RegisterRequest,
  StartEpoch,
  StartEpochAnswer,
  Configuration,
} from '../engine/quorum/types.js';
import type { GroupMask } from '../engine/placement/group-mask.js';
import type { HoldingsAnswer } from '../engine/placement/moves.js';
import type { Placement } from '../engine/placement/placement.js';
import type { Accept, Prepare, RegisterState } from '../engine/register/types.js';
import type { VersionCounts } from '../engine/pages/versions/count.js';
import type { RunDigest, ScrubRun } from '../engine/pages/upkeep/scrub.js';
import type { ControlState } from '../engine/control/state.js';
import type { ComputeHeartbeat, ComputesView } from '../engine/computes/types.js';
import type { GossipView } from '../engine/gossip/types.js';
import { majorOf } from '../engine/majors.js';
import type { BaseImage, BaseRow } from '../engine/pages/upkeep/base.js';
import { unpackForks } from '../engine/pages/rows/packed-forks.js';
import type { DatabaseEntry, DataDirManifest, PackedManifest, VersionInfo } from '../engine/pages/types.js';
import { checkForks, decodeBaseRows, decodeManifest, learnerOf } from './codecs.js';
import { DistantConnection } from './distant-connection.js';
import { dial, type DialOptions, type Endpoint } from './dial.js';
import { AppendChannel, type ChannelHandlers } from './append-channel.js';
import * as m from './messages.js';
import {
  RequestClient,
  type AppendRequest,
  type LogBytesReply,
  type LogTailReply,
  type PageRun,
} from './request-client.js';
import type { BranchStatus, HistoryWindow, NodeStatus } from './node-status.js';

export type { Endpoint } from './dial.js';
export type { AckEvent, AppendRequest, LogBytesReply, LogTailReply, PageRun } from './request-client.js';

/** An ancestor of a branch, with the blocks in which its child on the way to that branch may differ from it. */
export type Ancestor = m.BodyOf<typeof m.Ancestors>['ancestors'][number];

export interface StorageClientOptions extends DialOptions {
  /** Timeout of requests that do not specify their own; 0 = none. */
  requestTimeoutMs?: number;
}

/** Time allowed for an answer beyond the time for which the node may hold it back. */
const ANSWER_MARGIN_MS = 5000;
const NO_BYTES = Buffer.alloc(0);

/**
 * One authenticated connection to one storage node. Requests may overlap; answers come in any order. Appends
 * are fire-and-forget: their results are the events. After `close` the client cannot be reused: connect again
 * (see ConnectionKeeper).
 */
export class StorageClient extends RequestClient {
  /** Connects and authenticates; see dial() for what it throws. */
  static async connect(endpoint: Endpoint, options: StorageClientOptions): Promise<StorageClient> {
    const { connection, nodeId } = await dial(endpoint, options);
    return new StorageClient(connection, nodeId, endpoint, options.requestTimeoutMs ?? 30_000);
  }

  async status(timeoutMs?: number): Promise<NodeStatus> {
    const { status } = await this.request(m.GetStatus, {}, m.Status, timeoutMs);
    this.emit('status', status);
    return status;
  }

  /** The node's view of all members. */
  async gossipView(timeoutMs?: number): Promise<GossipView> {
    return (await this.request(m.GetGossip, {}, m.GossipViewOf, timeoutMs)).view;
  }

  async promise(request: PromiseRequest): Promise<PromiseAnswer> {
    const { configuration = null } = request;
    const body = { ...request, configuration };
    const reply = await this.request(m.Promise_, body, m.PromiseReply);
    return { ...reply, learner: learnerOf(reply.learner), ...configurationText(reply) };
  }

  /**
   * The node truncates its WAL to the common point with `history`, adopts it durably, and answers where its
   * WAL now ends.
   */
  async startEpoch(message: StartEpoch): Promise<StartEpochAnswer> {
    const { life = 0, commitLsn = INVALID_LSN, configuration = null, kind = 'primary' } = message;
    const body = { ...message, life, commitLsn, configuration, kind };
    const reply = await this.request(m.StartEpoch, body, m.StartEpochReply);
    return { ...reply, learner: learnerOf(reply.learner), ...configurationText(reply) };
  }

  /** Registers the new disk generation of a node that lost its memory with this peer. */
  async register(request: RegisterRequest): Promise<RegisterAnswer> {
    const reply = await this.request(m.Register, request, m.Registered);
    return { ...reply, ...configurationText(reply) };
  }

  /**
   * Sends the newest configuration, and how far configurations are settled. Answers with the node's own
   * afterwards.
   */
  configure(
    told: { configuration: Configuration; settled: number },
    timeoutMs?: number,
  ): Promise<{ generation: number; settled: number }> {
    return this.request(m.Configure, told, m.Configured, timeoutMs);
  }

  /** The configuration that the node holds; null: fixed voters. */
  configuration(timeoutMs?: number): Promise<{ configuration: Configuration | null; settled: number }> {
    return this.request(m.GetConfiguration, {}, m.ConfigurationOf, timeoutMs);
  }

  /** The node's state of the members' document. */
  document(timeoutMs?: number): Promise<RegisterState> {
    return this.request(m.GetDocument, {}, m.DocumentState, timeoutMs);
  }

  prepareDocument(request: Prepare, timeoutMs?: number): Promise<RegisterState> {
    return this.request(m.PrepareDocument, request, m.DocumentState, timeoutMs);
  }

  acceptDocument(request: Accept, timeoutMs?: number): Promise<RegisterState> {
    return this.request(m.AcceptDocument, request, m.DocumentState, timeoutMs);
  }

  sendLog(request: AppendRequest): void {
    this.connection.sendEncoded(encodeAppend(request, [request.bytes]));
  }

  /**
   * Sends a frame made by encodeAppend: the same one can go to several nodes without copying the WAL bytes
   * again.
   */
  sendEncodedLog(frame: Buffer): void {
    this.connection.sendEncoded(frame);
  }

  /** Opens an append channel beside this session. Throws NET_CONNECT. */
  async openChannel(handlers: ChannelHandlers): Promise<AppendChannel> {
    const ticket = await this.request(m.OpenChannel, {}, m.ChannelTicket);
    const { connection, endpoint } = this;
    return AppendChannel.open(
      endpoint,
      ticket,
      handlers,
      connection instanceof DistantConnection ? connection.delay : null,
    );
  }

  /** A frame that has no answer (gossip). Dropped when the connection is closed. */
  sendEncoded(frame: Buffer): void {
    this.connection.sendEncoded(frame);
  }

  /**
   * Durable WAL from `begin`, at most to `end` and `maxBytes` long. A writer that copies its donor's tail
   * says its epoch: the node then refuses with EPOCH_STALE once it has promised a newer one, for its WAL may
   * not be the donor's any more. Throws LOG_GONE below logStart, LOG_DAMAGED.
   */
  readLog(request: { begin: Lsn; end: Lsn; maxBytes?: number; epoch?: number }): Promise<LogBytesReply> {
    return this.request(m.ReadLog, { maxBytes: m.APPEND_BYTES_MAX, epoch: 0, ...request }, m.LogBytes);
  }

  /**
   * The last complete record of the node's WAL, and the WAL's end. `epoch` as for readLog: an elected writer
   * must pass it.
   */
  logTail(timeoutMs?: number, epoch = 0): Promise<LogTailReply> {
    return this.request(m.GetLogTail, { epoch }, m.LogTail, timeoutMs);
  }

  /**
   * count * 8192 bytes, blocks in order; blocks beyond the relation's end are zeros. Throws INGEST_STOPPED,
   * NODE_BEHIND.
   */
  async getPages(run: PageRun, timeoutMs?: number): Promise<Buffer> {
    return (await this.request(m.GetPages, run, m.Pages, timeoutMs)).bytes;
  }

  /** Like getPages, for pages of an SLRU ('xact', 'multixact_offsets', ...). */
  async getSlruPages(
    run: { slru: string; pageno: number; count: number; lsn: Lsn },
    timeoutMs?: number,
  ): Promise<Buffer> {
    return (await this.request(m.GetSlruPages, run, m.Pages, timeoutMs)).bytes;
  }

  /** Like getPages, with the node's own times. */
  getTimedPages(run: PageRun): Promise<NodeTimes & { bytes: Buffer }> {
    return this.request(m.GetTimedPages, run, m.TimedPages);
  }

  getTimedSlruPages(run: m.BodyOf<typeof m.GetTimedSlruPages>): Promise<NodeTimes & { bytes: Buffer }> {
    return this.request(m.GetTimedSlruPages, run, m.TimedPages);
  }

  /** The milliseconds of the syncs after which the node's WAL ended at these LSNs; null for one that it has forgotten. */
  async syncTimes(ends: readonly Lsn[], timeoutMs?: number): Promise<(number | null)[]> {
    const { syncs } = await this.request(
      m.GetSyncTimes,
      { syncs: ends.map((end) => ({ end })) },
      m.SyncTimesOf,
      timeoutMs,
    );
    return syncs.map(({ isKnown, us }) => (isKnown ? us / 1000 : null));
  }

  /** Null if the node has no pool. Throws PAGE_NOT_APPLIED without waiting. */
  async namePages(page: Omit<PageRun, 'count'>, timeoutMs?: number): Promise<NamedRegion | null> {
    const reply = await this.request(m.NamePages, page, m.PageNames, timeoutMs);
    return reply.path === '' ? null : reply;
  }

  /** Throws FABRIC_FAILED while the node does not serve its pool. */
  poolTicket(): Promise<m.BodyOf<typeof m.PoolTicket>> {
    return this.request(m.GetPoolTicket, {}, m.PoolTicket);
  }

  /** Blocks of the fork, or null when it does not exist at that LSN. */
  async relationSize(fork: Omit<PageRun, 'blkno' | 'count'>): Promise<number | null> {
    const reply = await this.request(m.GetRelationSize, fork, m.RelationSize);
    return reply.exists ? reply.nblocks : null;
  }

  /**
   * The running checkpoint at `lsn`, which must be a record end of the node's WAL; works beyond applied, up
   * to the WAL's end. Throws VOLUME_OTHER_POSTGRES: no data directory or copy is made without this state.
   */
  async controlState(request: { lsn: Lsn }, timeoutMs?: number): Promise<ControlState> {
    const { state } = await this.request(m.GetControlState, request, m.ControlStateAt, timeoutMs);
    majorOf(state, `the volume on storage node ${this.nodeId}`);
    return state;
  }

  /**
   * Returns everything that a data directory at `lsn` consists of. Waits until the node has applied that far.
   */
  async manifest(request: { lsn: Lsn }, timeoutMs?: number): Promise<DataDirManifest> {
    const manifest = await this.packedManifest(request, timeoutMs);
    return { ...manifest, relations: unpackForks(manifest.relations) };
  }

  /** The same, with the relations as they come (ForkCursor). */
  async packedManifest(request: { lsn: Lsn }, timeoutMs?: number): Promise<PackedManifest> {
    return decodeManifest((await this.request(m.GetManifest, request, m.Part, timeoutMs, true)).bytes);
  }

  /** Like packedManifest, without relations. */
  async dataDirFrame(request: { lsn: Lsn }, timeoutMs?: number): Promise<PackedManifest> {
    return decodeManifest((await this.request(m.GetDataDirFrame, request, m.Part, timeoutMs, true)).bytes);
  }

  /** Packed forks of one database in one tablespace. */
  async relations(request: DatabaseEntry & { lsn: Lsn }, timeoutMs?: number): Promise<Buffer> {
    return checkForks((await this.request(m.GetRelations, request, m.Part, timeoutMs, true)).bytes);
  }

  /**
   * Takes or renews a lease: the node keeps history from `lsn` on for as long as it is renewed within
   * `ttlMs`. `horizon` is where the node's history begins; a lease on an earlier LSN cannot bring back what
   * is gone.
   */
  renewLease(
    lease: { name: string; lsn: Lsn },
    timeoutMs?: number,
  ): Promise<{ horizon: Lsn; ttlMs: number }> {
    return this.request(m.RenewLease, { ...lease, release: false }, m.LeaseHeld, timeoutMs);
  }

  /**
   * Like renewLease, for a point-in-time reader: the node keeps the pages as of `lsn`, but not the WAL needed
   * to start there again. The lease ends after `leftMs` however often it is renewed, and before all others
   * when the node's disk is nearly full: then LEASE_ENDED is thrown. It replaces an ordinary lease of that
   * name.
   */
  holdPointInTime(
    lease: { name: string; lsn: Lsn; purpose: string; leftMs: number },
    timeoutMs?: number,
  ): Promise<{ horizon: Lsn; ttlMs: number }> {
    return this.request(m.HoldPointInTime, lease, m.LeaseHeld, timeoutMs);
  }

  async releaseLease(name: string, timeoutMs?: number): Promise<void> {
    await this.request(m.RenewLease, { name, lsn: INVALID_LSN, release: true }, m.LeaseHeld, timeoutMs);
  }

  /**
   * The LSN of the state at a time (storage/volume/history/moments.ts), or the end of the
   * last record at or before an LSN. A compute can start there. With `lease`, the name of one, the node holds
   * history from there on as after renewLease(), and nothing can be removed in between. `committedAt`: the
   * latest time of a commit up to there, in microseconds since 1970. Throws MOMENT_TOO_OLD, MOMENT_AHEAD, NODE_BEHIND.
   */
  async findMoment(
    { moment, lease }: { moment: Moment; lease: string | null },
    timeoutMs?: number,
  ): Promise<{ lsn: Lsn; committedAt: bigint | null; ttlMs: number }> {
    const found = await this.request(
      m.FindMoment,
      {
        kind: moment.kind,
        lsn: moment.kind === 'lsn' ? moment.lsn : INVALID_LSN,
        micros: moment.kind === 'time' ? String(moment.micros) : '0',
        lease: lease ?? '',
      },
      m.MomentFound,
      timeoutMs,
    );
    return { ...found, committedAt: found.committedAt === 0 ? null : BigInt(found.committedAt) };
  }

  /** Returns a warning if a wrong clock affects a moment that was found; null: it does not. */
  async clockWarning(
    moment: Moment,
    { committedAt, doubtsOnly }: { committedAt: bigint | null; doubtsOnly: boolean },
    timeoutMs?: number,
  ): Promise<string | null> {
    if (moment.kind !== 'time') return null;
    const micros = Number(moment.micros);
    const { text } = await this.request(m.GetClockWarning, { micros, doubtsOnly }, m.ClockWarning, timeoutMs);
    if (text === '') return null;
    return committedAt === null
      ? text
      : `${text}. The newest commit included is stamped ${formatMicros(committedAt)}`;
  }

  /** Sets the history window. Answers with the one that applies. */
  configureHistory(window: HistoryWindow, timeoutMs?: number): Promise<HistoryWindow> {
    return this.request(m.ConfigureHistory, window, m.HistoryConfigured, timeoutMs);
  }

  /**
   * Committed WAL from `begin` on: nothing of it can ever be cut off. Waits for up to `waitMs` when there is
   * none yet; then `bytes` is empty. Throws LOG_GONE below the node's WAL.
   */
  readCommitted(request: {
    begin: Lsn;
    maxBytes: number;
    waitMs: number;
  }): Promise<m.BodyOf<typeof m.CommittedLog>> {
    return this.request(m.ReadCommitted, request, m.CommittedLog, request.waitMs + ANSWER_MARGIN_MS);
  }

  /** Reports that this compute is alive. The answer is the node's list of computes. */
  heartbeat(beat: ComputeHeartbeat, timeoutMs?: number): Promise<ComputesView> {
    return this.request(m.Heartbeat, beat, m.ComputesKnown, timeoutMs);
  }

  /** Resolves as soon as the node is not in idle mode, however long that takes. */
  async awaitActivity(): Promise<void> {
    await this.request(m.AwaitActivity, {}, m.Done, 0);
  }

  /** The node's list of the volume's computes. */
  computes(timeoutMs?: number): Promise<ComputesView> {
    return this.request(m.GetComputes, {}, m.ComputesKnown, timeoutMs);
  }

  /** Sends a request to the control server of a compute on any host. */
  askCompute(question: m.BodyOf<typeof m.AskCompute>): Promise<m.BodyOf<typeof m.ComputeAnswer>> {
    return this.request(m.AskCompute, question, m.ComputeAnswer, question.timeoutMs + ANSWER_MARGIN_MS);
  }

  /** From now on questions to this compute come as events. */
  async takeQuestions(timeoutMs?: number): Promise<void> {
    await this.request(m.TakeQuestions, {}, m.Done, timeoutMs);
  }

  exchangeReleases(release: string): Promise<m.BodyOf<typeof m.Releases>> {
    return this.request(m.ExchangeReleases, { release }, m.Releases);
  }

  async answerQuestion(answer: m.BodyOf<typeof m.AnswerQuestion>): Promise<void> {
    await this.request(m.AnswerQuestion, answer, m.Done);
  }

  /** Sends the backup settings, and answers with those that the node has then. */
  async configureBackup(
    settings: m.BackupSettingsJson,
    timeoutMs?: number,
  ): Promise<m.BackupSettingsJson | null> {
    return (await this.request(m.ConfigureBackup, { settings }, m.BackupSettingsOf, timeoutMs)).settings;
  }

  async backupSettings(timeoutMs?: number): Promise<m.BackupSettingsJson | null> {
    return (await this.request(m.GetBackupSettings, {}, m.BackupSettingsOf, timeoutMs)).settings;
  }

  /** Throws BACKUP_*. */
  async checkBackupStore(check: m.BodyOf<typeof m.CheckBackupStore>, timeoutMs?: number): Promise<void> {
    await this.request(m.CheckBackupStore, check, m.Done, timeoutMs);
  }

  /** Tells the node to keep a sealed invitation, or drop it (ttlMs 0). */
  async offerInvitation(offer: m.BodyOf<typeof m.OfferInvitation>, timeoutMs?: number): Promise<void> {
    await this.request(m.OfferInvitation, offer, m.Done, timeoutMs);
  }

  /**
   * Tells the node to create its copy of a new volume, which begins with this one's state at `at`, the end of
   * a record. It is durable when this resolves, and a writer can be elected on it; repeating it is harmless.
   * `configuration`: of generation 1, with the members of this volume. Throws NODE_BEHIND if `at` is not applied in time, PAGE_GONE_BY_GC, BRANCH_EXISTS.
   */
  async makeBranch(
    branch: { volumeId: string; at: Lsn; configuration: Configuration },
    timeoutMs = 30_000,
  ): Promise<void> {
    const { volumeId, at, configuration } = branch;
    const body = { volumeId, lsn: at, configuration, timeoutMs };
    await this.request(m.MakeBranch, body, m.Done, timeoutMs + ANSWER_MARGIN_MS);
  }

  /**
   * Tells the node to delete its copy of a branch, even while clients are connected to it; harmless if it has
   * none. Throws BRANCH_HAS_BRANCHES.
   */
  async dropBranch(volumeId: string, timeoutMs?: number): Promise<void> {
    await this.request(m.DropBranch, { volumeId }, m.Done, timeoutMs);
  }

  /** All branches that the node has a copy of, whichever volume they come from. */
  async branches(timeoutMs?: number): Promise<BranchStatus[]> {
    return (await this.request(m.GetBranches, {}, m.BranchesOf, timeoutMs)).branches;
  }

  /** The newest placement that the node knows. */
  async placement(timeoutMs?: number): Promise<Placement | null> {
    return (await this.request(m.GetPlacement, {}, m.PlacementOf, timeoutMs)).placement;
  }

  /** Sends a placement that the members' document has. Answers with the node's own afterwards. */
  async announcePlacement(placement: Placement, timeoutMs?: number): Promise<Placement | null> {
    return (await this.request(m.AnnouncePlacement, { placement }, m.PlacementOf, timeoutMs)).placement;
  }

  /** The number of the volume's blocks in each group; empty without a placement. Throws NODE_NO_PAGES. */
  async groupSizes(timeoutMs?: number): Promise<number[]> {
    const { groups } = await this.request(m.GetGroupSizes, {}, m.GroupSizes, timeoutMs);
    return groups.map(({ blocks }) => blocks);
  }

  /** Which of these groups a peer holds in a volume. */
  holdings(volumeId: string, groups: GroupMask, timeoutMs?: number): Promise<HoldingsAnswer> {
    return this.request(m.GetHoldings, { volumeId, groups }, m.Holdings, timeoutMs);
  }

  /** How the nodes of other hosts are to be restored. As the next one, only for a node that reports `awaitedNodes`. */
  async pendingRestore(timeoutMs?: number): Promise<unknown> {
    return (await this.request(m.GetPendingRestore, {}, m.PendingRestoreOf, timeoutMs)).restore;
  }

  /** Answers as pendingRestore() afterwards. Throws RESTORE_CLAIMED. */
  async claimRestoredNode(claim: m.BodyOf<typeof m.ClaimRestoredNode>, timeoutMs?: number): Promise<unknown> {
    return (await this.request(m.ClaimRestoredNode, claim, m.PendingRestoreOf, timeoutMs)).restore;
  }

  /** A peer's list of branches. As the next one, for storage nodes. */
  async branchUpdate(timeoutMs?: number): Promise<unknown> {
    return (await this.request(m.GetBranchUpdate, {}, m.BranchUpdate, timeoutMs)).branches;
  }

  /** The parent first. */
  async ancestors(body: m.BodyOf<typeof m.GetAncestors>, timeoutMs?: number): Promise<Ancestor[]> {
    return [...(await this.request(m.GetAncestors, body, m.Ancestors, timeoutMs)).ancestors];
  }

  /** Tells the node to open a branch that it has closed, and to serve it for a few minutes. */
  async openBranch(volumeId: string, timeoutMs?: number): Promise<void> {
    await this.request(m.OpenBranch, { volumeId }, m.Done, timeoutMs);
  }

  /**
   * All forks and facts as of `lsn`, as another page store begins with them. Throws PAGE_GONE_BY_GC,
   * NODE_BEHIND.
   */
  async baseRows(request: { lsn: Lsn }, timeoutMs?: number): Promise<BaseRow[]> {
    return decodeBaseRows((await this.request(m.GetBaseRows, request, m.Part, timeoutMs, true)).bytes);
  }

  /** Pages as of `run.lsn`, each with the LSN of its last change; pages never written are left out. */
  async basePages(run: PageRun, timeoutMs?: number): Promise<BaseImage[]> {
    return (await this.request(m.GetBasePages, run, m.BasePages, timeoutMs)).images;
  }

  /** Like basePages, for pages of an SLRU. */
  async baseSlruPages(
    run: { slru: string; blkno: number; count: number; lsn: Lsn },
    timeoutMs?: number,
  ): Promise<BaseImage[]> {
    return (await this.request(m.GetBaseSlruPages, run, m.BasePages, timeoutMs)).images;
  }

  /**
   * Like basePages, for a branch, without the pages that are unchanged since their `known` version (0: none
   * is known). A known page that was never written has version 0.
   */
  async changedPages(run: PageRun, known: readonly Lsn[], timeoutMs?: number): Promise<BaseImage[]> {
    const request = { ...run, known: known.map((version) => ({ version })) };
    return (await this.request(m.GetChangedPages, request, m.BasePages, timeoutMs)).images;
  }

  /** Like changedPages, for pages of an SLRU. */
  async changedSlruPages(
    run: { slru: string; blkno: number; count: number; lsn: Lsn },
    known: readonly Lsn[],
    timeoutMs?: number,
  ): Promise<BaseImage[]> {
    const request = { ...run, known: known.map((version) => ({ version })) };
    return (await this.request(m.GetChangedSlruPages, request, m.BasePages, timeoutMs)).images;
  }

  /** Checksums of the pages of a run as of `at`. Throws PAGE_GONE_BY_GC, NODE_BEHIND. */
  async pageDigests(run: ScrubRun, at: Lsn, timeoutMs?: number): Promise<RunDigest> {
    const { first: blkno, count } = run;
    const blocks = { blkno, count, lsn: at };
    const { crcs, unreadable } = await (run.kind === 'slru'
      ? this.request(m.GetSlruDigests, { slru: run.slru, ...blocks }, m.PageDigests, timeoutMs)
      : this.request(m.GetPageDigests, { ...run.rel, fork: run.fork, ...blocks }, m.PageDigests, timeoutMs));
    if (crcs.length !== 4 * count)
      throw new DbError(
        'NET_PROTOCOL',
        `node ${this.nodeId} sent ${crcs.length} bytes of digests for ${count} pages`,
      );
    return {
      crcs: Uint32Array.from({ length: count }, (_, i) => crcs.readUInt32LE(4 * i)),
      unreadable: new Set(unreadable.map((block) => block.blkno)),
    };
  }

  /** A checksum of all forks and facts as of `lsn`. */
  rowsDigest(request: { lsn: Lsn }, timeoutMs?: number): Promise<{ rows: number; crc: number }> {
    return this.request(m.GetRowsDigest, request, m.RowsDigest, timeoutMs);
  }

  /** Answers when applied >= lsn. Throws NODE_BEHIND after the timeout, INGEST_STOPPED. */
  async waitApplied(request: { lsn: Lsn; timeoutMs: number }): Promise<Lsn> {
    const reply = await this.request(m.WaitApplied, request, m.Applied, request.timeoutMs + 1000);
    return reply.appliedLsn;
  }

  /** Stored versions of one page, newest first, from `lsn` back to what the page is built from there. */
  async pageVersions(page: Omit<PageRun, 'count'>): Promise<VersionInfo[]> {
    return (await this.request(m.GetPageVersions, page, m.PageVersions)).versions;
  }

  /** Counts the stored versions of a run of pages. */
  countVersions(run: m.BodyOf<typeof m.CountVersions>, timeoutMs?: number): Promise<VersionCounts> {
    return this.request(m.CountVersions, run, m.VersionCountsOf, timeoutMs);
  }
}

/** On the wire a configuration is always there, if only as null. */
function configurationText(reply: { configuration: Configuration | null }): {
  configuration: Configuration | undefined;
} {
  return { configuration: reply.configuration ?? undefined };
}

/**
 * One Append as a frame, for sendEncodedLog, with the WAL bytes in `pieces`, which are copied once. Throws
 * NET_FRAME_TOO_LONG beyond APPEND_BYTES_MAX.
 */
export function encodeAppend(request: Omit<AppendRequest, 'bytes'>, pieces: readonly Buffer[]): Buffer {
  const length = pieces.reduce((sum, piece) => sum + piece.length, 0);
  if (length > m.APPEND_BYTES_MAX)
    throw new DbError('NET_FRAME_TOO_LONG', `append of ${length} bytes at ${formatLsn(request.begin)}`);
  if (pieces.length === 1) return m.encodeFrame(m.Append, { ...request, bytes: pieces[0]! });
  const head = m.encodeFrame(m.Append, { ...request, bytes: NO_BYTES });
  return Buffer.concat([head, ...pieces], head.length + length);
}

export type NamedRegion = m.BodyOf<typeof m.PageNames>;

/** A node's part in a traced read. */
export type NodeTimes = Omit<m.BodyOf<typeof m.TimedPages>, 'bytes'>;
