/**
 * Runs a volume's gossip: provides the clock and the connections for the rules in engine/gossip. Rounds are
 * rare in idle mode. Any update, a suspicion about a member, or a late answer marks the node active.
 */
import { performance } from 'node:perf_hooks';
import type { Logger } from 'pino';
import { isDbError } from '../../../base/errors.js';
import {
  firstIncarnation,
  Gossip,
  LOAD_MAX,
  MESSAGE_KINDS,
  NO_COUNTERS,
  STATUSES,
  suspicionRounds,
  type GossipCounters,
  type GossipMessage,
  type GossipView,
  type LocalState,
  type MessageKind,
  type Outgoing,
  type Seed,
} from '../../../engine/gossip/index.js';
import type { Cancel } from '../../../base/time/clock.js';
import { gossipBody } from '../../../net/codecs.js';
import * as m from '../../../net/messages.js';
import { AWAKE_MS, type Pace } from '../../../base/time/pace.js';
import type { Peers } from './peers.js';

const TICKS_PER_ROUND = 5;
/**
 * The first ticks after idle mode each begin a round. Three probes reach both other nodes of three, in any
 * order.
 */
const HURRIED_TICKS = 3;
/** A link with more than this unsent gets no gossip: later updates supersede it. */
const UNSENT_BYTES_MAX = 1024 * 1024;
/** Pause between two log lines about malformed gossip. */
const COMPLAINT_MS = 60_000;

/** Either end of a connection that gossip is sent over. */
export interface GossipLink {
  readonly isOpen: boolean;
  readonly bufferedAmount: number;
  sendEncoded(frame: Buffer): void;
}

export interface GossipServiceOptions {
  nodeId: string;
  /** Starts of this node, counted durably from 1. */
  generation: number;
  intervalMs: number;
  /** Time between two rounds in idle mode. */
  idleMs: number;
  pace: Pace;
  /** Uniform in [0, 1). */
  random(): number;
  /** The node's own state, with this load. */
  state(load: number): LocalState;
  /** Whether the volume has work that each round retries. */
  isBusy(): boolean;
}

export interface GossipTotals extends GossipCounters {
  sent: Record<MessageKind, number>;
  received: Record<MessageKind, number>;
  sentBytes: number;
  /** Malformed messages. */
  refused: number;
  /** Messages dropped because there was no connection, or it was clogged. */
  unsent: number;
}

/**
 * Feeds the protocol with the time, the node's state and the peers' messages, sends its output, and keeps
 * Peers up to date.
 */
export class GossipService {
  private readonly traffic = {
    sent: perKind(),
    received: perKind(),
    sentBytes: 0,
    refused: 0,
    unsent: 0,
  };
  private gossip: Gossip | null = null;
  private stopTicks: Cancel | undefined;
  /** Set while the probe of a round in idle mode is unanswered. */
  private stopWaiting: Cancel | null = null;
  /** Whether the node was in idle mode after the last tick. */
  private wasIdle = false;
  private hurriedTicks = 0;
  private renewedMs = -Infinity;
  /** The value of Gossip.changes when it last marked the pace active. */
  private changes = 0;
  private utilization = performance.eventLoopUtilization();
  /** True from the beginning of a round until the next tick. */
  private isProbing = false;
  private complainedAt = -Infinity;
  /** Connections that peers opened to us, the latest of each. */
  private readonly inbound = new Map<string, GossipLink>();

  constructor(
    private readonly options: GossipServiceOptions,
    private readonly peers: Peers,
    private readonly logger: Logger,
  ) {
    peers.on('gossip', (from, message) => this.receive(from, message));
    peers.on('members', () => this.gossip?.setSeeds(this.seeds, this.now));
  }

  /** `address`: host:port that others reach this node at. */
  start(address: string): void {
    const { nodeId, generation, intervalMs, idleMs, pace, random } = this.options;
    this.gossip = new Gossip({
      id: nodeId,
      address,
      incarnation: firstIncarnation(generation),
      seeds: this.seeds,
      intervalMs,
      random,
      nowMs: this.now,
    });
    this.markActive();
    this.stopTicks = pace.every(intervalMs / TICKS_PER_ROUND, idleMs, () => this.tick());
  }

  /** Announces that this node leaves. Connections must still be open. Idempotent. */
  stop(): void {
    this.stopTicks?.();
    this.stopWaiting?.();
    if (this.gossip) this.send(this.gossip.leave());
  }

  /** A peer's connection to us; it serves while ours to the peer is down. */
  attach(peerId: string, link: GossipLink & { once(event: 'close', listener: () => void): unknown }): void {
    this.inbound.set(peerId, link);
    link.once('close', () => {
      if (this.inbound.get(peerId) === link) this.inbound.delete(peerId);
    });
  }

  receive(from: string, message: GossipMessage): void {
    const { gossip } = this;
    if (!gossip) return;
    // The peer may be active, and would mistake an unchanged vector for missing updates.
    if (this.wasIdle && message.kind === 'ping' && this.now - this.renewedMs >= this.options.intervalMs)
      this.send(gossip.renew(this.ownState()));
    try {
      this.send(gossip.receive(from, message, this.now));
      this.traffic.received[message.kind] += 1;
    } catch (err) {
      if (!isDbError(err, 'GOSSIP_BAD_MESSAGE')) throw err;
      this.traffic.refused += 1;
      if (this.now - this.complainedAt > COMPLAINT_MS) {
        this.complainedAt = this.now;
        this.logger.warn({ peer: from, refused: this.traffic.refused }, err.message);
      }
    }
    this.passOn();
    if (message.kind === 'ping-req') this.markActive();
    if (this.stopWaiting && gossip.isCalm) this.endRound();
  }

  view(): GossipView {
    const { nodeId: id, intervalMs } = this.options;
    return this.gossip?.view(this.now) ?? { id, intervalMs, rounds: 0, members: [] };
  }

  /** Counts the members in each state. */
  memberCounts(): Record<string, number> {
    const counts: Record<string, number> = Object.fromEntries(
      [...STATUSES, 'unknown'].map((state) => [state, 0]),
    );
    for (const { state } of this.view().members) counts[state]! += 1;
    return counts;
  }

  get totals(): GossipTotals {
    return { ...(this.gossip?.counters ?? NO_COUNTERS), ...this.traffic };
  }

  get incarnation(): number {
    return this.gossip?.incarnation ?? 0;
  }

  /** See NodeStatus.gossipVersion. */
  get version(): number {
    return this.gossip?.version ?? 0;
  }

  private get now(): number {
    return this.options.pace.clock.now();
  }

  private get seeds(): Seed[] {
    return this.peers.configs.map(({ id, host, port }) => ({ id, address: `${host}:${port}` }));
  }

  private tick(): void {
    const { gossip, isProbing } = this;
    if (!gossip) return;
    const { pace, intervalMs, isBusy } = this.options;
    if (!gossip.isCalm || isBusy()) this.markActive();
    this.hurriedTicks = this.wasIdle ? HURRIED_TICKS : Math.max(0, this.hurriedTicks - 1);
    // One tick after the probe its answer has normally arrived, with the newest vectors. Hurried rounds count
    // as one.
    if (isProbing && (this.wasIdle || this.hurriedTicks === 0)) this.endRound();
    if (this.hurriedTicks > 0) gossip.skipAhead();
    const { rounds } = gossip.counters;
    this.send(gossip.tick(this.now, () => this.ownState()));
    this.isProbing = gossip.counters.rounds > rounds;
    this.passOn();
    this.wasIdle = pace.isIdleMode;
    // In idle mode the next tick is far off: the answer ends the round, or its absence ends idle mode.
    if (this.wasIdle && !gossip.isCalm) this.stopWaiting = pace.markActiveAfter(intervalMs / TICKS_PER_ROUND);
  }

  private endRound(): void {
    this.stopWaiting?.();
    this.stopWaiting = null;
    this.isProbing = false;
    this.peers.endRound();
  }

  /** Keeps the node active for as many rounds as an update needs to reach all members. */
  private markActive(): void {
    const { pace, intervalMs } = this.options;
    pace.markActive(Math.max(AWAKE_MS, suspicionRounds(this.peers.all.length + 1) * intervalMs));
  }

  private ownState(): LocalState {
    this.renewedMs = this.now;
    const before = this.utilization;
    this.utilization = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(this.utilization, before);
    const load = Math.min(LOAD_MAX, Math.max(0, Math.round(utilization * LOAD_MAX)));
    return this.options.state(load);
  }

  private send(out: readonly Outgoing[]): void {
    for (const { to, message } of out) {
      const link = [this.peers.linkTo(to)?.client, this.inbound.get(to)].find(
        (candidate) => candidate?.isOpen && candidate.bufferedAmount < UNSENT_BYTES_MAX,
      );
      if (!link) {
        this.traffic.unsent += 1;
        continue;
      }
      const frame = m.encodeFrame(m.Gossip, gossipBody(message));
      link.sendEncoded(frame);
      this.traffic.sent[message.kind] += 1;
      this.traffic.sentBytes += frame.length;
    }
  }

  /** Passes the latest updates to the list of peers, and logs changes of state. */
  private passOn(): void {
    const changes = this.gossip?.changes ?? 0;
    if (changes !== this.changes) this.markActive();
    this.changes = changes;
    this.peers.absorb((id) => this.gossip?.updateOf(id));
    for (const { id, from, to, incarnation } of this.gossip?.takeEvents() ?? []) {
      // A member that has never answered may only be slower to start.
      const level = from !== null && (to === 'dead' || to === 'suspect') ? 'warn' : 'info';
      this.logger[level]({ member: id, from, to, incarnation }, `gossip: node ${id} is ${to}`);
    }
  }
}

function perKind(): Record<MessageKind, number> {
  return Object.fromEntries(MESSAGE_KINDS.map((kind) => [kind, 0])) as Record<MessageKind, number>;
}
