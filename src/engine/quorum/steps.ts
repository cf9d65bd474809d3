/** The Acceptor's inputs, its visible state, and the steps that it asks its caller to perform. */
import type { Lsn } from '../lsn.js';
import type {
  AppendAnswer,
  Epoch,
  EpochHistory,
  LearnerReason,
  DiskGenerationsRecord,
  MembershipRecord,
  PromiseAnswer,
  RegisterAnswer,
  StartEpochAnswer,
} from './types.js';

/** How advanced a WAL is. Positions are compared by the epoch in which the WAL ends, then by its end. */
export interface LogPosition {
  readonly epoch: Epoch;
  readonly scl: Lsn;
}

/**
 * A node's durable state outside its WAL (identity.db). It is written atomically whenever a step asks for it.
 */
export interface IdentityRecord {
  readonly promisedEpoch: Epoch;
  readonly promisedTo: string;
  /**
   * Set when a node has lost its state. It stays a learner across restarts, however much WAL it has received
   * since.
   */
  readonly amnesia: boolean;
  /**
   * After a restart the durable WAL must reach at least this position. Otherwise it is an older copy than the
   * one on which this node based its answers.
   */
  readonly floor: LogPosition;
  /** The disk generations. Absent as long as no node has lost its state. */
  readonly lives?: DiskGenerationsRecord;
  /** Absent while this node has never received a configuration. */
  readonly membership?: MembershipRecord;
}

/** The state of the WAL on disk, read at start (LogStore provides all of it). */
export interface LogState {
  readonly history: EpochHistory;
  /** End of the durable WAL. */
  readonly scl: Lsn;
  readonly damaged: boolean;
}

export interface AcceptorState {
  readonly promisedEpoch: Epoch;
  readonly promisedTo: string;
  readonly history: EpochHistory;
  /** End of the WAL as appended, perhaps not yet durable. */
  readonly logEnd: Lsn;
  /** End of the durable WAL. */
  readonly scl: Lsn;
  /** Highest commit LSN that applies to this node's history; may lie beyond scl. Use `readableLsn`. */
  readonly commitLsn: Lsn;
  readonly learner: LearnerReason | null;
}

export interface PromiseStep {
  /** If set, persist it before answering, and process nothing else in between. */
  readonly persist: IdentityRecord | null;
  readonly answer: PromiseAnswer;
}

export interface RegisterStep {
  /** If set, persist it before answering. */
  readonly persist: IdentityRecord | null;
  readonly answer: RegisterAnswer;
}

export type StartEpochStep =
  | {
      readonly kind: 'answer';
      /** If set, persist it before answering, and process nothing else in between. */
      readonly persist: IdentityRecord | null;
      readonly answer: StartEpochAnswer;
    }
  | {
      /**
       * In this order, with no other message handled before the WAL is truncated: persist the identity;
       * LogStore.setHistory(cutAt, history); sync; durable(...); send startEpochAnswer(message).
       */
      readonly kind: 'adopt';
      readonly persist: IdentityRecord;
      readonly cutAt: Lsn;
      readonly history: EpochHistory;
    };

export type AppendStep =
  | { readonly kind: 'answer'; readonly answer: AppendAnswer }
  | {
      /**
       * When end > begin: append the message's bytes from offset `skip` on, at LSN `begin`, to the WAL. Then
       * (also for a duplicate or a heartbeat, where begin === end) sync if anything is unsynced,
       * durable(...), and send appendAnswer(epoch).
       */
      readonly kind: 'write';
      readonly skip: number;
      readonly begin: Lsn;
      readonly end: Lsn;
    };
