/**
 * A compute's heartbeats. They go to all storage nodes, which answer with the last heartbeats of the other
 * computes. Only the voters' answers count. Page nodes get fewer heartbeats, enough for them to know the computes
 * when they are given a vote.
 */
import { EventEmitter } from 'node:events';
import type { Logger } from 'pino';
import { untilTrue } from '../../base/time/waiting.js';
import {
  mayEnterIdleMode,
  mergeReports,
  type FailoverTimes,
  type NodeReport,
} from '../../engine/computes/policy.js';
import type { ComputeHeartbeat, ComputesView, KnownCompute } from '../../engine/computes/types.js';
import { errorMessage } from '../../base/errors.js';
import { lsn, type Lsn } from '../../engine/lsn.js';
import type { Cancel } from '../../base/time/clock.js';
import type { StorageClient } from '../../net/storage-client.js';
import type { StorageLinks } from '../nodes/links.js';
import { isVoter } from '../nodes/voters.js';

const HEARTBEAT_MS = 250;
/** The longest interval in idle mode. It is below FRESH_MS, and short enough for gateways. */
const IDLE_MS_MAX = 1000;
/**
 * In idle mode, at least this many heartbeats fit into the time after which a silent compute counts as gone.
 */
const HEARTBEATS_PER_SILENCE = 4;
/** Pause between two alerts to the nodes that one of them is late. */
const ALERT_MS = 2000;
const ANSWER_MS = 2000;
const LAST_WORDS_MS = 1000;
/**
 * The most unanswered heartbeats per node. They may queue behind a lot of WAL in its socket, and the node
 * must still receive them at regular intervals.
 */
const UNANSWERED_MAX = ANSWER_MS / HEARTBEAT_MS;

interface Answer {
  view: ComputesView;
  atMs: number;
  /** The connection that the answer came over, and when the first one came over it. */
  via: StorageClient;
  firstMs: number;
}

interface BeaconEvents {
  /** A voter has answered. */
  update: [];
}

/** Sends heartbeats to all storage nodes, and keeps their answers about the other computes. */
export class Beacon extends EventEmitter<BeaconEvents> {
  private readonly answers = new Map<string, Answer>();
  /** The number of unanswered heartbeats to each node. */
  private readonly asked = new Map<StorageClient, number>();
  private readonly failing = new Set<string>();
  private stopHeartbeats: Cancel | null = null;
  /** Set while a heartbeat in idle mode is unanswered. */
  private stopWaiting: Cancel | null = null;
  private alertedMs = -Infinity;
  private pageNodesDueMs = -Infinity;

  constructor(
    private readonly links: StorageLinks,
    private readonly log: Logger,
    private readonly compose: () => ComputeHeartbeat,
  ) {
    super();
  }

  /** Sends four heartbeats a second, or one in idle mode. Prevents idle mode while a failover is possible. */
  start(name: string, times: FailoverTimes): void {
    const idleMs = Math.max(HEARTBEAT_MS, Math.min(IDLE_MS_MAX, times.silentMs / HEARTBEATS_PER_SILENCE));
    this.stopHeartbeats ??= this.links.pace.every(HEARTBEAT_MS, idleMs, () => this.tick(name, times, idleMs));
    this.links.on('up', this.onUp);
    this.heartbeat();
  }

  /** Sends a heartbeat to all connected nodes now. */
  heartbeat(withPageNodes = true): void {
    for (const client of this.links.connected())
      if ((withPageNodes || !this.isPageNode(client)) && (this.asked.get(client) ?? 0) < UNANSWERED_MAX)
        void this.send(client);
  }

  /**
   * Sends a heartbeat that as many nodes as possible must get. Resolves when all connected voters have it, or
   * after a short timeout.
   */
  async broadcast(): Promise<void> {
    const awaited = this.links.connected().flatMap((client) => {
      const sent = client.heartbeat(this.compose(), LAST_WORDS_MS).then(
        (view) => this.record(client, view),
        (err: unknown) =>
          this.log.debug({ node: client.nodeId, err: errorMessage(err) }, 'a heartbeat was not delivered'),
      );
      return this.isPageNode(client) ? [] : [sent];
    });
    await Promise.all(awaited);
  }

  /** Returns the last answer of each voter. */
  reports(): NodeReport[] {
    const { now } = this;
    const ofVoters = [...this.answers].filter(([nodeId]) => isVoter(this.links, nodeId));
    return ofVoters.map(([nodeId, { view, atMs, firstMs }]) => ({
      nodeId,
      sinceMs: now - atMs,
      heardForMs: atMs - firstMs,
      view,
    }));
  }

  /** Lists the computes that the nodes have reported lately. */
  computes(): KnownCompute[] {
    return mergeReports(this.reports());
  }

  /** The newest commit LSN that any node has reported. */
  get commitLsn(): Lsn {
    return lsn(Math.max(0, ...[...this.answers.values()].map(({ view }) => view.commitLsn)));
  }

  /** Waits until `enough` voters have answered, or until the timeout. */
  async answered(enough: number, timeoutMs: number): Promise<void> {
    await this.heard(() => this.reports().length >= enough, timeoutMs);
  }

  /** Waits until answers of nodes make `is` true, or until the timeout. Returns whether it is true. */
  heard(is: () => boolean, timeoutMs: number): Promise<boolean> {
    return untilTrue(is, this, ['update'], timeoutMs);
  }

  close(): void {
    this.stopHeartbeats?.();
    this.stopHeartbeats = null;
    this.stopWaiting?.();
    this.links.off('up', this.onUp);
  }

  private get now(): number {
    return this.links.pace.clock.now();
  }

  private isPageNode({ nodeId }: StorageClient): boolean {
    return !isVoter(this.links, nodeId) && this.links.holders.isSpread;
  }

  private tick(name: string, times: FailoverTimes, idleMs: number): void {
    const { pace } = this.links;
    const isLate = this.asked.size > 0;
    if (isLate) this.alert();
    if (isLate || !mayEnterIdleMode(this.computes(), name, times)) pace.markActive();
    const withPageNodes = this.now >= this.pageNodesDueMs;
    if (withPageNodes) this.pageNodesDueMs = this.now + idleMs - HEARTBEAT_MS / 2;
    this.heartbeat(withPageNodes);
    this.stopWaiting?.();
    this.stopWaiting = pace.isIdleMode ? pace.markActiveAfter(HEARTBEAT_MS) : null;
  }

  /**
   * Takes the nodes that answer out of idle mode, by asking for their gossip. Idle nodes probe each other
   * rarely, and would notice the silent one later than this compute has.
   */
  private alert(): void {
    if (this.now - this.alertedMs < ALERT_MS) return;
    this.alertedMs = this.now;
    for (const client of this.links.connected().filter((one) => !this.asked.has(one)))
      client
        .gossipView(ANSWER_MS)
        .catch((err: unknown) =>
          this.log.debug({ node: client.nodeId, err: errorMessage(err) }, 'an alert was not delivered'),
        );
  }

  private readonly onUp = (client: StorageClient): void => void this.send(client);

  private async send(client: StorageClient): Promise<void> {
    this.asked.set(client, (this.asked.get(client) ?? 0) + 1);
    try {
      this.record(client, await client.heartbeat(this.compose(), ANSWER_MS));
      this.failing.delete(client.nodeId);
    } catch (err) {
      if (!this.failing.has(client.nodeId) && client.isOpen)
        this.log.warn(
          { node: client.nodeId, err: errorMessage(err) },
          'the storage node does not answer heartbeats',
        );
      this.failing.add(client.nodeId);
    } finally {
      const left = this.asked.get(client)! - 1;
      if (left > 0) this.asked.set(client, left);
      else this.asked.delete(client);
      if (this.asked.size === 0) this.stopWaiting?.();
    }
  }

  private record(client: StorageClient, view: ComputesView): void {
    const { now } = this;
    const before = this.answers.get(client.nodeId);
    const firstMs = before?.via === client ? before.firstMs : now;
    this.answers.set(client.nodeId, { view, atMs: now, via: client, firstMs });
    if (isVoter(this.links, client.nodeId)) this.emit('update');
  }
}
