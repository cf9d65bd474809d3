/** The compute daemon's configuration file: its fields, defaults and checks. */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { DEFAULT_FAILOVER_TIMES } from '../engine/computes/policy.js';
import { computeSwitches, COMPUTE_SWITCHES, type ComputeSwitches } from '../engine/lab/switches.js';
import { COMPUTE_ROLES, type ComputeRole } from '../engine/computes/types.js';
import { DbError, errorMessage } from '../engine/errors.js';
import { environmentSettings } from '../net/environment.js';
import { isRoutes, routed, type Routes } from '../net/routes.js';
import { parseConfiguration } from '../engine/quorum/membership.js';
import { requireTls, tlsFilesOf, type TlsFiles } from '../net/tls.js';
import { CACHE_BYTES_MIN, isCacheSize } from './cache-size.js';
import { MAX_SOCKET_DIR } from './dirs.js';
import type { StorageNodeEndpoint } from './nodes/links.js';
import type { Configuration } from '../engine/quorum/types.js';
import { timerMs } from '../engine/timers.js';

/** Limits of back-pressure; see shipping/back-pressure.ts. */
export interface BackPressureOptions {
  /**
   * The wanted lag of the storage nodes' pages, in bytes of log. Bulk loads are slowed to keep it; at four
   * times this lag all writers are.
   */
  lagBytes: number;
  /** The lag of pages never slows writers to less than this many bytes of log a second. */
  bytesPerSecondMin: number;
}

/** A compute as of a moment of the past. */
export interface PointInTimeConfig {
  /** An LSN, or a time as microseconds since 1970. */
  moment: string;
  /** Takes writes, which are gone with it; else it only reads. */
  scratch: boolean;
  /** When it ends by itself, in milliseconds since 1970. */
  expiresAt: number;
  /** Ends with the process that started it. */
  session: boolean;
}

/** The configuration of a compute daemon, read from a JSON file at its start. */
export interface ComputeConfig {
  /** The volume that the compute works on. */
  volumeId: string;
  /** Unique among the computes of the volume. */
  name: string;
  /** The role at its start; a failover or a switchover may change it. */
  role: ComputeRole;
  /** Set for a compute of the past, which is neither primary nor replica. null: it shows the present. */
  past: PointInTimeConfig | null;
  /** Failover: whether this replica replaces a primary that is gone, and before which other replicas. */
  failover: {
    /** Whether this compute, while it is a replica, may take the place of a primary that is gone. */
    enabled: boolean;
    /** 0 to 100; of several replicas, the one with the highest takes the primary's place. */
    priority: number;
    /** A primary that has sent no beat for this long counts as gone. */
    silentMs: number;
    /** As `failover.silentMs`, when the primary's connection broke as well: it has ended, most likely. */
    cutOffMs: number;
    /** How long the replica that is second in line waits for the first to act, the third for the second. */
    turnMs: number;
    /**
     * A primary that reaches no read quorum of storage nodes for this long ends its sessions, for a replica may
     * have taken its place. 0: it never does, and they wait for the network.
     */
    aloneMs: number;
  };
  /**
   * A primary that finds another one alive at its start becomes its replica, rather than take over from it.
   */
  yields: boolean;
  /** The volume is a branch, so its first log is another volume's, which no replica of the branch has read. */
  ofBranch: boolean;
  /** The compute's folder: a cache, may be deleted while it is stopped. */
  dir: string;
  /** Folder (mode 0700) of PostgreSQL's socket, the page agent's and the daemon's control socket. */
  socketDir: string;
  /** Where PostgreSQL listens for clients, as in its listen_addresses. */
  host: string;
  /** The host that clients elsewhere reach it at; '': `host`. */
  advertise: string;
  /** PostgreSQL's port. */
  port: number;
  /** The cluster's secret, by which its members know each other; readable by its owner only (mode 0600). */
  secretFile: string;
  /**
   * With it only TLS is spoken to storage nodes; its certificate must
   * be of `compute:<name>`. Required when a node is on another machine.
   */
  tls: TlsFiles | null;
  /** Accepts plain text to storage nodes on other machines. */
  allowPlaintext: boolean;
  /** The storage nodes of the volume. Taken from `configuration` where there is one. */
  storage: StorageNodeEndpoint[];
  /** Copies, write quorum and read quorum. Taken from `configuration` where there is one. */
  quorum: { voters: number; write: number; read: number };
  /** Addresses of storage nodes, by id, where they are not reached at those of the configuration. */
  routes: Routes;
  /**
   * The volume's members and quorums; takes precedence over `storage` and `quorum`. null: those two never
   * change.
   */
  configuration: Configuration | null;
  /** The database role that the daemon's own sessions use. */
  superuser: string;
  /** Folder of the programs of a PostgreSQL 18; null: AURORA_PG_BINDIR, else the first that is found. */
  pgBindir: string | null;
  /** Account that PostgreSQL runs as when the daemon is root's; null: postgres, else `nobody`. */
  runAs: string | null;
  /** PostgreSQL's settings that go onto its command line, beside those that the daemon needs there. */
  settings: Record<string, string>;
  /** PostgreSQL's log; null: postgresql.log in `dir`. */
  postgresLog: string | null;
  /** Names settings that were reset while nothing ran, for the next start to undo; null: there are none. */
  resetsFile: string | null;
  /** If this file exists, the next primary disables subscriptions and pg_cron's jobs, and removes it. */
  copiedFile: string | null;
  /** Port for /metrics and /healthz; null = only on the control socket. */
  metricsPort: number | null;
  /** Address of that port; 0.0.0.0 is all of them. It speaks plain HTTP to anybody, and takes no orders. */
  metricsHost: string;
  /** The least important lines that are logged: trace, debug, info, warn, error, fatal or silent. */
  logLevel: string;
  /** How long a start may wait for storage nodes. */
  electTimeoutMs: number;
  /**
   * Most disk, in bytes, that the files of databases may take: blocks that storage has are given up again.
   * null: half of what is free where `dir` is when PostgreSQL starts. 0: no limit.
   */
  cacheBytes: number | null;
  /** A primary that has been idle for this long sleeps until the next client comes. null: never. */
  suspendAfterMs: number | null;
  /** When the storage nodes are behind with their pages, writers are slowed. */
  backPressure: BackPressureOptions;
  /** Principles of the design that experiments turn off; see docs/LAB.md. */
  switches: ComputeSwitches;
}

const LOG_LEVELS = ['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'];

const DEFAULT_FAILOVER = { enabled: false, priority: 50, ...DEFAULT_FAILOVER_TIMES, aloneMs: 8000 };

const DEFAULTS = {
  role: 'primary',
  past: null,
  yields: false,
  ofBranch: false,
  host: '127.0.0.1',
  advertise: '',
  configuration: null,
  routes: {},
  tls: null,
  allowPlaintext: false,
  pgBindir: null,
  runAs: null,
  settings: {},
  postgresLog: null,
  resetsFile: null,
  copiedFile: null,
  metricsPort: null,
  metricsHost: '127.0.0.1',
  logLevel: 'info',
  electTimeoutMs: 30_000,
  cacheBytes: null,
  suspendAfterMs: null,
  // A node applies this much in some seconds, which the next start may have to wait after a crash.
  backPressure: { lagBytes: 64 * 1024 * 1024, bytesPerSecondMin: 256 * 1024 },
  switches: COMPUTE_SWITCHES,
};

/**
 * Reads and checks the file. AURORA_COMPUTE_SETTINGS, a JSON object, goes before
 * what is in it, for experiments. Throws USAGE_CONFIG naming the file and the field.
 */
export function loadComputeConfig(file: string): ComputeConfig {
  let raw: unknown;
  try {
    raw = JSON.parse(readFileSync(file, 'utf8'));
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
    ...raw,
    ...environmentSettings('AURORA_COMPUTE_SETTINGS'),
  } as ComputeConfig;
  config.backPressure = { ...DEFAULTS.backPressure, ...config.backPressure };
  config.failover = { ...DEFAULT_FAILOVER, ...config.failover };
  config.switches = computeSwitches(config.switches, config.volumeId);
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
  if (config.past !== null && !isPast(config.past))
    throw bad('past', '{ moment, scratch, expiresAt, session }, or null');
  if (typeof config.yields !== 'boolean' || typeof config.failover.enabled !== 'boolean')
    throw bad('yields and failover.enabled', 'true or false');
  if (typeof config.ofBranch !== 'boolean') throw bad('ofBranch', 'true or false');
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
  for (const field of ['pgBindir', 'runAs', 'postgresLog', 'resetsFile', 'copiedFile'] as const) {
    if (config[field] !== null && typeof config[field] !== 'string') throw bad(field, 'text or null');
  }
  if (!LOG_LEVELS.includes(config.logLevel)) throw bad('logLevel', `one of ${LOG_LEVELS.join(', ')}`);
  if (!Number.isInteger(config.electTimeoutMs) || config.electTimeoutMs <= 0)
    throw bad('electTimeoutMs', 'a number of milliseconds above 0');
  config.electTimeoutMs = timerMs(config.electTimeoutMs);
  if (config.cacheBytes !== null && !isCacheSize(config.cacheBytes))
    throw bad('cacheBytes', `a number of bytes, ${CACHE_BYTES_MIN} or more, or 0, or null`);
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

function isPast({ moment, scratch, expiresAt, session }: PointInTimeConfig): boolean {
  if (typeof scratch !== 'boolean' || typeof session !== 'boolean') return false;
  return typeof moment === 'string' && Number.isInteger(expiresAt);
}

function isPort(value: unknown): boolean {
  return Number.isInteger(value) && (value as number) > 0 && (value as number) < 65536;
}
