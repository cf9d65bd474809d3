/** The states, events and effects of a compute's lifecycle. next.ts explains how they fit together. */
import type { DbError } from '../../../base/errors.js';
import type { VolumeMode } from '../../quorum/index.js';
import type { ComputeRole, Resignation } from '../types.js';

/** The shutdown modes of pg_ctl. */
export type ShutdownMode = 'smart' | 'fast' | 'immediate';

/** The state that the compute reports in its status and its heartbeats. */
export type Phase = 'starting' | 'running' | 'stopping' | 'fenced' | 'promoting' | 'handing-over' | 'asleep';

/** The operation that the daemon is waiting for. Each ends with the outcome in brackets, or with `failed`. */
export type Step =
  /** Before the first run, find out whether a restore has replaced this volume as main. [done] */
  | { readonly kind: 'find-main' }
  /** Ends at once. It lets the last heartbeats of the old role go out under that role. [done] */
  | { readonly kind: 'enter-role'; readonly role: ComputeRole }
  /** Is another compute the primary, awake or asleep? [answered] */
  | { readonly kind: 'find-primary'; readonly isFirst: boolean }
  /** Win an election and start PostgreSQL as the primary, or the follower if the volume follows. [started] */
  | { readonly kind: 'start-primary' }
  /** The start failed with `error`. Does another live compute hold an epoch above `epoch`? [answered] */
  | { readonly kind: 'check-overtaken'; readonly epoch: number; readonly error: DbError }
  /** Wait before the next attempt to start as the primary. [done] */
  | { readonly kind: 'pause-primary' }
  /** The disk is full or has lost files: wait before the next start, in either role. [done] */
  | { readonly kind: 'pause-for-disk' }
  /** Serve clients until the run ends. [ended] */
  | { readonly kind: 'serve-primary' }
  /** Change the volume's mode, unless another compute holds an epoch above `epoch`. [done] */
  | { readonly kind: 'change-mode'; readonly to: VolumeMode; readonly epoch: number }
  /** Before sleeping, save the list of files to prefetch at the next wake. [done] */
  | { readonly kind: 'save-prefetch-list'; readonly reason: DbError | null }
  /** The run was fenced, perhaps by a restore: ask which volume is main. [done] */
  | { readonly kind: 'check-main'; readonly error: DbError }
  /** Was it a compute of this cluster that fenced this one? [answered] */
  | { readonly kind: 'check-fencer'; readonly error: DbError }
  /** Wait until storage is reachable again. Does another compute hold an epoch above `epoch`? [answered] */
  | { readonly kind: 'reconnect'; readonly epoch: number }
  /** Tell the storage nodes, and through them the successor, that it may take over. [done] */
  | { readonly kind: 'announce-switchover' }
  /** Has the successor become the primary in time? [answered] */
  | { readonly kind: 'await-successor'; readonly successor: string; readonly epoch: number }
  /** Wait for the storage nodes' first reports about the other computes. [done] */
  | { readonly kind: 'await-reports' }
  /** Start PostgreSQL as a standby. [started] */
  | { readonly kind: 'start-replica' }
  /** The start failed with `error`: wait before the next attempt. [done] */
  | { readonly kind: 'pause-replica'; readonly error: DbError }
  /** Serve clients until the run ends. [ended] */
  | { readonly kind: 'serve-replica' }
  /** Tell the storage nodes that the compute is asleep after `error`. [done] */
  | { readonly kind: 'announce-failure'; readonly error: unknown }
  /** Tell the storage nodes that the primary has stopped on purpose. [done] */
  | { readonly kind: 'announce-stop' }
  /** The daemon ends, and throws the error of `failure` if there is one. No outcome follows. */
  | { readonly kind: 'exit'; readonly failure: { readonly error: unknown } | null };

export interface LifecycleSettings {
  readonly name: string;
  readonly role: ComputeRole;
  /** How long a compute that begins as a replica keeps trying to start. */
  readonly electTimeoutMs: number;
}

export interface Lifecycle {
  readonly settings: LifecycleSettings;
  readonly step: Step;
  readonly role: ComputeRole;
  readonly phase: Phase;
  /** From a successful start until the end of that run has been handled. */
  readonly hasRun: boolean;
  /**
   * The compute is in its first role and, as a primary, has not run yet. A command is probably waiting for
   * it, so it gives up on errors that it would retry later.
   */
  readonly isFirst: boolean;
  /** PostgreSQL has run under this daemon, so no command is waiting for its start. */
  readonly hasServed: boolean;
  /** Why the last run ended, or did not start. */
  readonly problem: string | null;
  /** The strongest mode in which the daemon was told to end. Once set, it is never cleared. */
  readonly stopMode: ShutdownMode | null;
  /** ISO 8601; null unless the daemon ends in order to sleep. */
  readonly asleepSince: string | null;
  /** Its host is about to stop: it is no candidate for promotion, and a replica may take over when it has stopped. */
  readonly isLeaving: boolean;
  /** The daemon ends because main has changed, and another daemon in this process serves the new volume. */
  readonly switchesMain: boolean;
  /** The epoch of this compute's last run as the primary. */
  readonly lastEpoch: number;
  /** The newest epoch that this compute has held, or had seen when it was promoted. */
  readonly claimedAbove: number;
  readonly resigned: Resignation;
  /** The replica that this primary hands over to; empty unless a switchover is in progress. */
  readonly successor: string;
  /** The mode that the volume is to get when this run has ended; null unless it is being promoted or demoted. */
  readonly nextMode: VolumeMode | null;
  /** Why this replica is to become the primary; null if it is not. */
  readonly promotion: string | null;
  /** When a compute that began as a replica stops retrying. */
  readonly startDeadlineMs: number;
  /** The times of the most recent crashes. */
  readonly crashes: readonly number[];
}

/** How a step ended. */
export type Outcome =
  | { readonly type: 'done' }
  | { readonly type: 'answered'; readonly yes: boolean }
  /** `epoch` is 0 for a replica. */
  | { readonly type: 'started'; readonly epoch: number }
  /** `reason` is null after an orderly shutdown. */
  | { readonly type: 'ended'; readonly reason: DbError | null }
  | { readonly type: 'failed'; readonly error: unknown };

/** What the daemon observes at the end of a step. The machine has no clock or network of its own. */
export interface Observation {
  /** Milliseconds of a monotonic clock. */
  readonly nowMs: number;
  /** The newest epoch that a storage node reports to have promised. */
  readonly newestEpoch: number;
  /** The cluster spans hosts, and no primary is running on any of them. */
  readonly awaitsPrimary: boolean;
  /** An activator holds the compute's port, and starts a new daemon for the next client. */
  readonly hasActivator: boolean;
  /** The best replica that could take over; null if there is none. */
  readonly successor: string | null;
}

/** A request from a user or a watch. It may arrive during any step. */
export type Order =
  | { readonly type: 'stop'; readonly mode: ShutdownMode }
  | { readonly type: 'leave' }
  /** `at` is the time of day, in ISO 8601. */
  | { readonly type: 'sleep'; readonly at: string }
  | { readonly type: 'main-changed'; readonly volumeId: string }
  /** From a user, or from the failover watch. */
  /** `isSwitchover`: the primary has stopped cleanly, and has named this compute as its successor. */
  | { readonly type: 'promote'; readonly why: string; readonly isSwitchover?: boolean }
  /** Unless this is refused, the daemon checks the successor and sends `successor-checked`. */
  | { readonly type: 'switchover' }
  | { readonly type: 'successor-checked'; readonly successor: string; readonly isRunning: boolean }
  /** The volume is to stop following another server, or to begin. */
  | { readonly type: 'change-mode'; readonly to: VolumeMode }
  /** `successor` is the best replica that could take over; null if there is none. */
  | { readonly type: 'disk-full'; readonly successor: string | null };

export type LifecycleEvent = Order | (Outcome & { readonly seen: Observation });

/** Something that the daemon does at once, without waiting for the result. */
export type Effect =
  | {
      readonly type: 'log';
      readonly level: 'info' | 'warn';
      readonly fields: Readonly<Record<string, string>>;
      readonly message: string;
    }
  /** Send a heartbeat now, skipping storage nodes that have many unanswered. */
  | { readonly type: 'heartbeat' }
  /** Send a heartbeat now to every connected storage node. */
  | { readonly type: 'broadcast' }
  /** Tell the activator the role in which to start the next daemon. */
  | { readonly type: 'update-activator' }
  /** Have the activator turn away the clients that wait, with this message. */
  | { readonly type: 'refuse-clients'; readonly message: string }
  /** PostgreSQL is ready: pass it the clients that wait, and start watching for idleness. */
  | { readonly type: 'admit-clients' }
  /** Record for the commands that this compute is the primary. */
  | { readonly type: 'record-primary'; readonly epoch: number }
  | { readonly type: 'start-failover-watch' }
  /** Also withdraws the replica's request for a checkpoint. */
  | { readonly type: 'end-failover-watch' }
  /** Make the current step, and all later ones, fail instead of waiting or starting PostgreSQL. */
  | { readonly type: 'cancel-steps' }
  /** The same for the starts of a replica only, until the next `start-failover-watch`. */
  | { readonly type: 'cancel-replica-start' }
  /** After `withinMs` the stop becomes an immediate one. */
  | { readonly type: 'stop-run'; readonly mode: ShutdownMode; readonly withinMs?: number }
  /** Drop the run that has ended. */
  | { readonly type: 'forget-run' }
  /** Begin a switchover, as if a user had asked for it. */
  | { readonly type: 'request-switchover'; readonly successor: string };

export interface Transition {
  readonly state: Lifecycle;
  /** To be carried out in order, after `state` has become the current one. */
  readonly effects: readonly Effect[];
  /** The answer to an order that is refused. The state is unchanged then. */
  readonly refusal: DbError | null;
}
