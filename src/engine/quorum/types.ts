/**
 * Types and messages of the quorum protocol, which README.md in this directory introduces. Everything here is
 * per volume; a branch is a volume of its own.
 *
 * The WAL is a byte sequence addressed by LSN. At most one writer is ever elected in an epoch. A history says
 * which epoch wrote which part of a WAL: entry i covers [entries[i].startLsn, entries[i + 1].startLsn), and
 * the last entry is open-ended. Two WALs are identical as far as their histories agree; all rules below
 * depend on this.
 */
import type { Lsn } from '../lsn.js';

/** The number under which a writer is elected: 1, 2, 3, ... Epoch 0 is the import that created the volume. */
export type Epoch = number;

/** Where a volume's WAL comes from: its own primary, or a server that it follows. See mode.ts. */
export const VOLUME_MODES = ['primary', 'following'] as const;
export type VolumeMode = (typeof VOLUME_MODES)[number];

/**
 * primary    writes records of its own; only in the mode `primary`
 * follower   copies another server's WAL; only in the mode `following`
 * promotion  leaves the volume in the mode `primary`, whichever it had
 * demotion   leaves it in the mode `following`
 * stand-in   keeps the mode, for a change of members; it writes no record into a following volume
 */
export const WRITER_KINDS = ['primary', 'follower', 'promotion', 'demotion', 'stand-in'] as const;
export type WriterKind = (typeof WRITER_KINDS)[number];

export interface EpochEntry {
  readonly epoch: Epoch;
  /** First LSN that this epoch wrote (inclusive). Always a record boundary. */
  readonly startLsn: Lsn;
  /** The mode from this epoch on, if it changes. A history begins in the mode `primary`. */
  readonly begins?: VolumeMode;
}

/**
 * Epochs strictly ascending, startLsn never descending (an epoch may be empty). Empty only on a node that
 * lost its WAL.
 */
export type EpochHistory = readonly EpochEntry[];

/**
 * Why a node neither grants epochs nor counts for a quorum: its state is older than, or differs from, its
 * earlier answers.
 */
export type LearnerReason = 'amnesia' | 'damaged-log';

/** A storage node that holds a volume, or is being added to it. See membership.ts. */
export interface Member {
  readonly id: string;
  readonly host: string;
  readonly port: number;
  /** Failure domain, '' when there are none. */
  readonly zone: string;
  /** If false, the node receives WAL but does not count towards quorums yet. */
  readonly voter: boolean;
}

export interface Configuration {
  readonly generation: number;
  readonly members: readonly Member[];
  readonly writeQuorum: number;
  readonly readQuorum: number;
}

/** Writer to node: let me write in `epoch`; refuse every older one from now on. */
export interface PromiseRequest {
  readonly epoch: Epoch;
  /**
   * Unique to the writer process, so that a node can grant a repeated request but refuse a competing one for
   * the same epoch.
   */
  readonly writerId: string;
  /** The writer's configuration, which the node learns. Absent for fixed voters (generation 0). */
  readonly configuration?: Configuration;
}

export interface PromiseAnswer {
  /** The request that this answers. */
  readonly epoch: Epoch;
  readonly writerId: string;
  readonly granted: boolean;
  /**
   * The highest epoch that the node has promised, including this request. If it exceeds `epoch`, the writer
   * is fenced.
   */
  readonly promisedEpoch: Epoch;
  /** If set, the node is a learner and grants nothing. */
  readonly learner: LearnerReason | null;
  /** End of the durable WAL. */
  readonly scl: Lsn;
  readonly commitLsn: Lsn;
  readonly history: EpochHistory;
  /** The node's disk generation (disk-generations.ts). Absent means 0. */
  readonly life?: number;
  /** The disk generations that it has recorded for other nodes, by node id. */
  readonly lives?: Readonly<Record<string, number>>;
  /**
   * The node's configuration generation (membership.ts); absent means 0. The answer counts only if it equals
   * the writer's.
   */
  readonly generation?: number;
  /** The node's configuration, if the request was refused for having an older one. */
  readonly configuration?: Configuration;
}

/** Elected writer to node: here is the history of my WAL; truncate yours where it differs. */
export interface StartEpoch {
  readonly epoch: Epoch;
  readonly writerId: string;
  /**
   * Numbers the connections within the epoch. The answer repeats it, so that late answers can be recognised.
   */
  readonly handshake: number;
  /** Last entry is { epoch, startLsn: X }. */
  readonly history: EpochHistory;
  /** Absent means 'primary', except in a message relayed by a peer. */
  readonly kind?: WriterKind;
  /**
   * The only disk generation of this node whose answers the writer counts. Absent if that is 0, as in the
   * writer's first handshake, and in a message relayed by a peer.
   */
  readonly life?: number;
  /**
   * Sent with `life`: the writer's commit LSN at that time, or 0 if nothing is committed in this epoch yet.
   */
  readonly commitLsn?: Lsn;
  /**
   * As in PromiseRequest. A message that a peer relayed (handshake 0) has none, and is not refused for it.
   */
  readonly configuration?: Configuration;
}

export interface StartEpochAnswer {
  readonly epoch: Epoch;
  readonly handshake: number;
  readonly accepted: boolean;
  readonly promisedEpoch: Epoch;
  readonly learner: LearnerReason | null;
  /** The durable end after truncation. The node needs the bytes from here on. */
  readonly scl: Lsn;
  /** As in PromiseAnswer. */
  readonly life?: number;
  readonly generation?: number;
  readonly configuration?: Configuration;
}

/**
 * Writer to node: bytes [begin, end) of the WAL. begin === end is a heartbeat that carries the commit LSN.
 */
export interface Append {
  readonly epoch: Epoch;
  readonly begin: Lsn;
  readonly end: Lsn;
  /** The writer's commit LSN when sent; 0 when nothing is committed in this epoch yet. */
  readonly commitLsn: Lsn;
}

/**
 * accepted     the WAL up to `scl` is durable on this node, in this epoch
 * refused      a newer epoch was promised: the writer is fenced
 * not-started  the node has not adopted this epoch's history: send StartEpoch
 * gap          bytes are missing before `begin`: send from `expected` on
 */
export type AppendAnswer =
  | {
      readonly kind: 'accepted';
      readonly epoch: Epoch;
      readonly scl: Lsn;
      readonly learner: LearnerReason | null;
      /** As in PromiseAnswer. */
      readonly life?: number;
      readonly generation?: number;
    }
  | { readonly kind: 'refused'; readonly epoch: Epoch; readonly promisedEpoch: Epoch }
  | { readonly kind: 'not-started'; readonly epoch: Epoch }
  | { readonly kind: 'gap'; readonly epoch: Epoch; readonly expected: Lsn };

/** Announces a commit LSN. Sent by the writer, or relayed by a peer. */
export interface CommitNotice {
  readonly epoch: Epoch;
  readonly commitLsn: Lsn;
}

/**
 * The period from one loss of a node's state to the next. `life` is its number; the token distinguishes two
 * attempts to begin it.
 */
export interface DiskGeneration {
  readonly life: number;
  readonly token: string;
}

/** A node's own disk generation and those of other nodes; part of its identity record. */
export interface DiskGenerationsRecord {
  /** The token is empty while the node votes. */
  readonly own: DiskGeneration;
  /** The ceiling H (disk-generations.ts). Set from the end of the registration until the node votes again. */
  readonly ceiling: Epoch | null;
  /** The disk generations of other nodes, by node id. */
  readonly others: Readonly<Record<string, DiskGeneration>>;
}

/** From a node that lost its state to a peer: record that I am beginning this disk generation. */
export interface RegisterRequest extends DiskGeneration {
  readonly nodeId: string;
}

export interface RegisterAnswer extends DiskGeneration {
  /** The registering node. `life` and `token` are the values now recorded for it. */
  readonly nodeId: string;
  /** False: the answering node is a learner itself, and its answer proves nothing. */
  readonly voter: boolean;
  /** The highest epoch that it had promised when it recorded the disk generation. */
  readonly promisedEpoch: Epoch;
  /** The answering node's own disk generation, and those that it has recorded for others. */
  readonly own: DiskGeneration;
  readonly others: Readonly<Record<string, DiskGeneration>>;
  /** The answering node's configuration. Absent for fixed voters. */
  readonly configuration?: Configuration;
  /** Highest generation that it knows to be settled. */
  readonly settled?: number;
}

/** A node's record of the volume's configuration; part of its identity record. */
export interface MembershipRecord {
  readonly configuration: Configuration;
  /** Highest generation known to be settled (membership.ts). */
  readonly settled: number;
}
