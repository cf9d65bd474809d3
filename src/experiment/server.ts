/** The types of the servers that an experiment sets up. */
import type { Trace } from '../engine/trace/trace.js';
import type { TraceOptions } from '../engine/trace/types.js';
import type { Figures, Session, Settings } from './basics.js';
import type { Latencies } from './workload.js';

/** A server that answers clients: on a unix socket or, with `--hosts`, over TCP. */
export interface Endpoint {
  readonly host: string;
  readonly port: number;
  readonly user: string;
  /** Only with `--hosts`. */
  readonly password?: string;
  /** Opens a session, which is closed with the server at the latest. */
  client(database?: string): Promise<Session>;
}

/** A primary. */
export interface Server extends Endpoint {
  /** Runs a checkpoint, and waits until all background work has finished. */
  settle(): Promise<void>;
  counters(): Promise<Counters>;
  /** Restarts the server with these PostgreSQL settings, in addition to those that it was created with. */
  restart(settings?: Settings, options?: RestartOptions): Promise<void>;
  /** Ends the primary without a checkpoint, starts it with the same settings, and returns when it has recovered. */
  crash(options?: RestartOptions): Promise<void>;
  /** Adds a server that follows this one, and runs `query` on it as its first query. */
  addReader(query: string): Promise<Reader>;
  close(): Promise<void>;
}

export interface RestartOptions {
  /**
   * What becomes of the cache below shared_buffers, which are empty after any restart. For a cluster that is the
   * compute's disk, and the default is `cold`; storage nodes keep their caches. For plain PostgreSQL it is the
   * operating system's cache of its files, and the default is `warm`.
   */
  readonly cache?: 'cold' | 'warm';
}

/**
 * The daemons' Prometheus metrics, by their name with any labels: `aurora_compute_node_reads_total{node="1"}`. A
 * daemon's counters begin at 0 when it is restarted.
 */
export interface Metrics {
  /** Of the primary, or of the replica that was asked. */
  readonly compute: Figures;
  /** By the id of each storage node that was not killed, without its labels `node` and `volume`. */
  readonly nodes: Readonly<Record<string, Figures>>;
}

/** An OpenAurora cluster. */
export interface AuroraServer extends Server {
  /** The cluster's directory, for commands and the functions of `src/cluster`. Not with `--hosts`. */
  readonly root: string;
  metrics(): Promise<Metrics>;
  /** Records the primary's page reads and commits while `work` runs. */
  trace(work: () => Promise<unknown>, options?: TraceOptions): Promise<Trace>;
  addReader(query: string, options?: ReaderOptions): Promise<Replica>;
  /**
   * Kills the primary, and returns when a reader with `failover` has taken over. This object then stands for the new
   * primary, which is no longer a reader.
   */
  failOver(): Promise<void>;
  /** Kills a storage node immediately, as a power cut would. */
  killNode(id: string): Promise<void>;
  startNode(id: string): Promise<void>;
  /** Pauses one storage node after another briefly, while `work` runs. */
  whileStalling<T>(stalls: Stalls, work: () => Promise<T>): Promise<T>;
}

/** How long a storage node is paused, and how often. */
export interface Stalls {
  readonly forMs: number;
  readonly everyMs: number;
}

/** An OpenAurora replica, or a PostgreSQL standby. */
export interface Reader extends Endpoint {
  /** Measures the time from a commit on the primary until this reader shows it, repeatedly while `work` runs. */
  lag(work: () => Promise<unknown>, options?: LagOptions): Promise<Latencies>;
  /** Time from the call of `addReader` to the first answer. */
  readonly createdMs: number;
  /** Disk use of the reader by then. */
  readonly createdBytes: number;
  remove(): Promise<void>;
}

export interface LagOptions {
  /** Between two probes, each of which is a commit. Default: 20. */
  readonly pauseMs?: number;
}

/** A reader of a cluster. */
export interface Replica extends Reader, Pick<AuroraServer, 'metrics' | 'trace'> {}

export interface ReaderOptions {
  /** The replica takes over when the primary fails. Default: false. */
  readonly failover?: boolean;
  /** The settings of its daemon, in place of the cluster's. It keeps their simulated network. */
  readonly compute?: DaemonSettings;
}

/** Counters that only grow; a measurement is the difference of two. */
export interface Counters {
  /** WAL that PostgreSQL wrote. */
  readonly walBytes: number;
  /** WAL that left the primary, summed over all receivers. */
  readonly sentBytes: number;
  /** CPU time of all processes of the server, its storage nodes and standbys included. */
  readonly processorMs: number;
  /** Present for a server on a remote disk. */
  readonly disk?: DiskCounts;
}

/** The traffic of a remote disk. Bytes include the headers of messages. */
export interface DiskCounts {
  /** Sent for the files in pg_wal. */
  readonly logBytes: number;
  /** Sent for all other files. */
  readonly pageBytes: number;
  readonly readBytes: number;
  readonly syncs: number;
}

export interface RemoteDiskOptions {
  /** Added to each sync and each read, in microseconds. Default: 0. */
  readonly roundTripUs?: number;
  /** For all reads and writes together. Default: no limit. */
  readonly bytesPerSecond?: number;
  /** A cache without a limit lies above the disk. Default: false, so each miss in shared_buffers reads the disk. */
  readonly kernelCache?: boolean;
}

/** A part of a daemon's configuration: docs/reference/REFERENCE.md lists the fields. */
export type DaemonSettings = Readonly<Record<string, unknown>>;

export interface ClusterOptions {
  /** Default 3. */
  readonly storageNodes?: number;
  /** Spreads the pages, with this many copies of each. Default: every node holds every page. */
  readonly copies?: number;
  /** Default: a majority. */
  readonly writeQuorum?: number;
  /** The share of one processor that each storage node may use, from 0.1 on. Default: no limit. */
  readonly processorShare?: number;
  /** Names of zones that the nodes are spread over, in turn. */
  readonly zones?: readonly string[];
  /** Settings of PostgreSQL. */
  readonly settings?: Settings;
  /** Settings of the storage nodes: the same for all, or by the node's id ("1", "2", ...). */
  readonly storage?: DaemonSettings | ((nodeId: string) => DaemonSettings);
  /** Settings of the computes' daemons. */
  readonly compute?: DaemonSettings;
  /** Policies of your own, for computes and storage nodes. The experiment fails if one misbehaves. */
  readonly policies?: {
    /** A relative path begins at the directory of the experiment's file. */
    readonly module: string | URL;
    readonly options?: Readonly<Record<string, unknown>>;
    /** How much a daemon's memory may grow while it has them. Default: 512 MiB. */
    readonly memoryBytes?: number;
  };
}

export interface PostgresOptions {
  /** Streaming standbys; a commit waits for any one of them. Default: none. */
  readonly standbys?: number;
  /** Puts the primary's files on a remote disk: with `--hosts`, on the first storage host. */
  readonly remoteDisk?: RemoteDiskOptions;
  readonly settings?: Settings;
  /**
   * Called before each start with the data directory. Returns environment variables for the server's
   * processes. Not with `--hosts`.
   */
  readonly environment?: (dataDir: string) => Promise<Settings>;
}
