/** The compute daemon's configuration file: its fields, defaults and checks. */
import path from 'node:path';
import {
  checked,
  environmentSettings,
  environmentWord,
  fileSettings,
  forTimer,
  groupsOf,
  overlaid,
  setting,
  unknownSettings,
  wrongSetting,
  type Values,
} from '../base/daemon/settings.js';
import {
  ABSOLUTE_PATH,
  BOOLEAN,
  isObject,
  NOT_EMPTY,
  number,
  oneOf,
  orNull,
  POSITIVE,
  rule,
  text,
  TEXT,
  unchecked,
  whole,
} from '../base/rules.js';
import { DEFAULT_FAILOVER_TIMES } from '../engine/computes/policy.js';
import { computeSwitches, COMPUTE_SWITCHES, type ComputeSwitches } from '../engine/lab/switches.js';
import { COMPUTE_ROLES } from '../engine/computes/types.js';
import { majorOf, UNRECORDED_MAJOR } from '../engine/majors.js';
import { POLICY_SETTINGS, policySettings, type PolicySettings } from '../engine/policies/settings.js';
import { routed, routesWith } from '../net/routes.js';
import { parseConfiguration } from '../engine/quorum/membership.js';
import { requireTls, tlsFilesOf, type TlsFiles } from '../net/security/tls.js';
import { CACHE_BYTES_MIN, isCacheSize } from './cache-size.js';
import { MAX_SOCKET_DIR } from './dirs.js';
import type { StorageNodeEndpoint } from './nodes/links.js';
import type { Configuration } from '../engine/quorum/types.js';

/** The settings of a point-in-time compute. */
export interface PointInTimeConfig {
  /** An LSN, or a time as microseconds since 1970. */
  moment: string;
  /** Whether it accepts writes, which are discarded when it ends. Otherwise it is read-only. */
  scratch: boolean;
  /** When it expires, in milliseconds since 1970. */
  expiresAt: number;
  /** Ends with the process that started it. */
  session: boolean;
  /** Set if it reads a temporary volume that was restored from backups. */
  backups?: FromBackups;
}

/** The moment that a temporary volume was restored to, which users see in place of that volume's own. */
export interface FromBackups {
  url: string;
  lsn: string;
  /** ISO 8601. */
  committedAt: string | null;
  clockWarning: string | null;
  /** The secret of the cluster that the compute belongs to. Its `secretFile` is the temporary volume's. */
  clusterSecretFile: string;
}

const LENDER_FIELDS = ['branch', 'compute', 'volumeId', 'dir', 'controlSocket'] as const;

/** A compute of an ancestor: the names of both, the ancestor's volume, and the compute's directory and socket. */
export type LenderConfig = Readonly<Record<(typeof LENDER_FIELDS)[number], string>>;

const MIB = 1024 * 1024;
const PORT = whole(1, 65_535);
const ALONE_TIME = number(
  'a time of 2000 milliseconds or more, or 0',
  (ms) => ms === 0 || whole(2000).accepts(ms),
);

const SETTINGS = {
  /** The volume that the compute works on. */
  volumeId: NOT_EMPTY,
  /** Unique among the computes of the volume. */
  name: text('1 to 32 letters, digits, "-" or "_"', (name) => /^[A-Za-z0-9_-]{1,32}$/.test(name)),
  /** The role at its start; a failover or a switchover may change it. */
  role: setting(oneOf(COMPUTE_ROLES), 'primary'),
  /** Set for a point-in-time compute, which is neither primary nor replica; null for any other compute. */
  past: setting(
    orNull(rule<PointInTimeConfig>('{ moment, scratch, expiresAt, session }', isPointInTime)),
    null,
  ),
  /** Failover: whether this replica replaces a primary that is gone, and before which other replicas. */
  failover: {
    /** Whether this compute, while it is a replica, may take over from a primary that is gone. */
    enabled: setting(BOOLEAN, false),
    /** 0 to 100; of several replicas, the one with the highest priority is promoted. */
    priority: setting(whole(0, 100), 50),
    /** A primary that has sent no heartbeat for this long counts as gone. */
    silentMs: setting(whole(100), DEFAULT_FAILOVER_TIMES.silentMs),
    /** Used instead of `failover.silentMs` if the primary's connection broke too, so that it has probably exited. */
    cutOffMs: setting(whole(100), DEFAULT_FAILOVER_TIMES.cutOffMs),
    /** How long each replica in the line of succession waits for the one before it to act. */
    turnMs: setting(whole(100), DEFAULT_FAILOVER_TIMES.turnMs),
    /**
     * A primary that cannot reach a read quorum of storage nodes for this long ends its sessions, because a
     * replica may have taken over. 0: it never does, and the sessions wait for the network.
     */
    aloneMs: setting(ALONE_TIME, 8000),
  },
  /** If another primary is alive at its start, this compute becomes its replica instead of taking over. */
  yields: setting(BOOLEAN, false),
  /**
   * The volume is a branch, so its earliest WAL is another volume's, which no replica of the branch has read. Its
   * PostgreSQL connects only to the destinations that are allowed for it.
   */
  ofBranch: setting(BOOLEAN, false),
  /** The volume's pages have rows from before a branch's init SQL, so base backups are refused. */
  isMasked: setting(BOOLEAN, false),
  /** ALTER ROLE leaves the superuser's password alone, because `aurora dev` has put it into URLs. */
  keepsPassword: setting(BOOLEAN, false),
  /** The cluster is a temporary copy, whose PostgreSQL connects to no other server. */
  isTrial: setting(BOOLEAN, false),
  /** The computes on this host from whose files this one borrows blocks: its volume's, and then its ancestors', the nearest first. */
  lenders: setting(rule<LenderConfig[]>(`a list of { ${LENDER_FIELDS.join(', ')} }`, areLenders), []),
  /** The compute's directory. It is only a cache, and may be deleted while the compute is stopped. */
  dir: ABSOLUTE_PATH,
  /** The directory (mode 0700) for the sockets of PostgreSQL, the page agent and the daemon. */
  socketDir: text(
    `an absolute path of at most ${MAX_SOCKET_DIR} bytes (the limit of unix socket names)`,
    (dir) => path.isAbsolute(dir) && Buffer.byteLength(dir) <= MAX_SOCKET_DIR,
  ),
  /** Where PostgreSQL listens for clients, as in its listen_addresses. */
  host: setting(NOT_EMPTY, '127.0.0.1'),
  /** Whether PostgreSQL listens on `host` at all. If not, it has only its unix socket. */
  tcp: setting(BOOLEAN, true),
  /** The host name by which remote clients reach it; '' means `host`. */
  advertise: setting(TEXT, ''),
  /** PostgreSQL's port. */
  port: PORT,
  /** The file with the cluster's secret, by which members authenticate; readable only by its owner (mode 0600). */
  secretFile: ABSOLUTE_PATH,
  /**
   * If set, connections to storage nodes use TLS, with a certificate issued to `compute:<name>`. Required
   * when a node is on another machine.
   */
  tls: setting(unchecked<TlsFiles | null>(), null),
  /** Allows unencrypted connections to storage nodes on other machines. */
  allowPlaintext: setting(BOOLEAN, false),
  /** The storage nodes of the volume. Taken from `configuration` where there is one. */
  storage: rule<StorageNodeEndpoint[]>('a list of { id, host, port }', areNodes),
  /** Copies, write quorum and read quorum. Taken from `configuration` where there is one. */
  quorum: rule<{ voters: number; write: number; read: number }>(
    '{ voters, write, read } in whole numbers',
    (it) => [it?.voters, it?.write, it?.read].every((n) => whole(1).accepts(n)),
  ),
  /** Addresses of storage nodes, by id, that override those in the configuration. */
  routes: setting(routesWith(PORT), {}),
  /** The volume's members and quorums; takes precedence over `storage` and `quorum`. null: those two never change. */
  configuration: setting(unchecked<Configuration | null>(), null),
  /** The database role that the daemon's own sessions use. */
  superuser: NOT_EMPTY,
  /** The volume's major version of PostgreSQL. */
  postgresMajor: setting(unchecked<number>(), UNRECORDED_MAJOR),
  /** The directory of that version's programs; null: AURORA_PG_BINDIR, or else the first that is found. */
  pgBindir: setting(orNull(TEXT), null),
  /** The same for each major version, in case that a volume of another becomes main. */
  pgBindirs: setting(unchecked<Readonly<Record<number, string>>>(), {}),
  /** The account that PostgreSQL runs as when the daemon runs as root; null: postgres, or else `nobody`. */
  runAs: setting(orNull(TEXT), null),
  /** PostgreSQL settings for its command line, in addition to those that the daemon puts there. */
  settings: setting(rule<Record<string, string>>('an object of strings', areStrings), {}),
  /** Those of `settings` that were given for this start. Only commands read it, to restart the compute with them. */
  startOptions: setting(unchecked<Record<string, string> | undefined>(), undefined),
  /** PostgreSQL's log; null: postgresql.log in `dir`. */
  postgresLog: setting(orNull(TEXT), null),
  /**
   * The file that lists settings which were reset while the compute was stopped, for the next start to apply;
   * null: there are none.
   */
  resetsFile: setting(orNull(TEXT), null),
  /** If this file exists, the next primary disables subscriptions and pg_cron's jobs, and removes it. */
  copiedFile: setting(orNull(TEXT), null),
  /**
   * The private directory with the connection to the server that the volume follows, and the settings files that
   * were changed meanwhile; null: there is none.
   */
  followDir: setting(orNull(TEXT), null),
  /** Port for /metrics and /healthz; null = only on the control socket. */
  metricsPort: setting(orNull(PORT), null),
  /** The address of that port; 0.0.0.0 means all. It serves plain HTTP to anybody, and accepts no commands. */
  metricsHost: setting(NOT_EMPTY, '127.0.0.1'),
  /** The lowest level that is logged. */
  logLevel: setting(oneOf(['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent']), 'info'),
  /** How long a start may wait for storage nodes. */
  electTimeoutMs: setting(forTimer(whole(1)), 30_000),
  /**
   * The disk space, in bytes, that database files may use before blocks that storage has are evicted. null:
   * half of the free space in `dir` when PostgreSQL starts. 0: no limit.
   */
  cacheBytes: setting(
    orNull(number(`a number of bytes, ${CACHE_BYTES_MIN} or more, or 0`, isCacheSize)),
    null,
  ),
  /**
   * Whether a start adopts the blocks that the last run left on the disk, if they are known to be right. If
   * false, every start is cold.
   */
  keepCache: setting(BOOLEAN, true),
  /**
   * Up to this many bytes are fetched in the background: after a cold start the blocks that were in use before, and on
   * main's primary those around blocks that clients keep missing. 0: none are.
   */
  prewarmBytes: setting(
    number('a number of bytes, or 0', (n) => Number.isSafeInteger(n) && n >= 0),
    1024 * MIB,
  ),
  /** A primary that has been idle for this long sleeps until the next client connects. null: never. */
  suspendAfterMs: setting(orNull(number('a number of milliseconds above 0', isIdleTime)), null),
  /** Writers are throttled when the storage nodes fall behind in applying WAL to pages. */
  backPressure: {
    // A node applies this much in a few seconds, which is how long the next start may have to wait after a crash.
    /**
     * The target for how far the storage nodes' pages may lag, in bytes of WAL. Bulk loads are throttled to
     * stay within it; at four times this lag all writers are.
     */
    lagBytes: setting(POSITIVE, 64 * MIB),
    /** Page lag never throttles writers to less than this many bytes of WAL per second. */
    bytesPerSecondMin: setting(POSITIVE, 256 * 1024),
  },
  /** Principles of the design that experiments turn off; see docs/research/LAB.md. */
  switches: setting(unchecked<ComputeSwitches>(), COMPUTE_SWITCHES),
  /** A user's policies for read-ahead, the cache and the choice of a node. */
  policies: setting(unchecked<PolicySettings>(policySettings), POLICY_SETTINGS),
};

/** The configuration of a compute daemon, read from a JSON file at its start. */
export type ComputeConfig = Values<typeof SETTINGS>;
export type BackPressureOptions = ComputeConfig['backPressure'];

const GROUPS = [...groupsOf(SETTINGS), 'quorum'];

/** Lists the names that are no settings of a compute. They are not refused, because another release may have written them. */
export function unknownComputeSettings(given: object): string[] {
  return unknownSettings(given, { ...SETTINGS, quorum: { voters: 0, write: 0, read: 0 } }, GROUPS);
}

/**
 * Reads and checks the file. For experiments, AURORA_COMPUTE_SETTINGS (a JSON object) overrides its fields.
 * Throws USAGE_CONFIG, naming the file and the field.
 */
export function loadComputeConfig(file: string): ComputeConfig {
  const overrides = environmentSettings('AURORA_COMPUTE_SETTINGS');
  const given = overlaid(fileSettings(file), overrides, [...GROUPS, 'settings', 'switches']);
  const { configuration = null } = given;
  const isCold = environmentWord('AURORA_WARM_START', ['on', 'off']) === 'off';
  const members = configuration !== null && heldBy(parseConfiguration(configuration));
  const config = checked(
    SETTINGS,
    { ...(isCold && { keepCache: false, prewarmBytes: 0 }), ...given, ...members },
    Object.keys(overrides).length > 0 ? `AURORA_COMPUTE_SETTINGS, or ${file}` : file,
  );
  config.switches = computeSwitches(config.switches, config.volumeId);
  config.tls = tlsFilesOf(config.tls, (name) => path.resolve(path.dirname(file), name));
  const { storage, quorum } = config;
  if (storage.length !== quorum.voters || new Set(storage.map(({ id }) => id)).size !== quorum.voters)
    throw wrongSetting(file, 'storage', `a list of ${quorum.voters} nodes with different ids`);
  for (const node of routed(storage, config.routes))
    requireTls(`storage node ${node.id}:`, node.host, config.tls, config.allowPlaintext);
  majorOf(config);
  return config;
}

/** Extracts the storage nodes and quorums from a volume's configuration. */
export function heldBy(
  configuration: Configuration,
): Pick<ComputeConfig, 'configuration' | 'storage' | 'quorum'> {
  const { members, writeQuorum: write, readQuorum: read } = configuration;
  const storage = members.map(({ id, host, port }) => ({ id, host, port }));
  return { configuration, storage, quorum: { voters: members.length, write, read } };
}

export function isIdleTime(ms: number): boolean {
  return Number.isSafeInteger(ms) && ms > 0;
}

function isPointInTime({ moment, scratch, expiresAt, session }: PointInTimeConfig): boolean {
  if (typeof scratch !== 'boolean' || typeof session !== 'boolean') return false;
  return typeof moment === 'string' && Number.isInteger(expiresAt);
}

function areNodes(nodes: (StorageNodeEndpoint | null)[]): boolean {
  return (
    Array.isArray(nodes) &&
    nodes.every((it) => typeof it?.id === 'string' && typeof it.host === 'string' && PORT.accepts(it.port))
  );
}

function areLenders(lenders: (LenderConfig | null)[]): boolean {
  return (
    Array.isArray(lenders) && lenders.every((it) => LENDER_FIELDS.every((field) => TEXT.accepts(it?.[field])))
  );
}

function areStrings(settings: unknown): boolean {
  return isObject(settings) && Object.values(settings).every((value) => TEXT.accepts(value));
}
