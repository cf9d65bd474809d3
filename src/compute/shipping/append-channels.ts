/**
 * A busy writer's append channels to the storage nodes (net/append-channel.ts), and the choice of the nodes
 * that get each round immediately. A channel is only an optimization: without one, or after it is lost,
 * appends use the node's session.
 */
import type { Logger } from 'pino';
import { errorMessage } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { WriterCore } from '../../engine/quorum/writer.js';
import type { AppendChannel } from '../../net/append-channel.js';
import type { AckEvent, StorageClient } from '../../net/storage-client.js';

/**
 * A writer opens channels after this many rounds, so that a volume with few commits costs no node a thread.
 */
export const ROUNDS_BEFORE_CHANNELS = 32;
const REOPEN_MS = 10_000;
/**
 * A channel is closed if its appends go unanswered this long. The session has a keep-alive and reports gaps.
 */
const SILENT_MS = 2000;
/** Spare nodes get the WAL this often. */
const SPARE_MS = 8;

/** The writer's link to one connected node. */
export class NodeLink {
  /** The channel that carries appends; null if the session does. */
  channel: AppendChannel | null = null;
  /** An open channel that is not used until the session's appends are acknowledged, lest it overtake them. */
  opened: AppendChannel | null = null;
  openAfterMs = 0;
  /** The quorum does not need this node at present, so it gets several rounds in one append. */
  isSpare = false;
  /** The end of the append that is being timed; 0 if none is in flight. */
  private awaited = 0;
  private awaitedSinceMs = 0;
  /** The newest append, which is timed next. */
  private last = 0;
  private lastAtMs = 0;
  private scl = 0;
  private movedAtMs = 0;
  private usualMs = 0;

  constructor(readonly client: StorageClient) {}

  sent(end: Lsn, nowMs: number): void {
    this.last = end;
    this.lastAtMs = nowMs;
    if (this.awaited !== 0) return;
    this.awaited = end;
    this.awaitedSinceMs = nowMs;
  }

  acknowledged(scl: Lsn, nowMs: number): void {
    if (scl > this.scl) this.movedAtMs = nowMs;
    this.scl = scl;
    if (this.awaited === 0 || scl < this.awaited) return;
    this.usualMs += (nowMs - this.awaitedSinceMs - this.usualMs) / 8;
    this.awaited = scl < this.last ? this.last : 0;
    this.awaitedSinceMs = this.lastAtMs;
  }

  /** How long appends have been in flight without the node's WAL growing. */
  silentForMs(nowMs: number): number {
    return Math.min(this.owesForMs(nowMs), nowMs - this.movedAtMs);
  }

  /** The age of the append whose answer is awaited; 0 if none is. */
  private owesForMs(nowMs: number): number {
    return this.awaited === 0 ? 0 : nowMs - this.awaitedSinceMs;
  }

  /** The time that the next answer is expected to take. */
  expectedMs(nowMs: number): number {
    return Math.max(this.usualMs, this.owesForMs(nowMs));
  }

  closeChannel(): void {
    (this.channel ?? this.opened)?.close();
    this.channel = this.opened = null;
    this.isSpare = false;
  }
}

export interface ChannelHooks {
  onAck(link: NodeLink, ack: AckEvent): void;
  /** The channel is lost, and perhaps some appends with it. */
  onLost(link: NodeLink): void;
  /** The spare nodes are due for an append, and no round has come to include them. */
  onSparesDue(): void;
}

/**
 * A commit needs only a write quorum, and a small append costs a node as much as a large one. So while rounds
 * follow each other closely, the fastest quorum gets every round, and the other nodes get them in batches
 * every few milliseconds. If a node of that quorum stalls, the same timer brings in the spare nodes, and the
 * quorum is chosen again.
 */
export class AppendChannels {
  private rounds = 0;
  private allAtMs = -Infinity;
  private timer: NodeJS.Timeout | null = null;
  private closed = false;

  constructor(
    private readonly core: WriterCore,
    private readonly nodeLinks: ReadonlyMap<string, NodeLink>,
    private readonly hooks: ChannelHooks,
    private readonly log: Logger,
  ) {}

  /**
   * Begins a round, and returns whether it also goes to the spare nodes. `notifyMs`: readers want new WAL on
   * every node within this time.
   */
  beginRound(nowMs: number, notifyMs: number): boolean {
    this.rounds++;
    const spareMs = Math.min(SPARE_MS, notifyMs);
    if (nowMs - this.allAtMs < spareMs) {
      // Slightly later than the round that would include them, so that it rarely fires under load.
      this.timer ??= setTimeout(() => this.sparesDue(), Math.ceil(this.allAtMs + spareMs - nowMs) + 1);
      return false;
    }
    this.chooseAgain(nowMs);
    if (this.rounds >= ROUNDS_BEFORE_CHANNELS)
      for (const link of this.nodeLinks.values()) if (nowMs >= link.openAfterMs) void this.open(link);
    return true;
  }

  /** Closes channels that are silent. Call it periodically. */
  check(nowMs: number): void {
    for (const link of this.nodeLinks.values())
      if (link.channel && link.silentForMs(nowMs) > SILENT_MS)
        this.lost(link, `no answer within ${SILENT_MS} ms`);
  }

  /** Closes all channels. WAL that they may not have delivered is resent over the sessions. */
  close(): void {
    this.closed = true;
    if (this.timer) clearTimeout(this.timer);
    for (const link of this.nodeLinks.values()) this.dropChannel(link);
  }

  private sparesDue(): void {
    this.chooseAgain(performance.now());
    this.hooks.onSparesDue();
  }

  private chooseAgain(nowMs: number): void {
    if (this.timer) clearTimeout(this.timer);
    this.timer = null;
    this.allAtMs = nowMs;
    const { core } = this;
    const quickest: NodeLink[] = [];
    for (const link of this.nodeLinks.values()) {
      const { started, votes } = core.progress(link.client.nodeId);
      if (started && votes && link.channel) quickest.push(link);
    }
    const { writeQuorum } = core.quorum;
    const hasQuorum = quickest.length >= writeQuorum;
    quickest.sort((a, b) => a.expectedMs(nowMs) - b.expectedMs(nowMs));
    quickest.length = Math.min(quickest.length, writeQuorum);
    for (const link of this.nodeLinks.values()) link.isSpare = hasQuorum && !quickest.includes(link);
  }

  private async open(link: NodeLink): Promise<void> {
    const { client } = link;
    link.openAfterMs = Infinity;
    try {
      const channel = await client.openChannel({
        onAck: (ack) => this.hooks.onAck(link, ack),
        onClose: (reason) => this.lost(link, reason.message),
      });
      if (this.closed || this.nodeLinks.get(client.nodeId) !== link) channel.close();
      else link.opened = channel;
    } catch (err) {
      if (!this.closed && client.isOpen) this.lost(link, errorMessage(err));
    }
  }

  private lost(link: NodeLink, reason: string): void {
    this.log.info(
      { node: link.client.nodeId, reason },
      'append channel lost; sending appends over the session',
    );
    link.openAfterMs = performance.now() + REOPEN_MS;
    this.dropChannel(link);
  }

  private dropChannel(link: NodeLink): void {
    const wasUsed = link.channel !== null || link.isSpare;
    link.closeChannel();
    if (wasUsed) this.hooks.onLost(link);
  }
}
