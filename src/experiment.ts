/**
 * The types of an experiment: a question, points that are measured in turn, and the charts that answer it. An
 * experiment sets up and measures; the laboratory (the top directory lab/) runs it, reports and cleans up.
 * The types are defined here because the library exports them.
 */
import type { PageStoreOptions } from './engine/pages/types.js';

/** The part of node-postgres's client that experiments use, so that users need not install its types. */
export interface Session {
  query<Row extends object = Record<string, unknown>>(
    text: string,
    values?: unknown[],
  ): Promise<{ readonly rows: Row[] }>;
  end(): Promise<void>;
}

export interface Experiment {
  /** Short, in lower case with hyphens: `aurora lab run NAME`. */
  readonly name: string;
  readonly question: string;
  /** The paper that raised the question: authors, title, where and when it appeared, and what it found. */
  readonly paper: string;
  /** The set-up, the load, and the measurements of a round. */
  readonly method: string;
  /** The expected result, and its reason. */
  readonly expect: string;
  /** Lists the points to compare. Each point is set up once, and measured in each round. */
  points(plan: Plan): readonly Point[];
  readonly charts: readonly Chart[];
}

/** The size of a run. */
export interface Plan {
  /** A run that takes only minutes: small data, few points, short rounds. */
  readonly quick: boolean;
  readonly rounds: number;
  /** How long one measurement of a load takes. */
  readonly seconds: number;
}

/** Measured values by name: `tps`, `latency ms`. Within an experiment, each name always has the same unit. */
export type Figures = Readonly<Record<string, number>>;

export interface Point {
  /** The series of the point: one line, or one colour of bars. Unique together with `x`. */
  readonly series: string;
  readonly x: number | string;
  /**
   * Points of the same group run at the same time, and take turns in each round; groups come one after the
   * other. Default: all are in one. Put points that are compared into one group, if the machine can run them
   * all.
   */
  readonly group?: string;
  prepare(bench: Bench): Promise<Trial>;
}

/** A point that is set up. */
export interface Trial {
  /** Measures one round. Rounds are counted from 0, and each must return the same names. */
  measure(round: number): Promise<Figures>;
  /**
   * Releases resources that did not come from the bench. The bench removes its own servers and directories.
   */
  close?(): Promise<void>;
}

export interface Axis {
  readonly title: string;
  /** "ms", "MB"; empty for a plain number or for names. */
  readonly unit: string;
  /** Default: linear. */
  readonly scale?: 'linear' | 'log';
}

/** One chart: a figure of all points, plotted against their x. */
export interface Chart {
  /** The question that it answers. */
  readonly title: string;
  /**
   * The figure that it shows, by its name in `Figures`; or several figures with the same unit, each with its
   * label. Points without it are left out.
   */
  readonly value: string | Readonly<Record<string, string>>;
  /** Lines need numbers as x. */
  readonly kind: 'lines' | 'bars';
  readonly x: Axis;
  readonly y: Axis;
  /** The series to show, in this order. Default: all that have the figure. */
  readonly series?: readonly string[];
}

/** A server that answers clients on a unix socket. */
export interface Server {
  readonly host: string;
  readonly port: number;
  readonly user: string;
  /** Opens a session, which is closed with the server at the latest. */
  client(database?: string): Promise<Session>;
  /** Runs a checkpoint, and waits until all background work has finished. */
  settle(): Promise<void>;
  counters(): Promise<Counters>;
  /** Restarts the server with these PostgreSQL settings, in addition to those that it was created with. */
  restart(settings: Settings): Promise<void>;
  /** Adds a server that follows this one, and runs `query` on it as its first query. */
  addReader(query: string): Promise<Reader>;
  close(): Promise<void>;
}

/** An OpenAurora cluster. */
export interface AuroraServer extends Server {
  /** The cluster's directory, for commands and the functions of `src/cluster`. */
  readonly root: string;
  /** `compute`: the settings of its daemon, in place of the cluster's. */
  addReader(query: string, options?: { readonly compute?: DaemonSettings }): Promise<Reader>;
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
export interface Reader {
  client(database?: string): Promise<Session>;
  /** Time from the call of `addReader` to the first answer. */
  readonly createdMs: number;
  /** Disk use of the reader by then. */
  readonly createdBytes: number;
  remove(): Promise<void>;
}

/** Counters that only grow; a measurement is the difference of two. */
export interface Counters {
  /** WAL that PostgreSQL wrote. */
  readonly walBytes: number;
  /** WAL that left the primary, summed over all receivers. */
  readonly sentBytes: number;
  /** CPU time of all processes of the server, its storage nodes and standbys included. */
  readonly processorMs: number;
}

export type Settings = Readonly<Record<string, string>>;

/** A part of a daemon's configuration: docs/REFERENCE.md lists the fields. */
export type DaemonSettings = Readonly<Record<string, unknown>>;

export interface ClusterOptions {
  /** Default 3. */
  readonly storageNodes?: number;
  /** Spreads the pages, with this many copies of each. Default: every node holds every page. */
  readonly copies?: number;
  /** Default: a majority. */
  readonly writeQuorum?: number;
  /** Names of zones that the nodes are spread over, in turn. */
  readonly zones?: readonly string[];
  /** Settings of PostgreSQL. */
  readonly settings?: Settings;
  /** Settings of the storage nodes: the same for all, or by the node's id ("1", "2", ...). */
  readonly storage?: DaemonSettings | ((nodeId: string) => DaemonSettings);
  /** Settings of the computes' daemons. */
  readonly compute?: DaemonSettings;
}

export interface PostgresOptions {
  /** Streaming standbys; a commit waits for any one of them. Default: none. */
  readonly standbys?: number;
  readonly settings?: Settings;
  /**
   * Called before each start with the data directory. Returns environment variables for the server's
   * processes.
   */
  readonly environment?: (dataDir: string) => Promise<Settings>;
}

export interface LoadOptions {
  readonly clients: number;
  /** Default: the plan's. */
  readonly seconds?: number;
  /** TPC-B (default), or its one query. */
  readonly kind?: 'write' | 'read';
  /** Transactions per second. Default: as many as possible. */
  readonly rate?: number;
  /** The text of a pgbench script, instead of `kind`. */
  readonly script?: string;
}

export interface LoadResult {
  readonly tps: number;
  readonly latencyMs: number;
  readonly transactions: number;
}

/**
 * The laboratory's services for experiments. All servers and directories are removed at the end, also after a
 * failure.
 */
export interface Bench {
  readonly plan: Plan;
  /** Fires when the run is interrupted. The bench's own operations then stop automatically. */
  readonly signal: AbortSignal;
  /** Shows a line of progress to the user. */
  say(text: string): void;
  /** Creates and starts an OpenAurora cluster. */
  cluster(options?: ClusterOptions): Promise<AuroraServer>;
  /** Creates and starts a plain PostgreSQL 18 with fsync. */
  postgres(options?: PostgresOptions): Promise<Server>;
  /** Creates pgbench's tables: about 15 MB for each `scale`. */
  fill(server: Server, scale: number): Promise<void>;
  /** Runs pgbench. Throws when a transaction fails. */
  load(server: Server, options: LoadOptions): Promise<LoadResult>;
  /** Builds pages from recorded WAL in this process, optionally with a custom policy, and reads them. */
  replay(policy: Pick<PageStoreOptions, 'coalesce' | 'replay'>): Promise<Figures>;
  /** Creates an empty directory. */
  folder(): Promise<string>;
  /** Shares a value among the points of a group: `make` runs only for the first call with this `name`. */
  shared<T>(name: string, make: () => Promise<T>): Promise<T>;
}
