/** The compute daemon's configuration file: its fields, defaults and checks. */
import path from 'node:path';
import { DEFAULT_FAILOVER_TIMES } from '../engine/computes/policy.js';
import { computeSwitches, COMPUTE_SWITCHES, type ComputeSwitches } from '../engine/lab/switches.js';
import { COMPUTE_ROLES, type ComputeRole } from '../engine/computes/types.js';
import { DbError, errorMessage } from '../base/errors.js';
import { majorOf, UNRECORDED_MAJOR } from '../engine/majors.js';
import { POLICY_SETTINGS, policySettings, type PolicySettings } from '../engine/policies/settings.js';
import { environmentSettings, overlaid, unknownSettings } from '../base/daemon/environment.js';
import { isRoutes, routed, type Routes } from '../net/routes.js';
import { parseConfiguration } from '../engine/quorum/membership.js';
import { requireTls, tlsFilesOf, type TlsFiles } from '../net/security/tls.js';
import { CACHE_BYTES_MIN, isCacheSize } from './cache-size.js';
import { MAX_SOCKET_DIR } from './dirs.js';
import type { StorageNodeEndpoint } from './nodes/links.js';
import type { Configuration } from '../engine/quorum/types.js';
import { timerMs } from '../base/timers.js';
import { readUserText } from '../base/user-file.js';

/** Limits of back-pressure; see shipping/back-pressure.ts. */
export interface BackPressureOptions {
  /**
   * The target for how far the storage nodes' pages may lag, in bytes of WAL. Bulk loads are throttled to
   * stay within it; at four times this lag all writers are.
   */
  lagBytes: number;
  /** Page lag never throttles writers to less than this many bytes of WAL per second. */
  bytesPerSecondMin: number;
}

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

/** The configuration of a compute daemon, read from a JSON file at its start. */
export interface ComputeConfig {
  /** The volume that the compute works on. */
  volumeId: string;
  /** Unique among the computes of the volume. */
  name: string;
  /** The role at its start; a failover or a switchover may change it. */
  role: ComputeRole;
  /** Set for a point-in-time compute, which is neither primary nor replica; null for any other compute. */
  past: PointInTimeConfig | null;
  /** Failover: whether this replica replaces a primary that is gone, and before which other replicas. */
  failover: {
    /** Whether this compute, while it is a replica, may take over from a primary that is gone. */
    enabled: boolean;
    /** 0 to 100; of several replicas, the one with the highest priority is promoted. */
    priority: number;
    /** A primary that has sent no heartbeat for this long counts as gone. */
    silentMs: number;
    /**
     * Used instead of `failover.silentMs` if the primary's connection broke too, so that it has probably
     * exited.
     */
    cutOffMs: number;
    /** How long each replica in the line of succession waits for the one before it to act. */
    turnMs: number;
    /**
     * A primary that cannot reach a read quorum of storage nodes for this long ends its sessions, because a
     * replica may have taken over. 0: it never does, and the sessions wait for the network.
     */
    aloneMs: number;
  };
  /** If another primary is alive at its start, this compute becomes its replica instead of taking over. */
  yields: boolean;
  /**
   * The volume is a branch, so its earliest WAL is another volume's, which no replica of the branch has read. Its
   * PostgreSQL connects only to the destinations that are allowed for it.
   */
  ofBranch: boolean;
  /** The volume's pages have rows from before a branch's init SQL, so base backups are refused. */
  isMasked: boolean;
  /** ALTER ROLE leaves the superuser's password alone, because `aurora dev` has put it into URLs. */
  keepsPassword: boolean;
  /** The cluster is a temporary copy, whose PostgreSQL connects to no other server. */
  isTrial: boolean;
  /** The computes on this host from whose files this one borrows blocks: its volume's, and then its ancestors', the nearest first. */
  lenders: LenderConfig[];
  /** The compute's directory. It is only a cache, and may be deleted while the compute is stopped. */
  dir: string;
  /** The directory (mode 0700) for the sockets of PostgreSQL, the page agent and the daemon. */
  socketDir: string;
  /** Where PostgreSQL listens for clients, as in its listen_addresses. */
  host: string;
  /** Whether PostgreSQL listens on `host` at all. If not, it has only its unix socket. */
  tcp: boolean;
  /** The host name by which remote clients reach it; '' means `host`. */
  advertise: string;
  /** PostgreSQL's port. */
  port: number;
  /**
   * The file with the cluster's secret, by which members authenticate; readable only by its owner (mode
   * 0600).
   */
  secretFile: string;
  /**
   * If set, connections to storage nodes use TLS, with a certificate issued to `compute:<name>`. Required
   * when a node is on another machine.
   */
  tls: TlsFiles | null;
  /** Allows unencrypted connections to storage nodes on other machines. */
  allowPlaintext: boolean;
  /** The storage nodes of the volume. Taken from `configuration` where there is one. */
  storage: StorageNodeEndpoint[];
  /** Copies, write quorum and read quorum. Taken from `configuration` where there is one. */
  quorum: { voters: number; write: number; read: number };
  /** Addresses of storage nodes, by id, that override those in the configuration. */
  routes: Routes;
  /**
   * The volume's members and quorums; takes precedence over `storage` and `quorum`. null: those two never
   * change.
   */
  configuration: Configuration | null;
  /** The database role that the daemon's own sessions use. */
  superuser: string;
  /** The volume's major version of PostgreSQL. */
  postgresMajor: number;
  /** The directory of that version's programs; null: AURORA_PG_BINDIR, or else the first that is found. */
  pgBindir: string | null;
  /** The same for each major version, in case that a volume of another becomes main. */
  pgBindirs: Readonly<Record<number, string>>;
  /** The account that PostgreSQL runs as when the daemon runs as root; null: postgres, or else `nobody`. */
  runAs: string | null;
  /** PostgreSQL settings for its command line, in addition to those that the daemon puts there. */
  settings: Record<string, string>;
  /** Those of `settings` that were given for this start. Only commands read it, to restart the compute with them. */
  startOptions?: Record<string, string>;
  /** PostgreSQL's log; null: postgresql.log in `dir`. */
  postgresLog: string | null;
  /**
   * The file that lists settings which were reset while the compute was stopped, for the next start to apply;
   * null: there are none.
   */
  resetsFile: string | null;
  /** If this file exists, the next primary disables subscriptions and pg_cron's jobs, and removes it. */
  copiedFile: string | null;
  /**
   * The private directory with the connection to the server that the volume follows, and the settings files that
   * were changed meanwhile; null: there is none.
   */
  followDir: string | null;
  /** Port for /metrics and /healthz; null = only on the control socket. */
  metricsPort: number | null;
  /**
   * The address of that port; 0.0.0.0 means all. It serves plain HTTP to anybody, and accepts no commands.
   */
  metricsHost: string;
  /** The lowest level that is logged: trace, debug, info, warn, error, fatal or silent. */
  logLevel: string;
  /** How long a start may wait for storage nodes. */
  electTimeoutMs: number;
  /**
   * The disk space, in bytes, that database files may use before blocks that storage has are evicted. null:
   * half of the free space in `dir` when PostgreSQL starts. 0: no limit.
   */
  cacheBytes: number | null;
  /**
   * Whether a start adopts the blocks that the last run left on the disk, if they are known to be right. If
   * false, every start is cold.
   */
  keepCache: boolean;
  /**
   * Up to this many bytes are fetched in the background: after a cold start the blocks that were in use before, and on
   * main's primary those around blocks that clients keep missing. 0: none are.
   */
  prewarmBytes: number;
  /** A primary that has been idle for this long sleeps until the next client connects. null: never. */
  suspendAfterMs: number | null;
  /** Writers are throttled when the storage nodes fall behind in applying WAL to pages. */
  backPressure: BackPressureOptions;
  /** Principles of the design that experiments turn off; see docs/research/LAB.md. */
  switches: ComputeSwitches;
  /** A user's policies for read-ahead, the cache and the choice of a node. */
  policies: PolicySettings;
}

const LOG_LEVELS = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'];

const DEFAULT_FAILOVER = { enabled: false, priority: 50, ...DEFAULT_FAILOVER_TIMES, aloneMs: 8000 };

const DEFAULTS = {
  role: 'primary',
  past: null,
  tcp: true,
  yields: false,
  ofBranch: false,
  isMasked: false,
  keepsPassword: false,
  isTrial: false,
  lenders: [],
  host: '127.0.0.1',
  advertise: '',
  configuration: null,
  routes: {},
  tls: null,
  allowPlaintext: false,
  postgresMajor: UNRECORDED_MAJOR,
  pgBindir: null,
  pgBindirs: {},
  runAs: null,
  settings: {},
  postgresLog: null,
  resetsFile: null,
  copiedFile: null,
  followDir: null,
  metricsPort: null,
  metricsHost: '127.0.0.1',
  logLevel: 'info',
  electTimeoutMs: 30_000,
  cacheBytes: null,
  keepCache: true,
  prewarmBytes: 1024 * 1024 * 1024,
  suspendAfterMs: null,
  // A node applies this much in a few seconds, which is how long the next start may have to wait after a
  // crash.
  backPressure: { lagBytes: 64 * 1024 * 1024, bytesPerSecondMin: 256 * 1024 },
  switches: COMPUTE_SWITCHES,
  policies: POLICY_SETTINGS,
};

const GROUPS = ['failover', 'backPressure', 'quorum'];

/** Lists the names that are no settings of a compute. They are not refused, because another release may have written them. */
export function unknownComputeSettings(given: object): string[] {
  const known: Record<keyof ComputeConfig, unknown> = {
    ...DEFAULTS,
    ...{
      volumeId: '',
      name: '',
      dir: '',
      socketDir: '',
      port: 0,
      secretFile: '',
      storage: [],
      superuser: '',
    },
    startOptions: {},
    failover: DEFAULT_FAILOVER,
    quorum: { voters: 0, write: 0, read: 0 },
  };
  return unknownSettings(given, known, GROUPS);
}

/**
 * Reads and checks the file. For experiments, AURORA_COMPUTE_SETTINGS (a JSON object) overrides its fields.
 * Throws USAGE_CONFIG, naming the file and the field.
 */
export function loadComputeConfig(file: string): ComputeConfig {
  let raw: unknown;
  try {
    raw = JSON.parse(readUserText(file));
  } catch (cause) {
    throw new DbError('USAGE_CONFIG', `cannot read the configuration ${file}: ${errorMessage(cause)}`, {
      cause,
    });
  }
  const bad = (field: string, want: string): DbError =>
    new DbError('USAGE_CONFIG', `${file}: "${field}" must be ${want}`);
  if (typeof raw !== 'object' || raw === null || Array.isArray(raw)) throw bad('(root)', 'an object');
  const config = {
    ...DEFAULTS,
    ...warmStartDefaults(),
    ...overlaid(raw, environmentSettings('AURORA_COMPUTE_SETTINGS'), [...GROUPS, 'settings', 'switches']),
  } as ComputeConfig;
  config.backPressure = { ...DEFAULTS.backPressure, ...config.backPressure };
  config.failover = { ...DEFAULT_FAILOVER, ...config.failover };
  config.switches = computeSwitches(config.switches, config.volumeId);
  config.policies = policySettings(config.policies);
  if (config.configuration !== null) Object.assign(config, heldBy(parseConfiguration(config.configuration)));
  for (const field of [
    'volumeId',
    'name',
    'dir',
    'socketDir',
    'secretFile',
    'superuser',
    'host',
    'metricsHost',
  ] as const) {
    if (typeof config[field] !== 'string' || config[field] === '') throw bad(field, 'a non-empty string');
  }
  if (typeof config.advertise !== 'string') throw bad('advertise', 'text');
  if (!/^[A-Za-z0-9_-]{1,32}$/.test(config.name)) throw bad('name', '1 to 32 letters, digits, "-" or "_"');
  for (const field of ['dir', 'socketDir', 'secretFile'] as const) {
    if (!path.isAbsolute(config[field])) throw bad(field, 'an absolute path');
  }
  if (!COMPUTE_ROLES.includes(config.role)) throw bad('role', COMPUTE_ROLES.join(' or '));
  if (config.past !== null && !isPointInTimeConfig(config.past))
    throw bad('past', '{ moment, scratch, expiresAt, session }, or null');
  if (typeof config.yields !== 'boolean' || typeof config.failover.enabled !== 'boolean')
    throw bad('yields and failover.enabled', 'true or false');
  for (const field of ['tcp', 'ofBranch', 'isMasked', 'keepsPassword', 'isTrial'] as const)
    if (typeof config[field] !== 'boolean') throw bad(field, 'true or false');
  if (!Array.isArray(config.lenders) || !config.lenders.every(isLender))
    throw bad('lenders', `a list of { ${LENDER_FIELDS.join(', ')} }`);
  const { priority, silentMs, cutOffMs, turnMs, aloneMs } = config.failover;
  if (!Number.isInteger(priority) || priority < 0 || priority > 100)
    throw bad('failover.priority', 'a whole number from 0 to 100');
  if (![silentMs, cutOffMs, turnMs].every((ms) => Number.isInteger(ms) && ms >= 100))
    throw bad('failover', 'times of 100 milliseconds or more');
  if (!Number.isInteger(aloneMs) || (aloneMs !== 0 && aloneMs < 2000))
    throw bad('failover.aloneMs', 'a time of 2000 milliseconds or more, or 0');
  if (Buffer.byteLength(config.socketDir) > MAX_SOCKET_DIR)
    throw bad('socketDir', `at most ${MAX_SOCKET_DIR} bytes long (the limit of unix socket names)`);
  if (!isPort(config.port)) throw bad('port', 'a port number');
  if (config.metricsPort !== null && !isPort(config.metricsPort))
    throw bad('metricsPort', 'a port number or null');
  const { voters, write, read } = config.quorum ?? {};
  if (![voters, write, read].every((n) => Number.isInteger(n) && n > 0))
    throw bad('quorum', '{ voters, write, read } in whole numbers');
  if (!Array.isArray(config.storage) || config.storage.length !== voters)
    throw bad('storage', `a list of ${voters} nodes`);
  for (const node of config.storage) {
    if (typeof node?.id !== 'string' || typeof node.host !== 'string' || !isPort(node.port))
      throw bad('storage', 'a list of { id, host, port }');
  }
  if (!isRoutes(config.routes, isPort)) throw bad('routes', 'an object of { host, port } by node id');
  if (typeof config.allowPlaintext !== 'boolean') throw bad('allowPlaintext', 'true or false');
  config.tls = tlsFilesOf(config.tls, (name) => path.resolve(path.dirname(file), name));
  for (const node of routed(config.storage, config.routes))
    requireTls(`storage node ${node.id}:`, node.host, config.tls, config.allowPlaintext);
  if (new Set(config.storage.map((node) => node.id)).size !== voters)
    throw bad('storage', 'a list of nodes with different ids');
  majorOf(config);
  for (const field of [
    'pgBindir',
    'runAs',
    'postgresLog',
    'resetsFile',
    'copiedFile',
    'followDir',
  ] as const) {
    if (config[field] !== null && typeof config[field] !== 'string') throw bad(field, 'text or null');
  }
  if (!LOG_LEVELS.includes(config.logLevel)) throw bad('logLevel', `one of ${LOG_LEVELS.join(', ')}`);
  if (!Number.isInteger(config.electTimeoutMs) || config.electTimeoutMs <= 0)
    throw bad('electTimeoutMs', 'a number of milliseconds above 0');
  config.electTimeoutMs = timerMs(config.electTimeoutMs);
  if (config.cacheBytes !== null && !isCacheSize(config.cacheBytes))
    throw bad('cacheBytes', `a number of bytes, ${CACHE_BYTES_MIN} or more, or 0, or null`);
  if (typeof config.keepCache !== 'boolean') throw bad('keepCache', 'true or false');
  if (!Number.isSafeInteger(config.prewarmBytes) || config.prewarmBytes < 0)
    throw bad('prewarmBytes', 'a number of bytes, or 0');
  if (config.suspendAfterMs !== null && !isIdleTime(config.suspendAfterMs))
    throw bad('suspendAfterMs', 'a number of milliseconds above 0, or null');
  for (const field of ['lagBytes', 'bytesPerSecondMin'] as const) {
    const value = config.backPressure[field];
    if (typeof value !== 'number' || !(value > 0)) throw bad(`backPressure.${field}`, 'a positive number');
  }
  if (
    typeof config.settings !== 'object' ||
    config.settings === null ||
    Array.isArray(config.settings) ||
    Object.values(config.settings).some((v) => typeof v !== 'string')
  )
    throw bad('settings', 'an object of strings');
  return config;
}

/** Reads AURORA_WARM_START. Throws USAGE_CONFIG. */
function warmStartDefaults(): Partial<ComputeConfig> {
  const value = process.env['AURORA_WARM_START'] || 'on';
  if (value === 'on') return {};
  if (value === 'off') return { keepCache: false, prewarmBytes: 0 };
  throw new DbError(
    'USAGE_CONFIG',
    `environment variable AURORA_WARM_START must be on or off, not "${value}"`,
  );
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

function isPointInTimeConfig({ moment, scratch, expiresAt, session }: PointInTimeConfig): boolean {
  if (typeof scratch !== 'boolean' || typeof session !== 'boolean') return false;
  return typeof moment === 'string' && Number.isInteger(expiresAt);
}

function isPort(value: unknown): boolean {
  return Number.isInteger(value) && (value as number) > 0 && (value as number) < 65536;
}

const LENDER_FIELDS = ['branch', 'compute', 'volumeId', 'dir', 'controlSocket'] as const;

/** A compute of an ancestor: the names of both, the ancestor's volume, and the compute's directory and socket. */
export type LenderConfig = Readonly<Record<(typeof LENDER_FIELDS)[number], string>>;

function isLender(value: Partial<LenderConfig> | null): boolean {
  return LENDER_FIELDS.every((field) => typeof value?.[field] === 'string');
}
