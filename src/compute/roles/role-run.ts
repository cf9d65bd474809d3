/** What the compute daemon needs of a run, whether that is a primary's, a replica's or a follower's. */
import type { DbError } from '../../base/errors.js';
import type { Lsn } from '../../engine/lsn.js';
import type { Present } from '../control/report.js';
import type { Beacon } from '../failover/beacon.js';
import type { StopMode } from '../../postgres/process.js';
import type { PrimaryRun } from '../primary/run.js';
import type { ReplicaRun } from '../replica/run.js';
import type { RunContext } from '../run/context.js';

/** What a run needs of its daemon. */
export interface RunOwner {
  readonly context: RunContext;
  readonly beacon: Beacon;
  /** Lets clients connect to this PostgreSQL. */
  admit(server: PrimaryRun | ReplicaRun): void;
  postgresEnded(): void;
}

/** What comes after a stop. */
export interface AfterStop {
  /** The same daemon starts PostgreSQL again. */
  readonly hasNextRun?: boolean;
  /** Another compute becomes the primary as soon as possible, without the rows of unlogged relations. */
  readonly skipsUnlogged?: boolean;
  /** The volume will follow another server. */
  readonly isDemotion?: boolean;
}

export interface RoleRun {
  /** The epoch in which it writes; 0 for a replica. */
  readonly epoch: number;
  /** Receives changes from the server that the volume follows, if there is one. */
  readonly follower: { restart(): Promise<void> } | null;
  admitClients(): void;
  /** Does the work of the role until the run ends, and returns the reason; null after a stop. To be called once. */
  serve(): Promise<DbError | null>;
  /** Returns the LSN as of which the volume has the settings. Throws COMPUTE_*, NODE_NONE_READABLE. */
  reload(from: Lsn): Promise<Lsn>;
  /** A second call with a stronger mode hurries the first. */
  stop(mode: StopMode, after: AfterStop): Promise<void>;
  /** Adds the run to what the daemon would report without one. */
  status(daemon: Present): Present;
}
