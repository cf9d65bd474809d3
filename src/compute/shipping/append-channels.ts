/**
 * A busy writer's lanes to the storage nodes (net/lane.ts), and the choice of the nodes that get each round at once.
 * A lane is only the quicker way: without one, and after its loss, appends go by the node's session.
 */
import type { Logger } from 'pino';
import { errorMessage } from '../../engine/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { WriterCore } from '../../engine/quorum/writer.js';
import type { AppendChannel } from '../../net/append-channel.js';
import type { AckEvent, StorageClient } from '../../net/storage-client.js';

/** A writer asks for lanes after this many rounds, so that a volume with a few commits costs no node a thread. */
export const ROUNDS_BEFORE_CHANNELS = 32;
const REOPEN_MS = 10_000;
/** A lane whose appends have no answer for this long is given up: the session has a keep-alive, and tells of gaps. */
const SILENT_MS = 2000;
/** Spare nodes get the log this often. */
const SPARE_MS = 8;

/** The writer's way to one connected node. */
export class Way {
  /** The lane that appends take; null: the session. */
  lane: AppendChannel | null = null;
  /** An open lane that waits until the session has no append under way, which it would overtake. */
  opened: AppendChannel | null = null;
  openAfterMs = 0;
  /** The node is not needed for the quorum at present, and gets several rounds in one append. */
  isSpare = false;
  /** The end of the append that is being timed; 0: none is under way. */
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

  /** The time for which appends have been under way while the node's log has not grown. */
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
    (this.lane ?? this.opened)?.close();
    this.lane = this.opened = null;
    this.isSpare = false;
  }
}

export interface ChannelHooks {
  onAck(way: Way, ack: AckEvent): void;
  /** The lane is gone, and perhaps some appends with it. */
  onLost(way: Way): void;
  /** Spare nodes are due, and no round has come to take them along. */
  onSparesDue(): void;
}

/**
 * A commit needs a write quorum only, and a small append costs a node as much as a large one. So while rounds follow
 * each other closely, the quickest quorum gets each of them, and the other nodes get them together every few
 * milliseconds. If a node of that quorum stalls, the same timer brings the spare ones in, and the quorum is chosen anew.
 */
export class AppendChannels {
  private rounds = 0;
  private allAtMs = -Infinity;
  private timer: NodeJS.Timeout | null = null;
  private closed = false;

  constructor(
    private readonly core: WriterCore,
    private readonly ways: ReadonlyMap<string, Way>,
    private readonly hooks: ChannelHooks,
    private readonly log: Logger,
  ) {}

  /** Begins a round. True: it goes to spare nodes, too. `newsMs`: readers want new log on every node within this time. */
  beginRound(nowMs: number, newsMs: number): boolean {
    this.rounds++;
    const spareMs = Math.min(SPARE_MS, newsMs);
    if (nowMs - this.allAtMs < spareMs) {
      // A little later than the round that would take them along, so that it rarely fires under a load.
      this.timer ??= setTimeout(() => this.sparesDue(), Math.ceil(this.allAtMs + spareMs - nowMs) + 1);
      return false;
    }
    this.chooseAgain(nowMs);
    if (this.rounds >= ROUNDS_BEFORE_CHANNELS)
      for (const way of this.ways.values()) if (nowMs >= way.openAfterMs) void this.open(way);
    return true;
  }

  /** Gives up lanes that are silent. Called now and then. */
  check(nowMs: number): void {
    for (const way of this.ways.values())
      if (way.lane && way.silentForMs(nowMs) > SILENT_MS) this.lost(way, `no answer within ${SILENT_MS} ms`);
  }

  /** Closes all lanes. The sessions get the log that they may not have delivered. */
  close(): void {
    this.closed = true;
    if (this.timer) clearTimeout(this.timer);
    for (const way of this.ways.values()) this.giveUp(way);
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
    const quickest: Way[] = [];
    for (const way of this.ways.values()) {
      const { started, votes } = core.progress(way.client.nodeId);
      if (started && votes && way.lane) quickest.push(way);
    }
    const { writeQuorum } = core.quorum;
    const hasQuorum = quickest.length >= writeQuorum;
    quickest.sort((a, b) => a.expectedMs(nowMs) - b.expectedMs(nowMs));
    quickest.length = Math.min(quickest.length, writeQuorum);
    for (const way of this.ways.values()) way.isSpare = hasQuorum && !quickest.includes(way);
  }

  private async open(way: Way): Promise<void> {
    const { client } = way;
    way.openAfterMs = Infinity;
    try {
      const lane = await client.openChannel({
        onAck: (ack) => this.hooks.onAck(way, ack),
        onClose: (reason) => this.lost(way, reason.message),
      });
      if (this.closed || this.ways.get(client.nodeId) !== way) lane?.close();
      else way.opened = lane;
    } catch (err) {
      if (!this.closed && client.isOpen) this.lost(way, errorMessage(err));
    }
  }

  private lost(way: Way, reason: string): void {
    this.log.info({ node: way.client.nodeId, reason }, 'appends go by the session instead of a lane');
    way.openAfterMs = performance.now() + REOPEN_MS;
    this.giveUp(way);
  }

  private giveUp(way: Way): void {
    const wasUsed = way.lane !== null || way.isSpare;
    way.closeChannel();
    if (wasUsed) this.hooks.onLost(way);
  }
}
