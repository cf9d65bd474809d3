/** The gossip protocol of storage nodes: probes, suspicion, and the exchange of updates. */
import {
  compareStatus,
  digestOf,
  emptyVector,
  fitUpdates,
  isGone,
  isNewer,
  isSameState,
  isWell,
  Members,
  UpdateQueue,
  vectorView,
} from './members.js';
import { validateMessage } from './validate.js';
import {
  COUNTER_MAX,
  NO_COUNTERS,
  type DigestEntry,
  type GossipCounters,
  type GossipEvent,
  type GossipMessage,
  type GossipOptions,
  type GossipView,
  type LocalState,
  type MemberUpdate,
  type MessageKind,
  type Outgoing,
  type Seed,
} from './types.js';

/** Members asked to probe one that does not answer. */
const HELPERS = 3;
/** The fraction of a round after which a silent member is probed indirectly, through others. */
const DIRECT_SHARE = 0.4;
/** The maximum number of concurrent probes on behalf of other members. */
const RELAYS_MAX = 64;
/** How many members receive an urgent update immediately, in addition to log2(members). */
const FANOUT = 3;

interface Probe {
  readonly target: string;
  readonly seq: number;
  helpersAsked: boolean;
  answered: boolean;
}

interface Relay {
  readonly origin: string;
  readonly originSeq: number;
  readonly target: string;
  /** Protocol time. */
  readonly until: number;
}

/**
 * One member's side of the protocol. It has no clock, no socket and no timer: tick() and receive() are given
 * the time and return the messages to send, which may be lost, repeated or reordered. tick() must come at
 * least four times per interval.
 *
 * Its deadlines are in protocol time, which stops while the process is paused: a pause between two calls
 * counts for half a round at most. So a node that was stopped, or whose clock jumped, does not blame the
 * others for the silence.
 *
 * While `isCalm` is true, the caller may enter idle mode: it can omit ticks, and start each round when it
 * likes with skipAhead().
 */
export class Gossip {
  readonly counters: GossipCounters = { ...NO_COUNTERS };
  private readonly updateQueue = new UpdateQueue();
  private readonly members: Members;
  private self: MemberUpdate;
  private selfSinceMs: number;
  private ownChanges = 0;
  private elapsedMs = 0;
  private lastCallMs: number;
  private roundEnds = 0;
  private nextSeq = 1;
  private probe: Probe | null = null;
  private readonly relays = new Map<number, Relay>();
  /**
   * Members still to be probed before the next shuffle. This way every member is probed within two passes.
   */
  private pass: string[] = [];

  constructor(private readonly options: GossipOptions) {
    const { id, address, incarnation, seeds, intervalMs, nowMs } = options;
    this.members = new Members(id, intervalMs, this.updateQueue, this.counters);
    this.members.setSeeds(seeds, nowMs);
    this.self = { id, incarnation, status: 'alive', vector: { ...emptyVector(address), version: 1 } };
    this.selfSinceMs = nowMs;
    this.lastCallMs = nowMs;
  }

  get incarnation(): number {
    return this.self.incarnation;
  }

  /** The version of this node's own vector. */
  get version(): number {
    return this.self.vector.version;
  }

  /** Incremented whenever the state or status of any member changes, including this node's. */
  get changes(): number {
    return this.ownChanges + this.members.changes;
  }

  /** Whether no answer is outstanding and all members are healthy, so that no deadline is running. */
  get isCalm(): boolean {
    return (
      this.probe?.answered !== false && this.relays.size === 0 && isWell(this.self) && this.members.areWell
    );
  }

  updateOf(id: string): MemberUpdate | undefined {
    return this.members.get(id);
  }

  /** Replaces the configured members: gossip finds other nodes only through them. */
  setSeeds(seeds: readonly Seed[], nowMs: number): void {
    this.members.setSeeds(seeds, nowMs);
  }

  /** Advances the time. `local` returns this node's state, and is called when a round begins. */
  tick(nowMs: number, local: () => LocalState): Outgoing[] {
    this.advance(nowMs);
    if (this.self.status === 'left') return [];
    this.members.expire(nowMs, this.elapsedMs);
    for (const [seq, { until }] of this.relays) if (this.elapsedMs >= until) this.relays.delete(seq);
    if (this.elapsedMs >= this.roundEnds) return this.newRound(nowMs, local());
    return this.askHelpers();
  }

  /** Lets the next tick begin a round, unless a probe still has time to be answered. */
  skipAhead(): void {
    if (this.probe?.answered !== false) this.roundEnds = this.elapsedMs;
  }

  /**
   * Creates a new version of this node's vector. Each round does this; in idle mode, an answer to a probe
   * should too.
   */
  renew(local: LocalState): Outgoing[] {
    const { vector, status } = this.self;
    if (status === 'left') return [];
    if (!isSameState(vector, local)) this.ownChanges += 1;
    this.self = { ...this.self, vector: { ...local, version: vector.version + 1, address: vector.address } };
    const factsChanged = vector.details && vector.details.factsHash !== local.details?.factsHash;
    return factsChanged ? this.announceSelf() : [];
  }

  /** Handles a message; `from` is the connection's authenticated name. Throws GOSSIP_BAD_MESSAGE. */
  receive(from: string, message: GossipMessage, nowMs: number): Outgoing[] {
    validateMessage(message);
    this.advance(nowMs);
    if (this.self.status === 'left' || from === this.self.id) return [];
    for (const update of message.news) {
      if (update.id === this.self.id) this.heardOfSelf(digestOf(update), nowMs);
      else this.members.absorb(update, nowMs, this.elapsedMs);
    }
    switch (message.kind) {
      case 'ping':
        return this.answerPing(from, message, nowMs);
      case 'ack':
        return this.acknowledged(from, message);
      case 'ping-req':
        return this.probeFor(from, message);
      case 'relayed-ack':
        this.settle(message.target, message.seq);
        return [];
      case 'news':
        return [];
    }
  }

  /** Announces an orderly stop, so that this node is not suspected. Nothing is sent afterwards. */
  leave(): Outgoing[] {
    if (this.self.status === 'left') return [];
    const { vector } = this.self;
    this.self = { ...this.self, status: 'left', vector: { ...vector, version: vector.version + 1 } };
    return this.announceSelf();
  }

  takeEvents(): GossipEvent[] {
    return this.members.takeEvents();
  }

  view(nowMs: number): GossipView {
    const { id, incarnation, status, vector } = this.self;
    const stateAgeMs = Math.max(0, nowMs - this.selfSinceMs);
    const own = {
      id,
      self: true,
      state: status,
      incarnation,
      ...vectorView(vector),
      newsAgeMs: 0,
      stateAgeMs,
    };
    const members = [own, ...this.members.view(nowMs)].sort((a, b) => (a.id < b.id ? -1 : 1));
    return { id, intervalMs: this.options.intervalMs, rounds: this.counters.rounds, members };
  }

  private advance(nowMs: number): void {
    const passed = nowMs - this.lastCallMs;
    this.lastCallMs = nowMs;
    this.elapsedMs += Math.max(0, Math.min(passed, this.options.intervalMs / 2));
  }

  private newRound(nowMs: number, local: LocalState): Outgoing[] {
    this.counters.rounds += 1;
    this.roundEnds = this.elapsedMs + this.options.intervalMs;
    if (this.probe && !this.probe.answered) {
      this.counters.probesFailed += 1;
      this.members.suspect(this.probe.target, nowMs, this.elapsedMs);
    }
    this.probe = null;
    const out = this.renew(local);
    const target = this.nextTarget();
    if (target !== null) {
      this.counters.probes += 1;
      this.probe = { target, seq: this.takeSeq(), helpersAsked: false, answered: false };
      out.push(this.ping(target, this.probe.seq));
    }
    // Dead members are not probed. One extra ping per round finds those that came back, or that a partition
    // hid.
    const gone = [...this.members.all()].filter(({ status }) => isGone(status));
    if (gone.length > 0) out.push(this.ping(this.pick(gone).id, 0));
    return out;
  }

  /** Sends this node's state to several members at once, instead of waiting for their probes. */
  private announceSelf(): Outgoing[] {
    const present = this.presentIds();
    this.shuffle(present);
    return present
      .slice(0, FANOUT + Math.ceil(Math.log2(this.members.present)))
      .map((to) => this.message(to, 'news', 0, { news: [this.self] }));
  }

  private askHelpers(): Outgoing[] {
    const { probe } = this;
    if (!probe || probe.answered || probe.helpersAsked) return [];
    if (this.elapsedMs < this.roundEnds - this.options.intervalMs * (1 - DIRECT_SHARE)) return [];
    probe.helpersAsked = true;
    const helpers = this.presentIds().filter((id) => id !== probe.target);
    this.shuffle(helpers);
    helpers.length = Math.min(helpers.length, HELPERS);
    this.counters.indirectProbes += helpers.length;
    return helpers.map((to) =>
      this.message(to, 'ping-req', probe.seq, { target: probe.target, news: this.rumours() }),
    );
  }

  private answerPing(from: string, { seq, digest }: GossipMessage, nowMs: number): Outgoing[] {
    const theirs = new Map(digest.map((entry) => [entry.id, entry]));
    const own = theirs.get(this.self.id);
    if (own) this.heardOfSelf(own, nowMs);
    const wants: string[] = [];
    for (const entry of digest) {
      const ours = this.members.get(entry.id);
      const unknown = !ours && !isGone(entry.status) && entry.id !== this.self.id;
      if (unknown || (ours && isNewer(entry, digestOf(ours)))) wants.push(entry.id);
    }
    // Membership before progress: a wrong status can get a member declared dead.
    const membership: MemberUpdate[] = [];
    const progress: MemberUpdate[] = [];
    for (const update of this.members.all()) {
      const known = theirs.get(update.id);
      if (known ? compareStatus(update, known) > 0 : !isGone(update.status)) membership.push(update);
      else if (known && isNewer(digestOf(update), known)) progress.push(update);
    }
    this.rotate(progress);
    const news = fitUpdates([this.self, ...membership, ...progress]);
    return [this.message(from, 'ack', seq, { news, wants })];
  }

  private acknowledged(from: string, { seq, wants }: GossipMessage): Outgoing[] {
    const out: Outgoing[] = [];
    this.settle(from, seq);
    const relay = this.relays.get(seq);
    if (relay?.target === from) {
      this.relays.delete(seq);
      out.push(
        this.message(relay.origin, 'relayed-ack', relay.originSeq, { target: from, news: this.rumours() }),
      );
    }
    const wanted = wants.flatMap((id) => this.members.get(id) ?? []);
    if (wanted.length > 0) {
      this.rotate(wanted);
      out.push(this.message(from, 'news', 0, { news: fitUpdates([this.self, ...wanted]) }));
    }
    return out;
  }

  private probeFor(origin: string, { seq, target }: GossipMessage): Outgoing[] {
    if (target === this.self.id)
      return [this.message(origin, 'relayed-ack', seq, { target, news: [this.self] })];
    if (!this.members.get(target) || this.relays.size >= RELAYS_MAX) return [];
    const own = this.takeSeq();
    const until = this.elapsedMs + this.options.intervalMs;
    this.relays.set(own, { origin, originSeq: seq, target, until });
    return [this.ping(target, own)];
  }

  private settle(target: string, seq: number): void {
    if (this.probe?.seq === seq && this.probe.target === target) this.probe.answered = true;
  }

  /**
   * Handles the others' view of this node. A suspicion is refuted with the next incarnation. So is an entry
   * newer than any that this node sent: it comes from an earlier run of this node, which reached a higher
   * incarnation than it had stored.
   */
  private heardOfSelf(entry: DigestEntry, nowMs: number): void {
    const { incarnation, vector } = this.self;
    const ofAnotherDiskGeneration =
      entry.incarnation > incarnation ||
      (entry.incarnation === incarnation && entry.version > vector.version);
    const accused = entry.incarnation === incarnation && entry.status !== 'alive';
    if ((!ofAnotherDiskGeneration && !accused) || entry.incarnation >= COUNTER_MAX) return;
    if (accused) this.counters.refutations += 1;
    this.self = { ...this.self, incarnation: entry.incarnation + 1 };
    this.selfSinceMs = nowMs;
    this.ownChanges += 1;
  }

  private ping(to: string, seq: number): Outgoing {
    // The digest includes the receiver's own entry: it must learn of a wrong suspicion to refute it.
    const digest = [digestOf(this.self)];
    for (const update of this.members.all()) digest.push(digestOf(update));
    return this.message(to, 'ping', seq, { digest, news: this.rumours() });
  }

  /**
   * This node's own state, which is always the first to go stale elsewhere, and the latest updates about
   * others.
   */
  private rumours(): MemberUpdate[] {
    const told = this.updateQueue.take().flatMap((id) => this.members.get(id) ?? []);
    return fitUpdates([this.self, ...told]);
  }

  private message(
    to: string,
    kind: MessageKind,
    seq: number,
    parts: Partial<Pick<GossipMessage, 'target' | 'digest' | 'news' | 'wants'>>,
  ): Outgoing {
    return { to, message: { kind, seq, target: '', digest: [], news: [], wants: [], ...parts } };
  }

  /** The next member in a random order that is drawn again after each pass. */
  private nextTarget(): string | null {
    for (let passes = 0; passes < 2; passes++) {
      for (let id = this.pass.pop(); id !== undefined; id = this.pass.pop()) {
        const update = this.members.get(id);
        if (update && !isGone(update.status)) return id;
      }
      this.pass = this.presentIds();
      this.shuffle(this.pass);
    }
    return null;
  }

  private presentIds(): string[] {
    return [...this.members.all()].filter(({ status }) => !isGone(status)).map(({ id }) => id);
  }

  private takeSeq(): number {
    const seq = this.nextSeq;
    this.nextSeq = seq === 0xffff_ffff ? 1 : seq + 1;
    return seq;
  }

  private pick<T>(items: readonly T[]): T {
    return items[Math.floor(this.options.random() * items.length)]!;
  }

  private shuffle(items: unknown[]): void {
    for (let i = items.length - 1; i > 0; i--) {
      const j = Math.floor(this.options.random() * (i + 1));
      [items[i], items[j]] = [items[j], items[i]];
    }
  }

  /**
   * Rotates the list to a random start, so that it is not always the same updates that do not fit into a
   * message.
   */
  private rotate<T>(items: T[]): void {
    if (items.length > 1) items.push(...items.splice(0, Math.floor(this.options.random() * items.length)));
  }
}
