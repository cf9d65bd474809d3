/**
 * Gossip's list of members with their states, the rules for merging updates about a member, and the queue of
 * rumours.
 */
import { lsn } from '../lsn.js';
import {
  HASH_LENGTH,
  MEMBERS_MAX,
  UPDATE_BYTES_MAX,
  STATUSES,
  type DigestEntry,
  type GossipCounters,
  type GossipEvent,
  type LocalState,
  type MemberUpdate,
  type MemberStatus,
  type MemberView,
  type Seed,
  type StateVector,
} from './types.js';

/**
 * A suspect is declared dead after this many rounds plus log2(members), which gives it time to learn of the
 * suspicion and refute it.
 */
const SUSPICION_ROUNDS = 3;
/** A member that is gone and not configured here is forgotten after this many rounds. */
const FORGET_ROUNDS = 3600;
/** Limit of the events that wait for takeEvents(); later ones are dropped. */
const EVENTS_MAX = 1000;

interface Member {
  update: MemberUpdate;
  /** A configured member is never forgotten. */
  seed: boolean;
  /** When a newer version last arrived, by the caller's clock; null = never. */
  heardAtMs: number | null;
  /** Caller's clock. */
  stateSinceMs: number;
  /** Protocol time at which a suspect is declared dead; null for other members. */
  suspectUntil: number | null;
  /** Protocol time since when the member has been gone; null for other members. */
  goneSince: number | null;
}

/** Returns the number of rounds after which a suspect is declared dead. */
export function suspicionRounds(members: number): number {
  return SUSPICION_ROUNDS + Math.ceil(Math.log2(Math.max(2, members)));
}

/** One node's table of the other members, and the changes of state that updates cause. */
export class Members {
  /** Counts the updates that said more than that a member is still alive. */
  changes = 0;
  private readonly byId = new Map<string, Member>();
  private events: GossipEvent[] = [];
  private presentCount = 1;

  constructor(
    private readonly selfId: string,
    private readonly intervalMs: number,
    private readonly updateQueue: UpdateQueue,
    private readonly counters: GossipCounters,
  ) {}

  /** Sets the configured members. Those that are new are probed from now on. */
  setSeeds(seeds: readonly Seed[], nowMs: number): void {
    for (const [id, member] of this.byId) member.seed = seeds.some((seed) => seed.id === id);
    for (const { id, address } of seeds) {
      if (id === this.selfId || this.byId.has(id)) continue;
      const update: MemberUpdate = { id, incarnation: 0, status: 'alive', vector: emptyVector(address) };
      this.presentCount += 1;
      this.byId.set(id, {
        update,
        seed: true,
        heardAtMs: null,
        stateSinceMs: nowMs,
        suspectUntil: null,
        goneSince: null,
      });
    }
  }

  /** The number of participating members, including this node. */
  get present(): number {
    return this.presentCount;
  }

  /** Whether all configured members are alive and healthy, and no other one is under suspicion. */
  get areWell(): boolean {
    for (const { update, seed } of this.byId.values())
      if (seed ? !isWell(update) : update.status === 'suspect') return false;
    return true;
  }

  get(id: string): MemberUpdate | undefined {
    return this.byId.get(id)?.update;
  }

  *all(): Iterable<MemberUpdate> {
    for (const { update } of this.byId.values()) yield update;
  }

  /** Applies an update about another member. */
  absorb(update: MemberUpdate, nowMs: number, elapsedMs: number): void {
    const member = this.byId.get(update.id);
    if (!member) {
      this.meet(update, nowMs, elapsedMs);
      return;
    }
    const before = member.update;
    const after = join(before, update);
    if (after === before) return;
    member.update = after;
    if (!isSameState(before.vector, after.vector)) this.changes += 1;
    const isNewVector =
      after.incarnation > before.incarnation || after.vector.version > before.vector.version;
    if (isNewVector && after.vector.version > 0) member.heardAtMs = nowMs;
    if (compareStatus(after, before) > 0) this.changed(member, before, nowMs, elapsedMs);
  }

  /** Suspects a member that did not answer this node. */
  suspect(id: string, nowMs: number, elapsedMs: number): void {
    const update = this.byId.get(id)?.update;
    if (update?.status === 'alive') this.absorb({ ...update, status: 'suspect' }, nowMs, elapsedMs);
  }

  /** Declares overdue suspects dead, and forgets members that have been gone for a long time. */
  expire(nowMs: number, elapsedMs: number): void {
    for (const [id, member] of this.byId) {
      if (member.suspectUntil !== null && elapsedMs >= member.suspectUntil)
        this.absorb({ ...member.update, status: 'dead' }, nowMs, elapsedMs);
      if (
        !member.seed &&
        member.goneSince !== null &&
        elapsedMs >= member.goneSince + FORGET_ROUNDS * this.intervalMs
      ) {
        this.byId.delete(id);
        this.updateQueue.forget(id);
      }
    }
  }

  takeEvents(): GossipEvent[] {
    const { events } = this;
    this.events = [];
    return events;
  }

  view(nowMs: number): MemberView[] {
    return [...this.byId.values()].map(({ update, heardAtMs, stateSinceMs }) => ({
      id: update.id,
      self: false,
      state: update.incarnation === 0 && update.status !== 'dead' ? 'unknown' : update.status,
      incarnation: update.incarnation,
      ...vectorView(update.vector),
      newsAgeMs: heardAtMs === null ? null : Math.max(0, nowMs - heardAtMs),
      stateAgeMs: Math.max(0, nowMs - stateSinceMs),
    }));
  }

  /**
   * Adds an unknown member, unless it is gone: a node that has forgotten it must not learn of it again from
   * nodes that forget it later.
   */
  private meet(update: MemberUpdate, nowMs: number, elapsedMs: number): void {
    if (isGone(update.status)) return;
    if (this.byId.size >= MEMBERS_MAX - 1) {
      this.counters.membersRefused += 1;
      return;
    }
    const member: Member = {
      update,
      seed: false,
      heardAtMs: update.vector.version > 0 ? nowMs : null,
      stateSinceMs: nowMs,
      suspectUntil: null,
      goneSince: null,
    };
    this.byId.set(update.id, member);
    this.changed(member, null, nowMs, elapsedMs);
  }

  private changed(member: Member, before: MemberUpdate | null, nowMs: number, elapsedMs: number): void {
    const { id, status, incarnation } = member.update;
    this.changes += 1;
    const wasPresent = before !== null && !isGone(before.status);
    this.presentCount += Number(!isGone(status)) - Number(wasPresent);
    member.suspectUntil =
      status === 'suspect' ? elapsedMs + suspicionRounds(this.present) * this.intervalMs : null;
    member.goneSince = isGone(status) ? elapsedMs : null;
    const from: MemberStatus | null = before === null || before.incarnation === 0 ? null : before.status;
    if (from !== status) member.stateSinceMs = nowMs;
    if (status === 'suspect') this.counters.suspicions += 1;
    if (status === 'dead') this.counters.deaths += 1;
    this.updateQueue.add(id, this.present);
    if (this.events.length < EVENTS_MAX) this.events.push({ id, from, to: status, incarnation });
  }
}

/** Starts of a node are counted durably, refutations are not; this many of them fit between two starts. */
const REFUTATIONS_PER_RUN = 10_000;

/**
 * `generation` counts the node's starts from 1. If one run needed more refutations, the next learns that from
 * its peers and raises its incarnation further.
 */
export function firstIncarnation(generation: number): number {
  return generation * REFUTATIONS_PER_RUN;
}

export function emptyVector(address: string): StateVector {
  const none = lsn(0);
  return {
    version: 0,
    epoch: 0,
    scl: none,
    commitLsn: none,
    appliedLsn: none,
    gcLsn: none,
    load: 0,
    condition: 'ok',
    address,
  };
}

export function vectorView({
  details,
  ...rest
}: StateVector): Omit<StateVector, 'details'> & Pick<MemberView, 'freeBytes'> {
  return { ...rest, freeBytes: details?.freeBytes ?? null };
}

/** Whether two vectors are equal apart from load and free space, which change even on an idle host. */
export function isSameState(a: LocalState, b: LocalState): boolean {
  const isSameCore =
    a.epoch === b.epoch &&
    a.scl === b.scl &&
    a.commitLsn === b.commitLsn &&
    a.appliedLsn === b.appliedLsn &&
    a.gcLsn === b.gcLsn &&
    a.condition === b.condition;
  if (!isSameCore || !a.details || !b.details) return isSameCore;
  return (
    a.details.logStart === b.details.logStart &&
    a.details.archivedLsn === b.details.archivedLsn &&
    a.details.factsHash === b.details.factsHash
  );
}

export function isWell({ status, vector }: MemberUpdate): boolean {
  return status === 'alive' && vector.version > 0 && vector.condition === 'ok';
}

export function rank(status: MemberStatus): number {
  return STATUSES.indexOf(status);
}

export function isGone(status: MemberStatus): boolean {
  return status === 'dead' || status === 'left';
}

/** Positive if `a` overrides `b`. */
export function compareStatus(
  a: Pick<DigestEntry, 'incarnation' | 'status'>,
  b: Pick<DigestEntry, 'incarnation' | 'status'>,
): number {
  return a.incarnation - b.incarnation || rank(a.status) - rank(b.status);
}

/**
 * Merges two updates about one member. The order of arrival cannot matter: merging is commutative,
 * associative and idempotent, as long as a version of an incarnation has one content.
 * Returns `a` itself when `b` adds nothing.
 */
export function join(a: MemberUpdate, b: MemberUpdate): MemberUpdate {
  if (a.incarnation !== b.incarnation) return a.incarnation > b.incarnation ? a : b;
  const status = rank(b.status) > rank(a.status) ? b.status : a.status;
  const vector = b.vector.version > a.vector.version ? b.vector : a.vector;
  if (status === a.status && vector === a.vector) return a;
  return { ...a, status, vector };
}

/** Whether `a` has information that `b` lacks. */
export function isNewer(a: DigestEntry, b: DigestEntry): boolean {
  return compareStatus(a, b) > 0 || (a.incarnation === b.incarnation && a.version > b.version);
}

export function digestOf({ id, incarnation, status, vector }: MemberUpdate): DigestEntry {
  return { id, incarnation, status, version: vector.version };
}

/**
 * Upper bound of the bytes that this takes on the wire: 8 fixed fields of 8 bytes, 3 short ones, 2 strings
 * with their lengths, and the details.
 */
export function updateBytes({ id, vector }: MemberUpdate): number {
  const detailsBytes = vector.details ? 3 * 8 + 4 + HASH_LENGTH : 0;
  return 72 + detailsBytes + Buffer.byteLength(id) + Buffer.byteLength(vector.address);
}

/** Returns as many of the first candidates as fit into a message. */
export function fitUpdates(candidates: Iterable<MemberUpdate>): MemberUpdate[] {
  const chosen = new Map<string, MemberUpdate>();
  let bytes = 0;
  for (const update of candidates) {
    if (chosen.has(update.id)) continue;
    bytes += updateBytes(update);
    if (bytes > UPDATE_BYTES_MAX || chosen.size === MEMBERS_MAX) break;
    chosen.set(update.id, update);
  }
  return [...chosen.values()];
}

/** Each node passes a rumour on this many times log2(members): almost surely enough to reach every member. */
const TELL_FACTOR = 3;
/** The number of members whose updates go into one message. */
const PER_MESSAGE = 16;

/** The members whose state has changed recently. Their updates are piggybacked on the next messages. */
export class UpdateQueue {
  private readonly left = new Map<string, number>();

  add(id: string, members: number): void {
    this.left.set(id, Math.ceil(TELL_FACTOR * Math.log2(members + 1)));
  }

  forget(id: string): void {
    this.left.delete(id);
  }

  /** Returns the ids for the next message, the least often sent first. */
  take(): string[] {
    const chosen = [...this.left].sort((a, b) => b[1] - a[1]).slice(0, PER_MESSAGE);
    for (const [id, times] of chosen) {
      if (times > 1) this.left.set(id, times - 1);
      else this.left.delete(id);
    }
    return chosen.map(([id]) => id);
  }
}
