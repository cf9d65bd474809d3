/** The types with which programs manage clusters and branches; see docs/use/LIBRARY.md. */

export interface ClusterOptions {
  /** Must be empty or not exist. Default: a temporary directory, which is deleted by close(), or when this program is killed or fails. */
  readonly directory?: string;
  /** Default: 3. One is enough for tests. */
  readonly storageNodes?: number;
  /** Main's port. Default: any that is free. */
  readonly port?: number;
  /** Default: postgres. */
  readonly superuser?: string;
  /** The superuser's, for connections over TCP. Default: none. */
  readonly password?: string;
  /** Options for PostgreSQL's initdb, such as `--locale=C` or `--set=shared_buffers=32MB`. */
  readonly initdbArgs?: readonly string[];
  /** The major version of PostgreSQL: 17, 18 or 19. Default: 18, unless only 19 is installed. */
  readonly postgresMajor?: number;
  /** The directory of that version's programs. Default: the first that is found. */
  readonly pgBindir?: string;
  /** Default: true. */
  readonly start?: boolean;
  readonly signal?: AbortSignal;
}

export interface ApiOptions {
  /** Such as https://db.example.org:8443. */
  readonly url: string;
  /** Default: the environment variable AURORA_API_KEY. */
  readonly key?: string;
  /** The certificates to trust, as PEM. Default: those of Node.js. */
  readonly ca?: string;
}

/** The options of `aurora branch create`. */
export interface BranchOptions {
  /** Default: a random one. */
  readonly name?: string;
  /** A branch, or BRANCH, BRANCH@TIME or BRANCH@LSN. Default: main. */
  readonly parent?: Branch | string;
  /** Use the branch of this name if there is one. */
  readonly ifNotExists?: boolean;
  /** The port of its server. Default: any that is free. */
  readonly port?: number;
  /** The database of its URL. Default: that of its parent's URL, which for main is postgres. */
  readonly database?: string;
  /** The role of its URL. Default: the superuser; in a masked branch or for a restricted API key, the database's owner. */
  readonly role?: string;
  /** True (the default): a random password of its own. False: it keeps its parent's, and its URL has none. */
  readonly password?: boolean | string;
  /** SQL that runs before any client can connect, and again at each reset. */
  readonly initSql?: string;
  /** The servers that its PostgreSQL may connect to: HOST:PORT, HOST, a socket's path, or "all". Default: none. */
  readonly allowedDestinations?: readonly string[];
  /** It is deleted then, even if this program has died. Default: never. */
  readonly expiresAt?: Date;
  /**
   * Whether it is deleted when this program is killed or fails. Default: true after startGateway(), unless it has a
   * `name` or an `expiresAt`.
   */
  readonly temporary?: boolean;
  /** The idle time after which its server sleeps. Default: never. */
  readonly suspendAfterMs?: number;
  /** Settings for its PostgreSQL, as on its command line. Not available through the API. */
  readonly settings?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

/** Something that `await using` closes. In JavaScript without that syntax, call close(). */
export interface Closable {
  /** Can be repeated. */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** Closing it deletes the branch, if the call that returned it has created it. */
export interface Branch extends Closable {
  readonly name: string;
  /** For libpq, pg and postgres.js, and with a gateway for Neon's driver. It stays the same over a reset. */
  readonly url: string;
  readonly jdbcUrl: string;
  /** Lines about what its creation or its last reset has left disabled or empty, such as unlogged tables. */
  readonly notice: readonly string[];
  /** Replaces its data with the present state of its parent, and ends its sessions. */
  reset(): Promise<void>;
  /** Does nothing if it is gone already. */
  delete(): Promise<void>;
}

/** A cluster on this host, or behind an API server. Closing it closes the branches that it has created. */
export interface Cluster extends Closable {
  /** A string is the branch's name. */
  createBranch(options?: BranchOptions | string): Promise<Branch>;
  /**
   * Returns an existing branch. On this host, main's `url` has the superuser's password if createCluster() was given one,
   * and otherwise names the unix socket, unless a gateway was started. Throws BRANCH_UNKNOWN.
   */
  branch(name: string, options?: Pick<BranchOptions, 'database' | 'role'>): Promise<Branch>;
  /** Lists the names of all branches but main. */
  branchNames(): Promise<string[]>;
}

/** A gateway for all branches, on free ports of the loopback address. It ends with this program. */
export interface Gateway extends Closable {
  readonly host: string;
  /** For PostgreSQL's protocol. */
  readonly port: number;
  /** For SQL over HTTP and WebSocket. */
  readonly sqlPort: number;
  /** The settings that lead Neon's serverless driver here: `Object.assign(neonConfig, gateway.neonConfig)`. */
  readonly neonConfig: {
    readonly fetchEndpoint: string;
    readonly wsProxy: string;
    readonly useSecureWebSocket: boolean;
  };
}

/** Closing one from createCluster() also stops it, and deletes its directory if that is temporary. */
export interface LocalCluster extends Cluster {
  readonly directory: string;
  /** Returns a URL of main for libpq and pg. It names the superuser and the unix socket, which needs no password. */
  url(database?: string): string;
  /**
   * Starts a gateway, which is closed with the cluster. While it runs, the branches that this object returns have URLs
   * that lead through it. For a cluster from createCluster() that also holds in other programs.
   */
  startGateway(): Promise<Gateway>;
  /** Starts whatever is not running. */
  start(): Promise<void>;
  /** Does nothing if it is not running. */
  stop(): Promise<void>;
}
