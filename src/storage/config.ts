/** The storage node's configuration file: its fields, defaults and checks. */
import { isIP } from 'node:net';
import path from 'node:path';
import { DbError, errorMessage } from '../base/errors.js';
import { formatLsn, parseLsn } from '../engine/lsn.js';
import { storageSwitches, STORAGE_SWITCHES, type StorageSwitches } from '../engine/lab/switches.js';
import type { PageStoreOptions } from '../engine/pages/types.js';
import { POLICY_SETTINGS, policySettings, type PolicySettings } from '../engine/policies/settings.js';
import { environmentSettings, overlaid, unknownSettings } from '../base/daemon/environment.js';
import { PAGES_MAX } from '../net/messages.js';
import { isRoutes, type Routes } from '../net/routes.js';
import { parseConfiguration } from '../engine/quorum/membership.js';
import { requireTls, tlsFilesOf, type TlsFiles } from '../net/security/tls.js';
import type { Configuration } from '../engine/quorum/types.js';
import { timerMs } from '../base/timers.js';
import { readUserText } from '../base/user-file.js';

export interface PeerConfig {
  id: string;
  host: string;
  port: number;
}

export interface DiskConfig {
  /**
   * The node stops accepting WAL when fewer bytes than this are free. The reserve is for its own metadata,
   * for garbage collection, and for the operator who frees space.
   */
  reserveBytes: number;
  /** How often the free space is checked; ten times less often in idle mode. */
  checkMs: number;
}

export interface ScrubConfig {
  /**
   * Whether the node regularly reads its WAL and pages to find damage, and compares its pages with those of
   * its peers.
   */
  enabled: boolean;
  /** Time between two passes over the WAL. */
  intervalMs: number;
  /** Time between two passes over the pages. */
  pagesIntervalMs: number;
  /** Maximum share of the main thread's time for a pass over the pages, in percent. */
  dutyPercent: number;
  /** Number of pages compared at a time. */
  batchPages: number;
}

/** How much history a node keeps. `aurora storage configure` overrides the first two settings. */
export interface RetentionConfig {
  /** How long history is kept, counted in the node's running time and limited by `retention.bytes`. A new cluster sets a day. */
  timeMs: number;
  /** Maximum bytes of WAL kept as history, and for peers that are behind. */
  bytes: number;
  /** History is kept for a compute that has renewed its lease within this time. */
  leaseMs: number;
  /** How long WAL is kept for a peer that cannot be reached. */
  peerMs: number;
}

export interface GcConfig {
  /** Whether garbage collection removes history that is beyond the retention and that no compute needs. */
  enabled: boolean;
  /** How often garbage collection checks whether there is something to remove. */
  intervalMs: number;
  /** Longest time that garbage collection runs before it yields to network work. */
  sliceMs: number;
  /** Maximum share of the main thread's time for garbage collection, in percent. */
  dutyPercent: number;
  /** A pass begins when this much WAL has become removable. */
  passBytes: number;
  /** If less than `vacuum.passBytes` is removable, a pass begins this long after the previous one. */
  passMs: number;
}

/** The settings of a storage node; a JSON file in production. Relative paths are relative to that file. */
export interface StorageConfig {
  /** The volume that the node was created with. It serves that volume and its branches. */
  volumeId: string;
  /**
   * The branch that replaced `volumeId` as main in a restore, and gets most of the node's memory; '' = none.
   */
  mainVolumeId: string;
  /** Unique among the storage nodes of the volume. */
  nodeId: string;
  /** The node's directory, which contains identity.db, log/, pages/ and node.log. */
  dir: string;
  /** Address to listen on. An address that other machines can reach needs `tls` or `allowPlaintext`. */
  host: string;
  /** Port to listen on; 0 = any free port, which is then written to `readyFile`. */
  port: number;
  /** The file with the cluster's secret, by which members authenticate each other; mode 0600. */
  secretFile: string;
  /**
   * Certificate files. If set, the node uses TLS for all connections, including those to peers, and the
   * certificate must be for `node:<nodeId>`. Required on addresses other than loopback.
   */
  tls: TlsFiles | null;
  /** Allows unencrypted connections on an address that other machines can reach. */
  allowPlaintext: boolean;
  /** Another port, without TLS, for /metrics and /healthz only; null = none. */
  metricsPort: number | null;
  /** The address of that port; 0.0.0.0 means all. It serves plain HTTP to anybody, and accepts no commands. */
  metricsHost: string;
  /**
   * host:port at which others reach this node, if it differs from the address it listens on; '' = the same.
   */
  advertise: string;
  /** The other storage nodes of the volume; used only without a `configuration`. */
  peers: PeerConfig[];
  /** Addresses of other nodes, by id, that override those in the configuration. */
  routes: Routes;
  /**
   * The volume's members, as known to the command that starts the node; null: `peers` and `quorum` apply, and
   * never change.
   */
  configuration: Configuration | null;
  /** The highest generation of the `configuration` that a writer is known to have adopted. */
  settled: number;
  /** Members to ask for the configuration, as host:port; for a node that knows no peer. */
  join: string[];
  quorum: {
    /** Number of copies of the volume. Like the two quorums, it is used only without a `configuration`. */
    voters: number;
    /** Number of nodes that must have WAL on disk before it is committed. */
    write: number;
    /** Number of nodes that must answer before a new writer may begin. */
    read: number;
  };
  pages: PageStoreOptions;
  /** The pool of built pages, which a cluster's nodes and computes on one host share. */
  pool: {
    /**
     * The most that the pool takes; 0 = no pool. null: an eighth of the memory, but at most 4 GiB and a quarter of
     * its file system, and none in a /dev/shm of less than 256 MB. No pool takes more than half of /dev/shm.
     */
    bytes: number | null;
    /**
     * A directory of this account, such as one on persistent memory, in which the pool outlasts a clean stop. null: it
     * is in /dev/shm while the nodes run.
     */
    directory: string | null;
  };
  /** Remote memory: computes on other hosts read the pool through libfabric. This traffic is not encrypted. */
  fabric: {
    /** `verbs` for RDMA hardware, or `tcp`; null = the pool is not served. */
    provider: 'tcp' | 'verbs' | null;
    /** Address to listen on, which computes are told; '' = the node's. For `verbs`, that of the RDMA device. */
    host: string;
    /** Port to listen on; 0 = any free port. */
    port: number;
  };
  ingest: {
    /** Longest time that replay runs before it yields to network work. */
    sliceMs: number;
    /** How much WAL is read for replay at a time. */
    readBytes: number;
    /** How much WAL gathers before it is ingested and its versions are written, unless a read needs them sooner. */
    batchBytes: number;
    /**
     * How long an idle ingest waits for more small commits; up to 50 times as long while they keep arriving.
     */
    lingerMs: number;
  };
  /** How long a page read waits for ingest to reach its LSN before it fails with NODE_BEHIND. */
  readWaitMs: number;
  /**
   * How often a newly connected peer is asked for its status, until it answers. From then on, gossip
   * reports it.
   */
  peerPollMs: number;
  /** A node that lost its disk copies page images from a peer. */
  rebuild: {
    /** Maximum rate at which a node that lost its disk copies pages from a peer; 0 = no limit. */
    bytesPerSecond: number;
    /** Number of pages copied at a time. */
    batchPages: number;
  };
  gossip: {
    /**
     * Time between gossip rounds. Each round probes one member and exchanges updates, which drive catch-up
     * and repair. Ten times as long in idle mode.
     */
    intervalMs: number;
  };
  retention: RetentionConfig;
  vacuum: GcConfig;
  disk: DiskConfig;
  /** A new WAL file is started when the current one exceeds this size. Old WAL is removed in whole files. */
  logFileBytes: number;
  /** Bytes of the newest WAL kept in memory, for ingest and for peers. */
  logCacheBytes: number;
  /**
   * Compares every page image that wal_consistency_checking puts into the WAL with the page replayed here;
   * ingest stops at the first that differs. Meant for tests: every record is then replayed immediately, even
   * if its page is never read. The environment variable AURORA_REDO_VERIFY (on, off) overrides it.
   */
  redoVerify: boolean;
  /** LSNs of records to skip if they cannot be replayed. Their changes are lost. */
  leaveOut: string[];
  scrub: ScrubConfig;
  branches: {
    /**
     * A branch is closed when no compute or command has been connected for this long. It then uses neither
     * memory nor processor time.
     */
    idleMs: number;
  };
  /** Switches with which experiments turn off parts of the design; see docs/research/LAB.md. */
  switches: StorageSwitches;
  /** A user's policy for page images. */
  policies: PolicySettings;
  /** The lowest severity that is logged. */
  logLevel: 'trace' | 'debug' | 'info' | 'warn' | 'error' | 'silent';
  /** The node's log file; '-' = standard output. */
  logFile: string;
  /** A file to which `{"pid", "port"}` is written atomically once the node is serving; '' = none. */
  readyFile: string;
}

export const STORAGE_DEFAULTS = {
  mainVolumeId: '',
  host: '127.0.0.1',
  port: 0,
  advertise: '',
  peers: [],
  routes: {},
  configuration: null,
  settled: 0,
  join: [],
  tls: null,
  allowPlaintext: false,
  metricsPort: null,
  metricsHost: '127.0.0.1',
  quorum: { voters: 3, write: 2, read: 2 },
  pages: {},
  pool: { bytes: null, directory: null },
  fabric: { provider: null, host: '', port: 0 },
  ingest: { sliceMs: 2, readBytes: 1024 * 1024, batchBytes: 4 * 1024 * 1024, lingerMs: 50 },
  readWaitMs: 10_000,
  peerPollMs: 1000,
  rebuild: { bytesPerSecond: 64 * 1024 * 1024, batchPages: 128 },
  gossip: { intervalMs: 1000 },
  // Ten minutes cover any pause of a daemon and any query that a replica may hold up; 1 GiB limits what a
  // bulk load adds in that time.
  retention: { timeMs: 600_000, bytes: 1024 * 1024 * 1024, leaseMs: 60_000, peerMs: 3_600_000 },
  vacuum: {
    enabled: true,
    intervalMs: 5000,
    sliceMs: 2,
    dutyPercent: 10,
    passBytes: 64 * 1024 * 1024,
    passMs: 300_000,
  },
  disk: { reserveBytes: 64 * 1024 * 1024, checkMs: 1000 },
  logFileBytes: 64 * 1024 * 1024,
  logCacheBytes: 32 * 1024 * 1024,
  redoVerify: false,
  leaveOut: [],
  // Once a day; a twentieth of the thread reads some gigabytes of pages in an hour.
  scrub: {
    enabled: true,
    intervalMs: 3_600_000,
    pagesIntervalMs: 86_400_000,
    dutyPercent: 5,
    batchPages: 256,
  },
  branches: { idleMs: 300_000 },
  switches: STORAGE_SWITCHES,
  policies: POLICY_SETTINGS,
  logLevel: 'info',
  logFile: '-',
  readyFile: '',
} as const satisfies Partial<StorageConfig>;

export type StorageConfigInput = Pick<StorageConfig, 'volumeId' | 'nodeId' | 'dir' | 'secretFile'> & {
  [K in keyof StorageConfig]?: K extends
    | 'ingest'
    | 'pool'
    | 'fabric'
    | 'scrub'
    | 'quorum'
    | 'rebuild'
    | 'gossip'
    | 'retention'
    | 'vacuum'
    | 'disk'
    | 'branches'
    | 'switches'
    | 'policies'
    ? Partial<StorageConfig[K]>
    : StorageConfig[K];
};

/** Fills in defaults and checks. Throws USAGE_CONFIG. */
export function storageConfig(input: StorageConfigInput, baseDir = process.cwd()): StorageConfig {
  const config: StorageConfig = {
    ...STORAGE_DEFAULTS,
    ...input,
    peers: [...(input.peers ?? [])],
    configuration: input.configuration ? parseConfiguration(input.configuration) : null,
    join: [...(input.join ?? [])],
    quorum: { ...STORAGE_DEFAULTS.quorum, ...input.quorum },
    ingest: { ...STORAGE_DEFAULTS.ingest, ...input.ingest },
    rebuild: { ...STORAGE_DEFAULTS.rebuild, ...input.rebuild },
    gossip: { ...STORAGE_DEFAULTS.gossip, ...input.gossip },
    retention: { ...STORAGE_DEFAULTS.retention, ...input.retention },
    vacuum: { ...STORAGE_DEFAULTS.vacuum, ...input.vacuum },
    disk: { ...STORAGE_DEFAULTS.disk, ...input.disk },
    pool: { ...STORAGE_DEFAULTS.pool, ...poolEnvironment(), ...input.pool },
    fabric: { ...STORAGE_DEFAULTS.fabric, ...fabricEnvironment(), ...input.fabric },
    scrub: { ...STORAGE_DEFAULTS.scrub, ...input.scrub },
    branches: { ...STORAGE_DEFAULTS.branches, ...input.branches },
    switches: storageSwitches(input.switches, input.volumeId),
    policies: policySettings(input.policies),
    redoVerify: redoVerifySetting(input.redoVerify),
    leaveOut: (input.leaveOut ?? []).map((text) => formatLsn(parseLsn(text))),
  };
  check(typeof config.redoVerify === 'boolean', 'redoVerify', 'true or false');
  for (const key of ['volumeId', 'nodeId', 'dir', 'secretFile', 'host'] as const)
    check(typeof config[key] === 'string' && config[key] !== '', key, 'a non-empty string');
  check(typeof config.mainVolumeId === 'string', 'mainVolumeId', "a volume's id or an empty string");
  check(isPort(config.port), 'port', 'an integer from 0 to 65535');
  check(config.metricsPort === null || isPort(config.metricsPort), 'metricsPort', 'a port number or null');
  check(
    typeof config.metricsHost === 'string' && config.metricsHost !== '',
    'metricsHost',
    'a non-empty string',
  );
  check(typeof config.allowPlaintext === 'boolean', 'allowPlaintext', 'true or false');
  config.tls = tlsFilesOf(config.tls, (file) => path.resolve(baseDir, file));
  requireTls('host', config.host, config.tls, config.allowPlaintext);
  for (const peer of config.peers)
    check(
      typeof peer.id === 'string' &&
        peer.id !== config.nodeId &&
        typeof peer.host === 'string' &&
        isPort(peer.port),
      'peers',
      'a list of other nodes {id, host, port}',
    );
  check(isRoutes(config.routes, isPort), 'routes', 'an object of { host, port } by node id');
  for (const [id, { host }] of Object.entries(config.routes))
    requireTls(`route to ${id}:`, host, config.tls, config.allowPlaintext);
  for (const address of [...config.join, ...(config.advertise === '' ? [] : [config.advertise])])
    check(endpointOf(address) !== null, 'join, advertise', 'addresses HOST:PORT');
  for (const address of config.join)
    requireTls('join:', endpointOf(address)!.host, config.tls, config.allowPlaintext);
  check(Number.isInteger(config.settled) && config.settled >= 0, 'settled', 'a generation');
  for (const peer of config.peers)
    requireTls(`peer ${peer.id}:`, peer.host, config.tls, config.allowPlaintext);
  const { bytesPerSecond, batchPages } = config.rebuild;
  check(
    typeof bytesPerSecond === 'number' && bytesPerSecond >= 0,
    'rebuild.bytesPerSecond',
    'a number of bytes, 0 for no limit',
  );
  check(
    Number.isInteger(batchPages) && batchPages >= 1 && batchPages <= PAGES_MAX,
    'rebuild.batchPages',
    `an integer from 1 to ${PAGES_MAX}`,
  );
  const { voters, write, read } = config.quorum;
  check(
    Number.isInteger(voters) &&
      write <= voters &&
      read <= voters &&
      write + read > voters &&
      2 * write > voters,
    'quorum',
    'such that every two write quorums, and every read and write quorum, share a node',
  );
  for (const [key, value] of [
    ['ingest.sliceMs', config.ingest.sliceMs],
    ['ingest.readBytes', config.ingest.readBytes],
    ['ingest.batchBytes', config.ingest.batchBytes],
    ['readWaitMs', config.readWaitMs],
    ['peerPollMs', config.peerPollMs],
    ['gossip.intervalMs', config.gossip.intervalMs],
    ['retention.timeMs', config.retention.timeMs],
    ['retention.bytes', config.retention.bytes],
    ['retention.leaseMs', config.retention.leaseMs],
    ['retention.peerMs', config.retention.peerMs],
    ['vacuum.intervalMs', config.vacuum.intervalMs],
    ['vacuum.sliceMs', config.vacuum.sliceMs],
    ['vacuum.passBytes', config.vacuum.passBytes],
    ['vacuum.passMs', config.vacuum.passMs],
    ['disk.reserveBytes', config.disk.reserveBytes],
    ['disk.checkMs', config.disk.checkMs],
    ['logFileBytes', config.logFileBytes],
    ['logCacheBytes', config.logCacheBytes],
    ['scrub.intervalMs', config.scrub.intervalMs],
    ['scrub.pagesIntervalMs', config.scrub.pagesIntervalMs],
    ['scrub.dutyPercent', config.scrub.dutyPercent],
    ['branches.idleMs', config.branches.idleMs],
  ] as const)
    check(typeof value === 'number' && value > 0, key, 'a positive number');
  checkPoolSettings(config);
  fitTimers(config);
  const { scrub } = config;
  check(scrub.dutyPercent <= 100, 'scrub.dutyPercent', 'more than 0 and at most 100');
  check(
    Number.isInteger(scrub.batchPages) && scrub.batchPages >= 1 && scrub.batchPages <= PAGES_MAX,
    'scrub.batchPages',
    `an integer from 1 to ${PAGES_MAX}`,
  );
  check(isReplay(config.pages.coalesce), 'pages.coalesce', REPLAY);
  const { dutyPercent, enabled } = config.vacuum;
  check(dutyPercent > 0 && dutyPercent <= 100, 'vacuum.dutyPercent', 'more than 0 and at most 100');
  check(typeof enabled === 'boolean', 'vacuum.enabled', 'true or false');
  for (const key of ['dir', 'secretFile'] as const) config[key] = path.resolve(baseDir, config[key]);
  if (config.logFile !== '-') config.logFile = path.resolve(baseDir, config.logFile);
  if (config.readyFile !== '') config.readyFile = path.resolve(baseDir, config.readyFile);
  return config;
}

/**
 * Caps the durations that are passed to a single timer. The scrub intervals and the history may be of any
 * length.
 */
function fitTimers(config: StorageConfig): void {
  const { ingest, gossip, retention, vacuum, disk } = config;
  config.readWaitMs = timerMs(config.readWaitMs);
  config.peerPollMs = timerMs(config.peerPollMs);
  ingest.lingerMs = timerMs(ingest.lingerMs);
  gossip.intervalMs = timerMs(gossip.intervalMs);
  retention.leaseMs = timerMs(retention.leaseMs);
  vacuum.intervalMs = timerMs(vacuum.intervalMs);
  disk.checkMs = timerMs(disk.checkMs);
}

/** HOST:PORT, [IPV6]:PORT; null when it is neither. */
export function endpointOf(address: string): { host: string; port: number } | null {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:[\]]+)):(\d{1,5})$/.exec(address);
  const port = Number(match?.[3]);
  const host = match?.[1] ?? match?.[2];
  return host !== undefined && port >= 1 && port <= 65_535 ? { host, port } : null;
}

/** The settings that `aurora storage pool` keeps for a host. */
export interface PoolSettings {
  pool: StorageConfig['pool'];
  fabric: StorageConfig['fabric'];
}

export const POOL_BYTES_MIN = 128 * 1024;
const SIZE_UNITS = ['', 'kb', 'mb', 'gb', 'tb'];

/** Throws USAGE_CONFIG. */
export function checkPoolSettings({ pool, fabric }: PoolSettings): void {
  check(
    pool.bytes === null ||
      pool.bytes === 0 ||
      (Number.isSafeInteger(pool.bytes) && pool.bytes >= POOL_BYTES_MIN),
    'pool.bytes',
    'null, 0, or at least 128 kB',
  );
  check(
    pool.directory === null || (typeof pool.directory === 'string' && path.isAbsolute(pool.directory)),
    'pool.directory',
    'null or an absolute path',
  );
  check([null, 'tcp', 'verbs'].includes(fabric.provider), 'fabric.provider', '"tcp", "verbs" or null');
  check(
    typeof fabric.host === 'string' &&
      !['0.0.0.0', '::'].includes(fabric.host) &&
      (isIP(fabric.host) !== 0 || /^[\w.-]*$/.test(fabric.host)),
    'fabric.host',
    'one address of this host, without a port or brackets, or ""',
  );
  check(isPort(fabric.port), 'fabric.port', 'an integer from 0 to 65535');
}

/** What a node that is started now takes in place of the settings that are kept. Throws USAGE_CONFIG. */
export function poolOverrides(): { [G in keyof PoolSettings]: Partial<PoolSettings[G]> } {
  return { pool: poolEnvironment(), fabric: fabricEnvironment() };
}

/** The pool's settings that the environment has. Throws USAGE_CONFIG. */
function poolEnvironment(): Partial<StorageConfig['pool']> {
  const size = process.env['AURORA_POOL_SIZE'];
  const directory = process.env['AURORA_POOL_DIR'];
  const match = /^(\d+)\s*([kmgt]b)?$/.exec(size?.toLowerCase() ?? '');
  if (size && !match && size !== 'auto')
    throw new DbError(
      'USAGE_CONFIG',
      `environment variable AURORA_POOL_SIZE must be a size such as 512MB, auto, or 0 for no pool, not "${size}"`,
    );
  return {
    ...(match && { bytes: Number(match[1]) * 1024 ** SIZE_UNITS.indexOf(match[2] ?? '') }),
    ...(size === 'auto' && { bytes: null }),
    ...(directory && { directory }),
  };
}

/** Throws USAGE_CONFIG. */
function fabricEnvironment(): Partial<StorageConfig['fabric']> {
  const said = process.env['AURORA_FABRIC'];
  if (!said) return {};
  if (said === 'off') return { provider: null };
  if (said === 'tcp' || said === 'verbs') return { provider: said };
  throw new DbError(
    'USAGE_CONFIG',
    `environment variable AURORA_FABRIC must be tcp, verbs or off, not "${said}"`,
  );
}

/** Whether redo_verify is on: as the environment says, else as configured, else off. Throws USAGE_CONFIG. */
export function redoVerifySetting(configured: boolean | undefined): boolean {
  const said = process.env['AURORA_REDO_VERIFY'];
  if (said === undefined || said === '') return configured ?? STORAGE_DEFAULTS.redoVerify;
  if (said === 'on' || said === 'off') return said === 'on';
  throw new DbError(
    'USAGE_CONFIG',
    `environment variable AURORA_REDO_VERIFY must be on or off, not "${said}"`,
  );
}

/**
 * Reads and checks the file. The pool's variables override it, and AURORA_STORAGE_SETTINGS, a JSON object, both.
 * Throws USAGE_CONFIG with the file's name.
 */
export function loadStorageConfig(file: string): StorageConfig {
  let input: StorageConfigInput;
  try {
    input = JSON.parse(readUserText(file)) as StorageConfigInput;
  } catch (cause) {
    throw new DbError(
      'USAGE_CONFIG',
      `cannot read the node's configuration ${file}: ${errorMessage(cause)}`,
      { cause },
    );
  }
  const withPool = overlaid(input, poolOverrides(), GROUPS);
  const all = overlaid(withPool, environmentSettings('AURORA_STORAGE_SETTINGS'), [...GROUPS, 'switches']);
  return storageConfig(all as StorageConfigInput, path.dirname(path.resolve(file)));
}

const GROUPS = [
  'quorum',
  'pages',
  'pool',
  'fabric',
  'ingest',
  'rebuild',
  'gossip',
  'retention',
  'vacuum',
  'disk',
  'scrub',
  'branches',
];

/** Lists the names that are no settings of a node. They are not refused, because another release may have written them. */
export function unknownStorageSettings(given: object): string[] {
  const pages: Record<Exclude<keyof PageStoreOptions, 'images' | 'onPolicyError' | 'guard'>, null> = {
    coalesce: null,
    replay: null,
    blockCacheBytes: null,
    memtableBytes: null,
    maxOpenFiles: null,
    pageCachePages: null,
    relationCacheEntries: null,
    redoContext: null,
    onFault: null,
  };
  const required = { volumeId: '', nodeId: '', dir: '', secretFile: '' };
  const known: Record<keyof StorageConfig, unknown> = { ...STORAGE_DEFAULTS, ...required, pages };
  return unknownSettings(given, known, GROUPS);
}

const REPLAY =
  '{ kind: "eager" }, { kind: "lazy" } or { kind: "background" or "demand", pageDeltas, slruDeltas }';

function isReplay(policy: PageStoreOptions['coalesce']): boolean {
  if (policy === undefined || policy.kind === 'eager' || policy.kind === 'lazy') return true;
  const { kind, pageDeltas, slruDeltas } = policy;
  return (
    ['background', 'demand'].includes(kind) &&
    [pageDeltas, slruDeltas].every((n) => Number.isInteger(n) && n > 0)
  );
}

function isPort(value: unknown): boolean {
  return Number.isInteger(value) && (value as number) >= 0 && (value as number) <= 65535;
}

function check(condition: boolean, key: string, expected: string): void {
  if (!condition)
    throw new DbError('USAGE_CONFIG', `storage node configuration: "${key}" must be ${expected}`);
}
