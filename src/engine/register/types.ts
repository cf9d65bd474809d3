/** Types and messages of the register; acceptor.ts explains their use. */
import type { Configuration } from '../quorum/types.js';

/** The number of one attempt to read or to write. No two attempts have the same one. */
export interface Ballot {
  readonly number: number;
  /** Unique to the attempt; breaks ties between equal numbers. */
  readonly by: string;
}

export interface Value {
  /** Increases by one with each change; 1 is the first. */
  readonly version: number;
  readonly text: string;
  /** Names of the changes that made the latest versions, this one's last (proposer.ts). */
  readonly changes: readonly string[];
}

export interface Accepted {
  readonly ballot: Ballot;
  readonly value: Value;
}

/** A node's durable state in the register. */
export interface RegisterRecord {
  /**
   * The node's disk generation (engine/quorum/disk-generations.ts) to which this record belongs; -1 if
   * everything is forgotten.
   */
  readonly life: number;
  readonly promised: Ballot | null;
  readonly accepted: Accepted | null;
}

/** A node's current state in the quorum protocol, whose rules the register follows. */
export interface Standing {
  /** It has lost its state, and cannot vote yet. */
  readonly amnesia: boolean;
  readonly life: number;
  /** The disk generations that it has recorded for other nodes. */
  readonly lives: Readonly<Record<string, number>>;
  /** Null if it has never received one; it then counts in no quorum. */
  readonly configuration: Configuration | null;
  /**
   * False if its configuration does not make it a voter. It has then never been one, because a vote is
   * removed only together with the node, and names are never reused.
   */
  readonly isVoter: boolean;
}

export interface Prepare {
  readonly ballot: Ballot;
  /** Generation of the configuration that the proposer counts votes in. */
  readonly generation: number;
}

export interface Accept extends Prepare {
  readonly value: Value;
}

/** A node's answer to Prepare and Accept, and to a plain read. */
export interface RegisterState {
  /** The request was granted, durably. */
  readonly granted: boolean;
  /**
   * False if the node has forgotten what it promised in an earlier disk generation, so that its answer proves
   * nothing.
   */
  readonly votes: boolean;
  readonly promised: Ballot | null;
  readonly accepted: Accepted | null;
  readonly life: number;
  readonly lives: Readonly<Record<string, number>>;
  /** Generation that the node holds; 0: none. */
  readonly generation: number;
}
