/** Sends the primary's WAL to every storage node, and derives the commit LSN from their answers. */
import { EventEmitter } from 'node:events';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../base/errors.js';
import { formatLsn, lsn, type Lsn } from '../../engine/lsn.js';
import type { Append, AppendAnswer } from '../../engine/quorum/types.js';
import type { WriterCore } from '../../engine/quorum/writer.js';
import { RecordBoundaryScanner } from '../../engine/wal/boundary.js';
import { SequencesAhead } from '../../engine/wal/sequences-ahead.js';
import { encodeChannelAppend } from '../../net/append-channel.js';
import { encodeAppend, type AckEvent, type StorageClient } from '../../net/storage-client.js';
import { CommitLatency } from './commit-latency.js';
import { begun, CommitNotifier, committed, type VolumeWriterEvents } from './commits.js';
import { AppendChannels, NodeLink } from './append-channels.js';
import { HistoryReader, LogBuffer } from './log-source.js';
import { PageNodeBatches } from './page-node-batches.js';
import { PageProgress } from './page-progress.js';
import type { WalTimes } from '../trace/wal-times.js';
import type { StorageLinks } from '../nodes/links.js';

/** Bytes sent in one append when a node is behind. */
const CATCH_UP_BYTES = 1024 * 1024;
/** The maximum number of bytes held back until a write quorum has the preceding ones. */
const HELD_BACK_BYTES = 256 * 1024;
/** A node with more than this in its socket is not sent more for now. */
const SOCKET_BYTES_MAX = 16 * 1024 * 1024;
/** Nor is a node with this much unacknowledged: heartbeats and page requests use the same connection. */
const UNACKNOWLEDGED_BYTES_MAX = 8 * 1024 * 1024;
/** WAL kept for nodes that are behind; one that needs older WAL fetches it from its peers. */
const KEEP_BYTES = 64 * 1024 * 1024;
/** Whole records that are not yet committed: above this PostgreSQL's stream is paused. */
export const BACKLOG_BYTES_MAX = 32 * 1024 * 1024;
/** The buffer is trimmed each time that this much more is committed. */
const TRIM_BYTES = 64 * 1024;
const HEARTBEAT_MS = 1000;
/** In idle mode no node has updates for the writer, and all know its commit LSN. */
const HEARTBEAT_IDLE_MS = 30_000;

function isBehind(client: StorageClient, unacknowledgedBytes: number): boolean {
  return unacknowledgedBytes > UNACKNOWLEDGED_BYTES_MAX || client.bufferedAmount > SOCKET_BYTES_MAX;
}

/**
 * The elected writer of a volume, which sends WAL to all nodes and learns how far it is committed. Created by
 * elect() (election.ts).
 */
export class VolumeWriter extends EventEmitter<VolumeWriterEvents> {
  private readonly buffer: LogBuffer;
  readonly sequencesAhead = new SequencesAhead();
  private readonly scanner: RecordBoundaryScanner;
  private readonly pumping = new Set<StorageClient>();
  private readonly starting = new Set<StorageClient>();
  /** The connected nodes, by id. */
  private readonly nodeLinks = new Map<string, NodeLink>();
  private readonly channels: AppendChannels;
  /** Removes our listeners from a client, because connections outlive this writer. */
  private readonly detach = new Map<StorageClient, () => void>();
  /** Why a node did not start the epoch, so that it is logged only once. */
  private readonly startFailures = new Map<string, string>();
  /** The settled generation last announced to each node (membership.ts). */
  private readonly announced = new Map<string, number>();
  /** The one last announced to any node. Nodes that were unreachable then get it with a heartbeat. */
  private settled = -1;
  /** Generation of the configuration that all nodes have been asked to start the epoch in. */
  private generation: number;
  private readonly pages: PageProgress;
  private readonly history: HistoryReader;
  private readonly stopHeartbeat: () => void;
  /** Sends a new commit LSN when no append carries it in time. */
  readonly commitNotifier = new CommitNotifier(() => this.sendCommitLsn(false));
  private readonly batches = new PageNodeBatches(this, () => this.sendBatch());
  /** End of the last round that was sent to the connected nodes. */
  private roundEnd: Lsn;
  private lastFrame: (Append & { isForChannel: boolean; frame: Buffer }) | null = null;
  /** The commit LSN when the buffer was last trimmed. */
  private trimmedAt = 0;
  private closed = false;
  private fencedError: DbError | null = null;
  /** Since when the commit LSN has not moved although records wait for it. */
  private waitingSinceMs = 0;
  sentBytes = 0;
  readonly latency = new CommitLatency();

  constructor(
    private readonly core: WriterCore,
    private readonly links: StorageLinks,
    private readonly log: Logger,
    segmentSize: number,
    /** The trace that is being recorded, if any. */
    private readonly tracing: { readonly recorder: { readonly wal: WalTimes } | null } = { recorder: null },
  ) {
    super();
    this.generation = core.quorum.generation;
    this.pages = new PageProgress(core, links);
    this.history = new HistoryReader(core, links, log, CATCH_UP_BYTES);
    this.buffer = new LogBuffer(core.startLsn);
    this.roundEnd = core.startLsn;
    this.scanner = new RecordBoundaryScanner(
      core.startLsn,
      segmentSize,
      (end, atMs) => this.latency.received(end, atMs),
      undefined,
      this.sequencesAhead,
    );
    this.channels = new AppendChannels(
      core,
      this.nodeLinks,
      {
        onAck: (link, ack) => this.acknowledged(link, ack),
        onLost: (link) => {
          core.resend(link.client.nodeId);
          this.sendNew(link, performance.now());
        },
        onSparesDue: () => this.sendToAll(performance.now(), true),
      },
      log,
    );
    links.on('up', this.nodeUp);
    links.on('down', this.nodeDown);
    links.holders.on('wanted', this.batches.want);
    this.stopHeartbeat = links.pace.every(HEARTBEAT_MS, HEARTBEAT_IDLE_MS, () => this.sendCommitLsn(true));
    for (const client of links.connected()) this.nodeUp(client);
  }

  get epoch(): number {
    return this.core.epoch;
  }

  get startLsn(): Lsn {
    return this.core.startLsn;
  }

  get commitLsn(): Lsn {
    return this.core.commitLsn;
  }

  get endLsn(): Lsn {
    return this.buffer.end;
  }

  /**
   * The last complete record of the WAL; its end is endLsn unless PostgreSQL's stream broke off within a
   * record.
   */
  get lastRecord(): { start: Lsn; end: Lsn } {
    return { start: this.scanner.recordStart, end: this.scanner.recordEnd };
  }

  /** Bytes that no write quorum holds yet. */
  get uncommittedBytes(): number {
    return this.buffer.end - this.committedEnd;
  }

  /**
   * Bytes of whole records that no write quorum holds yet. Back-pressure uses this, because a record longer
   * than the limit can be committed only after all of it has arrived.
   */
  get backlogBytes(): number {
    return this.scanner.recordEnd - this.committedEnd;
  }

  /** How long records have waited without any of them being committed. */
  get stalledForMs(): number {
    return this.backlogBytes > 0 ? performance.now() - this.waitingSinceMs : 0;
  }

  get isFenced(): boolean {
    return this.core.phase === 'fenced';
  }

  /** The error that fenced this writer, if any. */
  get fencedBy(): DbError | null {
    return this.fencedError;
  }

  get isClosed(): boolean {
    return this.closed;
  }

  /** See WriterCore.isOrphaned(). */
  get isOrphaned(): boolean {
    return this.core.isOrphaned(this.links.connected().map(({ nodeId }) => nodeId));
  }

  /** Voters, how many of them are connected, and how many must hold the WAL. */
  get quorum(): { voters: number; connected: number; needed: number } {
    const { voters, writeQuorum } = this.core.quorum;
    const connected = this.links.connected().filter(({ nodeId }) => voters.includes(nodeId)).length;
    return { voters: voters.length, connected, needed: writeQuorum };
  }

  private get committedEnd(): Lsn {
    return lsn(Math.max(this.core.commitLsn, this.core.startLsn));
  }

  /** Returns the progress of each node, for the status. */
  nodes(): { nodeId: string; connected: boolean; scl: Lsn; applied: Lsn | null }[] {
    const connected = new Set(this.links.connected().map((c) => c.nodeId));
    return this.core.allProgress().map((p) => ({
      nodeId: p.nodeId,
      connected: connected.has(p.nodeId),
      scl: p.scl,
      applied: this.pages.appliedBy(p.nodeId),
    }));
  }

  /** See PageProgress.ofQuorum. */
  get progressOfPages(): { applied: Lsn; lag: number } | null {
    return this.pages.ofQuorum;
  }

  /** Appends bytes to the WAL and sends them. The buffer must not change afterwards. */
  sendLog(begin: Lsn, bytes: Buffer): void {
    this.addLog(begin, bytes);
    this.sendRound();
  }

  /**
   * As sendLog(), but the bytes wait for sendRound(): one read of PostgreSQL's socket may hold many pieces.
   */
  addLog(begin: Lsn, bytes: Buffer): void {
    if (this.closed || this.isFenced) return;
    if (begin !== this.buffer.end) {
      throw new DbError(
        'BUG_LOG_GAP',
        `WAL at ${formatLsn(begin)} does not follow the previous end ${formatLsn(this.buffer.end)}`,
      );
    }
    if (this.backlogBytes === 0) this.waitingSinceMs = performance.now();
    this.buffer.push(bytes);
    this.tracing.recorder?.wal.received(this.buffer.end);
    this.scanner.push(begin, bytes);
    this.core.appended(this.buffer.end, this.scanner.recordEnd);
  }

  /**
   * Sends each node the WAL that it has not been sent yet. Further WAL is held back until a write quorum has
   * the previous round, or until there is a lot of it. So under load the commits that arrive during one round
   * form the next, which is the same for all nodes, while a lone commit is not delayed.
   */
  sendRound(): void {
    const { end } = this.buffer;
    if (this.core.heldLsn < this.roundEnd && end - this.roundEnd < HELD_BACK_BYTES) return;
    if (end === this.roundEnd || this.closed) return;
    this.roundEnd = end;
    const nowMs = performance.now();
    this.sendToAll(nowMs, this.channels.beginRound(nowMs, this.commitNotifier.withinMs));
    if (this.links.holders.isSpread) this.batches.moved();
  }

  /** The quorum comes first, because each write to a socket takes time. */
  private sendToAll(nowMs: number, withSpares: boolean): void {
    // In idle mode the heartbeat, which detects lost appends, is infrequent.
    if (withSpares) this.links.pace.markActive();
    let allSent = true;
    for (const link of this.nodeLinks.values())
      if (!link.isSpare && !this.isPageNode(link)) allSent = this.sendNew(link, nowMs) && allSent;
    for (const link of this.nodeLinks.values())
      if (link.isSpare && !this.isPageNode(link))
        allSent = withSpares && this.sendNew(link, nowMs) && allSent;
    if (allSent) this.commitNotifier.told();
  }

  /** Without a placement, a member without a vote is about to get one, and must keep up. */
  private isPageNode({ client }: NodeLink): boolean {
    return this.links.holders.isSpread && !this.core.quorum.isVoter(client.nodeId);
  }

  private sendBatch(): void {
    if (this.closed || this.isFenced) return;
    const nowMs = performance.now();
    this.links.holders.keepFresh(nowMs); // for back-pressure
    for (const link of this.nodeLinks.values())
      if (this.isPageNode(link) && !this.sendNew(link, nowMs)) this.sendEmpty(link);
  }

  /** Returns whether an append was sent, and with it the current commit LSN. */
  private sendNew(link: NodeLink, nowMs: number): boolean {
    const { client } = link;
    if (this.closed || this.isFenced || this.pumping.has(client)) return false;
    const { started, nextLsn, scl } = this.core.progress(client.nodeId);
    const pending = this.buffer.end - nextLsn;
    if (!started || pending <= 0) return false;
    if (pending > CATCH_UP_BYTES || nextLsn < this.buffer.begin || isBehind(client, nextLsn - scl)) {
      this.startPump(client);
      return false;
    }
    if (link.opened && nextLsn === scl) [link.channel, link.opened] = [link.opened, null];
    const append = this.core.nextAppend(client.nodeId, pending)!;
    this.sendFrame(link, append, this.encode(append, link.channel !== null), nowMs);
    return true;
  }

  private sendFrame(link: NodeLink, { end }: Append, frame: Buffer, nowMs: number): void {
    this.tracing.recorder?.wal.sent(link.client.nodeId, end);
    if (link.channel) link.channel.send(frame);
    else link.client.sendEncodedLog(frame);
    link.sent(end, nowMs);
    this.sentBytes += frame.length;
  }

  /** Nodes in step are sent the same frame. */
  private encode(append: Append, isForChannel: boolean): Buffer {
    const { epoch, begin, end, commitLsn } = append;
    const last = this.lastFrame;
    if (
      last?.begin === begin &&
      last.end === end &&
      last.commitLsn === commitLsn &&
      last.isForChannel === isForChannel
    )
      return last.frame;
    const frame = (isForChannel ? encodeChannelAppend : encodeAppend)(append, this.buffer.pieces(begin, end));
    this.lastFrame = { epoch, begin, end, commitLsn, isForChannel, frame };
    return frame;
  }

  /**
   * Resolves once the WAL is committed up to `target`. Rejects with EPOCH_FENCED, COMPUTE_STOPPED, or
   * QUORUM_LOST after the timeout.
   */
  committed(target: Lsn, timeoutMs: number): Promise<void> {
    return committed(this, target, timeoutMs);
  }

  /**
   * As committed(), for the first record of the epoch. Rejects with EPOCH_ORPHANED when a new election should
   * be tried instead.
   */
  begun(target: Lsn, timeoutMs: number): Promise<void> {
    return begun(this, target, timeoutMs);
  }

  /** Durable WAL [begin, end) of this epoch's history. Throws NODE_NONE_READABLE. */
  readLog(begin: Lsn, end: Lsn): Promise<Buffer> {
    return this.history.read(begin, end);
  }

  /** Ends all sending. Safe to repeat. */
  close(): void {
    if (this.closed) return;
    this.channels.close();
    // Without this message nodes would not apply the last commits until the next writer starts.
    if (this.core.phase === 'leading') this.sendCommitLsn(true);
    this.closed = true;
    for (const off of this.detach.values()) off();
    this.detach.clear();
    this.emit('closed');
    this.stopHeartbeat();
    this.commitNotifier.close();
    this.batches.close();
    this.links.holders.off('wanted', this.batches.want);
    this.links.off('up', this.nodeUp);
    this.links.off('down', this.nodeDown);
  }

  private readonly nodeUp = (client: StorageClient): void => {
    if (this.detach.has(client)) return;
    const link = new NodeLink(client);
    this.nodeLinks.get(client.nodeId)?.closeChannel();
    this.nodeLinks.set(client.nodeId, link);
    const answered = (answer: AppendAnswer): void => this.answered(client, answer);
    const onAck = (ack: AckEvent): void => this.acknowledged(link, ack);
    const onGap = (gap: AppendAnswer): void => {
      answered(gap);
      this.startPump(client);
    };
    client.on('ack', onAck).on('refused', answered).on('gap', onGap).on('notStarted', answered);
    this.detach.set(client, () => {
      link.closeChannel();
      if (this.nodeLinks.get(client.nodeId) === link) this.nodeLinks.delete(client.nodeId);
      client.off('ack', onAck).off('refused', answered).off('gap', onGap).off('notStarted', answered);
    });
    this.core.reconnected(client.nodeId);
    void this.start(client);
  };

  private readonly nodeDown = (client: StorageClient): void => {
    this.detach.get(client)?.();
    this.detach.delete(client);
    this.core.reconnected(client.nodeId);
  };

  private answered(client: StorageClient, answer: AppendAnswer): void {
    if (this.closed) return;
    const { core } = this;
    const before = core.commitLsn;
    const wasStarted = core.isStarted(client.nodeId);
    core.onAppendAnswer(client.nodeId, answer);
    this.changed(client, before);
    // It holds a newer configuration, which it reports when it refuses ours.
    if (wasStarted && !core.isStarted(client.nodeId)) void this.start(client);
  }

  private acknowledged(link: NodeLink, ack: AckEvent): void {
    const { client } = link;
    const nowMs = performance.now();
    this.pages.observe(client.nodeId, ack.appliedLsn);
    this.answered(client, ack);
    link.acknowledged(ack.scl, nowMs);
    const left = this.roundEnd - this.core.progress(client.nodeId).nextLsn;
    // It fell behind, perhaps because its socket was full, and can continue now.
    if (left > (link.isSpare || this.isPageNode(link) ? HELD_BACK_BYTES : 0)) this.sendNew(link, nowMs);
    this.sendRound();
  }

  /**
   * Sends a node the epoch's history, then the WAL that it lacks. A node that cannot start it is asked again
   * with each heartbeat.
   */
  private async start(client: StorageClient): Promise<void> {
    const message = this.core.startEpoch(client.nodeId);
    if (!message || this.closed || this.starting.has(client)) return;
    this.starting.add(client);
    try {
      const answer = await client.startEpoch(message);
      this.startFailures.delete(client.nodeId);
      if (this.closed) return;
      const before = this.core.commitLsn;
      this.core.onStartEpochAnswer(client.nodeId, answer);
      this.changed(client, before);
    } catch (err) {
      const why = errorMessage(err);
      if (!this.closed && this.startFailures.get(client.nodeId) !== why)
        this.log.warn({ node: client.nodeId, err: why }, 'storage node did not start the epoch');
      this.startFailures.set(client.nodeId, why);
    } finally {
      this.starting.delete(client);
    }
    // The configuration or the node's disk generation has changed meanwhile, so the request is stale.
    const now = this.core.startEpoch(client.nodeId);
    if (now && now.handshake !== message.handshake && client.isOpen) void this.start(client);
    else this.startPump(client);
  }

  /**
   * After the core adopts a newer configuration, updates the connections and has every node start the epoch
   * in it.
   */
  private adoptConfiguration(): void {
    const { configuration } = this.core.quorum;
    if (!configuration || configuration.generation <= this.generation) return;
    this.generation = configuration.generation;
    this.links.connectTo(configuration);
    for (const client of this.links.connected()) void this.start(client);
  }

  /**
   * Tells the nodes that the configuration is settled, until each has answered. Then the next change may
   * begin.
   */
  private announceSettled(): void {
    const { settled, quorum } = this.core;
    const { configuration } = quorum;
    this.settled = settled;
    if (!configuration || settled !== configuration.generation) return;
    for (const { client } of this.nodeLinks.values()) {
      const { nodeId } = client;
      if ((this.announced.get(nodeId) ?? 0) >= settled) continue;
      this.announced.set(nodeId, settled);
      client.configure({ configuration, settled }).catch((err: unknown) => {
        this.announced.delete(nodeId); // retried with the next heartbeat
        this.log.debug(
          { node: nodeId, err: errorMessage(err) },
          'could not announce the settled configuration to a node',
        );
      });
    }
  }

  /** Acts on the changes that a node's answer made in the core. `before` is the previous commit LSN. */
  private changed(client: StorageClient, before: Lsn): void {
    if (this.core.phase === 'fenced') {
      if (this.fencedError) return;
      this.fencedError = new DbError(
        'EPOCH_FENCED',
        `epoch ${this.core.epoch} is over: storage node ${client.nodeId} has promised epoch ${this.core.highestEpochSeen} to another writer`,
      );
      this.emit('fenced', this.fencedError);
      return;
    }
    this.adoptConfiguration();
    if (this.core.settled > this.settled) this.announceSettled();
    if (this.core.commitLsn > before) {
      this.waitingSinceMs = performance.now();
      const { nodeId } = client;
      this.tracing.recorder?.wal.committed(this.core.commitLsn, nodeId, this.core.progress(nodeId).scl);
      this.emit('commit', this.core.commitLsn);
      if (this.core.commitLsn - this.trimmedAt >= TRIM_BYTES) this.trim();
      this.latency.durable(this.core.commitLsn);
      this.commitNotifier.moved();
      if (this.links.holders.isSpread) this.batches.moved();
    }
  }

  /** Sends empty appends, which carry the commit LSN and whose answers show that the node is alive. */
  private sendCommitLsn(withPageNodes: boolean): void {
    this.announceSettled();
    this.commitNotifier.told();
    this.channels.check(performance.now());
    for (const link of this.nodeLinks.values()) {
      if (!withPageNodes && this.isPageNode(link)) continue;
      if (!this.core.isStarted(link.client.nodeId)) void this.start(link.client);
      this.sendEmpty(link);
    }
  }

  private sendEmpty({ client, channel }: NodeLink): void {
    const progress = this.core.progress(client.nodeId);
    if (!progress.started || this.pumping.has(client)) return;
    client.sendLog({
      epoch: this.core.epoch,
      begin: channel ? progress.scl : progress.nextLsn, // it may overtake the channel, and would seem to leave a gap
      commitLsn: this.core.commitLsn,
      bytes: Buffer.alloc(0),
    });
    this.startPump(client);
  }

  private startPump(client: StorageClient): void {
    if (this.closed || this.pumping.has(client)) return;
    const { started, nextLsn } = this.core.progress(client.nodeId);
    if (!started || nextLsn >= this.buffer.end) return;
    this.pumping.add(client);
    this.pump(client).catch((err: unknown) => {
      this.log.warn(
        { node: client.nodeId, err: errorMessage(err) },
        'could not send a storage node the WAL that it lacks',
      );
      this.core.resend(client.nodeId);
    });
  }

  /** Sends a node all the WAL that it lacks: from the buffer or, if it is older, from another node. */
  private async pump(client: StorageClient): Promise<void> {
    const { nodeId } = client;
    try {
      while (!this.closed && client.isOpen && this.core.phase === 'leading') {
        const { started, nextLsn, scl } = this.core.progress(nodeId);
        if (!started || nextLsn >= this.buffer.end) return;
        if (isBehind(client, nextLsn - scl)) return; // the next acknowledgement or heartbeat comes back here
        if (nextLsn < this.buffer.begin) {
          const bytes = await this.history.piece(nextLsn, this.buffer.begin, nodeId);
          if (!bytes) return; // it fetches from its peers by itself; its acknowledgements will show it
          // While we waited it may have reconnected, or received these bytes from a peer.
          const now = this.core.progress(nodeId);
          if (!client.isOpen || !now.started || now.nextLsn !== nextLsn) continue;
          this.core.nextAppend(nodeId, bytes.length);
          this.send(client, nextLsn, bytes);
        } else {
          const message = this.core.nextAppend(nodeId, CATCH_UP_BYTES);
          if (!message) return;
          this.send(client, message.begin, this.buffer.slice(message.begin, message.end));
        }
      }
    } finally {
      this.pumping.delete(client); // at once, or an append a moment later would wait for the next heartbeat
    }
  }

  private send(client: StorageClient, begin: Lsn, bytes: Buffer): void {
    const link = this.nodeLinks.get(client.nodeId);
    if (link?.client !== client) return;
    const append = { epoch: this.epoch, begin, end: lsn(begin + bytes.length), commitLsn: this.commitLsn };
    const frame = (link.channel ? encodeChannelAppend : encodeAppend)(append, [bytes]);
    this.sendFrame(link, append, frame, performance.now());
  }

  /**
   * Keeps the WAL that a connected node still lacks, within bounds; never drops WAL that is not committed.
   */
  private trim(): void {
    let keepFrom: number = (this.trimmedAt = this.core.commitLsn);
    for (const p of this.core.allProgress())
      if (this.nodeLinks.has(p.nodeId) && p.started) keepFrom = Math.min(keepFrom, p.scl);
    this.buffer.trim(lsn(Math.min(this.core.commitLsn, Math.max(keepFrom, this.buffer.end - KEEP_BYTES))));
  }
}
