/**
 * The types and messages of gossip, by which storage nodes learn each other's state and progress without a
 * coordinator. Membership and suspicion are SWIM's (Das, Gupta, Motivala 2002, with suspicion and
 * incarnations); state vectors spread by comparing versions, each exchange in both directions. Catch-up,
 * repair and the read router rely on gossip; elections and quorums never do.
 */
import type { Lsn } from '../lsn.js';

/** Statuses of a member, in order of precedence within one incarnation: later ones win. */
export const STATUSES = ['alive', 'suspect', 'dead', 'left'] as const;
/** `left`: the member announced an orderly stop. */
export type MemberStatus = (typeof STATUSES)[number];

/**
 * A node's conditions, in order of severity. damaged: its WAL or pages are incomplete. disk-full: it accepts
 * no WAL.
 */
export const CONDITIONS = ['ok', 'damaged', 'disk-full'] as const;
export type NodeCondition = (typeof CONDITIONS)[number];

/**
 * A node's own state. All fields are of one `version`: the positions are those of the moment when it was
 * made.
 */
export interface StateVector {
  /** Grows with each round of the node; 0 = nothing received yet. Higher is newer within one incarnation. */
  readonly version: number;
  /** Highest epoch of its WAL. */
  readonly epoch: number;
  readonly scl: Lsn;
  readonly commitLsn: Lsn;
  readonly appliedLsn: Lsn;
  /** Page versions and WAL below this may be gone. */
  readonly gcLsn: Lsn;
  /** The fraction of time that it was busy, in thousandths. */
  readonly load: number;
  readonly condition: NodeCondition;
  /** host:port where it serves. */
  readonly address: string;
  /** Absent for a member that has not been heard from. */
  readonly details?: VectorDetails;
}

export interface VectorDetails {
  /** First LSN of the WAL that the member still has. */
  readonly logStart: Lsn;
  /** Committed WAL before it is in the backups' archive; 0: not known. */
  readonly archivedLsn: Lsn;
  /** Free space on the member's disk. */
  readonly freeBytes: number;
  /** Hash of the parts of the member's status that change rarely: HASH_LENGTH hexadecimal digits. */
  readonly factsHash: string;
}

/** The state that a node reports in each round; gossip adds the rest of its vector. */
export type LocalState = Omit<StateVector, 'version' | 'address'>;

/**
 * Everything that is known about one member; never changed in place, so it may be shared between messages.
 */
export interface MemberUpdate {
  readonly id: string;
  /**
   * Raised only by the member itself: at each start, and to refute a suspicion. 0 = nothing received from it
   * yet.
   */
  readonly incarnation: number;
  readonly status: MemberStatus;
  readonly vector: StateVector;
}

/** The version of a member's state without its content: enough to find which side has the newer one. */
export interface DigestEntry {
  readonly id: string;
  readonly incarnation: number;
  readonly status: MemberStatus;
  readonly version: number;
}

export const MESSAGE_KINDS = ['ping', 'ack', 'news', 'ping-req', 'relayed-ack'] as const;

/**
 * ping         are you there? Here are my versions (digest), and the latest updates.
 * ack          I am (seq of the ping). The updates that you lack, and the ids that I want.
 * news         the requested updates; also a leave, or a change of the sender's facts.
 * ping-req     ping `target` for me; it does not answer me.
 * relayed-ack  it answered (seq of the ping-req).
 */
export type MessageKind = (typeof MESSAGE_KINDS)[number];

export interface GossipMessage {
  readonly kind: MessageKind;
  /** 0: the sender awaits no answer. */
  readonly seq: number;
  /** The member that is probed for another one, in ping-req and relayed-ack; otherwise ''. */
  readonly target: string;
  /** The sender's versions of all members, in a ping; otherwise empty. */
  readonly digest: readonly DigestEntry[];
  readonly news: readonly MemberUpdate[];
  /** Ids whose updates the sender lacks, in an ack; otherwise empty. */
  readonly wants: readonly string[];
}

export interface Outgoing {
  readonly to: string;
  readonly message: GossipMessage;
}

export interface GossipEvent {
  readonly id: string;
  /** Null: a member not known before. */
  readonly from: MemberStatus | null;
  readonly to: MemberStatus;
  readonly incarnation: number;
}

export interface MemberView extends Omit<StateVector, 'details'> {
  readonly id: string;
  readonly self: boolean;
  /** `unknown`: configured, and not heard from yet. */
  readonly state: MemberStatus | 'unknown';
  readonly incarnation: number;
  /** Null if its vector has no details. */
  readonly freeBytes: number | null;
  /** Time since a newer version of its vector last arrived; 0 for the node itself, null for never. */
  readonly newsAgeMs: number | null;
  /** Time since its state last changed. */
  readonly stateAgeMs: number;
}

/** One node's view of all, by id. */
export interface GossipView {
  readonly id: string;
  readonly intervalMs: number;
  readonly rounds: number;
  readonly members: readonly MemberView[];
}

export class GossipCounters {
  rounds = 0;
  probes = 0;
  /** Probes that neither the member nor any helper answered. */
  probesFailed = 0;
  indirectProbes = 0;
  suspicions = 0;
  deaths = 0;
  /** How often this node raised its incarnation because others considered it suspect or dead. */
  refutations = 0;
  /** Members that were refused because the list already had MEMBERS_MAX. */
  membersRefused = 0;
}

export interface Seed {
  readonly id: string;
  readonly address: string;
}

export interface GossipOptions {
  readonly id: string;
  readonly address: string;
  /** Higher than any that this node had in an earlier run; see firstIncarnation. */
  readonly incarnation: number;
  /** The configured members at the start; see Gossip.setSeeds(). */
  readonly seeds: readonly Seed[];
  /** The length of a round: one probe of one member, with one exchange of updates. */
  readonly intervalMs: number;
  /** Uniform in [0, 1). */
  readonly random: () => number;
  readonly nowMs: number;
}

// Bounds of a message. They limit the memory and traffic that a faulty peer can cause.
export const MEMBERS_MAX = 512;
/** UTF-8 bytes. */
export const ID_BYTES_MAX = 128;
export const ADDRESS_BYTES_MAX = 300;
/** Versions and incarnations above this are refused: counting cannot reach it. */
export const COUNTER_MAX = 2 ** 52;
export const LOAD_MAX = 1000;
export const HASH_LENGTH = 16;
/** The maximum size of the updates in one message, as computed by updateBytes(). */
export const UPDATE_BYTES_MAX = 64 * 1024;

export const NO_COUNTERS: Readonly<GossipCounters> = new GossipCounters();
