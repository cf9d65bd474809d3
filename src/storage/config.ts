/** The storage node's configuration file: its fields, defaults and checks. */
import { isIP } from 'node:net';
import path from 'node:path';
import {
  checked,
  defaultsOf,
  environmentSettings,
  environmentWord,
  fileSettings,
  forTimer,
  groupsOf,
  overlaid,
  setting,
  unknownSettings,
  wrongSetting,
  type Given,
  type Values,
} from '../base/daemon/settings.js';
import { DbError } from '../base/errors.js';
import {
  ABSOLUTE_PATH,
  BOOLEAN,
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
  type Rule,
} from '../base/rules.js';
import { formatLsn, parseLsn } from '../engine/lsn.js';
import { storageSwitches, STORAGE_SWITCHES, type StorageSwitches } from '../engine/lab/switches.js';
import type { PageStoreOptions } from '../engine/pages/types.js';
import { POLICY_SETTINGS, policySettings, type PolicySettings } from '../engine/policies/settings.js';
import { PAGES_MAX } from '../net/messages.js';
import { routesWith } from '../net/routes.js';
import { parseConfiguration } from '../engine/quorum/membership.js';
import { requireTls, tlsFilesOf, type TlsFiles } from '../net/security/tls.js';
import type { Configuration } from '../engine/quorum/types.js';

export interface PeerConfig {
  id: string;
  host: string;
  port: number;
}

const SOURCE = 'storage node configuration';
const MIB = 1024 * 1024;
export const POOL_BYTES_MIN = 128 * 1024;

const PORT = whole(0, 65_535);
const TIMER = forTimer(POSITIVE);
const POOL_SIZE = number(
  '0, or at least 128 kB',
  (n) => n === 0 || (Number.isSafeInteger(n) && n >= POOL_BYTES_MIN),
);
const PERCENT = 'more than 0 and at most 100';
const isPercent = (n: number): boolean => n > 0 && n <= 100;
const listOf = <T>(given: readonly T[] | null): T[] => [...(given ?? [])];
const LSNS: Rule<string[]> = {
  ...rule('a list of LSNs', (all) => all === null || Array.isArray(all)),
  read: (all) => listOf(all).map((at) => formatLsn(parseLsn(at))),
};
const isOneAddress = (host: string): boolean =>
  !['0.0.0.0', '::'].includes(host) && (/^[\w.-]*$/.test(host) || isIP(host) !== 0);

const SETTINGS = {
  /** The volume that the node was created with. It serves that volume and its branches. */
  volumeId: NOT_EMPTY,
  /** The branch that replaced `volumeId` as main in a restore, and gets most of the node's memory; '' = none. */
  mainVolumeId: setting(TEXT, ''),
  /** Unique among the storage nodes of the volume. */
  nodeId: NOT_EMPTY,
  /** The node's directory, which contains identity.db, log/, pages/ and node.log. */
  dir: NOT_EMPTY,
  /** Address to listen on. An address that other machines can reach needs `tls` or `allowPlaintext`. */
  host: setting(NOT_EMPTY, '127.0.0.1'),
  /** Port to listen on; 0 = any free port, which is then written to `readyFile`. */
  port: setting(PORT, 0),
  /** The file with the cluster's secret, by which members authenticate each other; mode 0600. */
  secretFile: NOT_EMPTY,
  /**
   * Certificate files. If set, the node uses TLS for all connections, including those to peers, and the
   * certificate must be for `node:<nodeId>`. Required on addresses other than loopback.
   */
  tls: setting(unchecked<TlsFiles | null>(), null),
  /** Allows unencrypted connections on an address that other machines can reach. */
  allowPlaintext: setting(BOOLEAN, false),
  /** Another port, without TLS, for /metrics and /healthz only; null = none. */
  metricsPort: setting(orNull(PORT), null),
  /** The address of that port; 0.0.0.0 means all. It serves plain HTTP to anybody, and accepts no commands. */
  metricsHost: setting(NOT_EMPTY, '127.0.0.1'),
  /** host:port at which others reach this node, if it differs from the address it listens on; '' = the same. */
  advertise: setting(
    rule<string>('"" or an address HOST:PORT', (to) => to === '' || endpointOf(to) !== null),
    '',
  ),
  /** The other storage nodes of the volume; used only without a `configuration`. */
  peers: setting(unchecked<PeerConfig[]>(listOf), []),
  /** Addresses of other nodes, by id, that override those in the configuration. */
  routes: setting(routesWith(PORT), {}),
  /**
   * The volume's members, as known to the command that starts the node; null: `peers` and `quorum` apply, and
   * never change.
   */
  configuration: setting(
    unchecked<Configuration | null>((it) => (it ? parseConfiguration(it) : null)),
    null,
  ),
  /** The highest generation of the `configuration` that a writer is known to have adopted. */
  settled: setting(whole(0), 0),
  /** Members to ask for the configuration, as host:port; for a node that knows no peer. */
  join: setting(unchecked<string[]>(listOf), []),
  quorum: {
    /** Number of copies of the volume. Like the two quorums, it is used only without a `configuration`. */
    voters: setting(whole(1), 3),
    /** Number of nodes that must have WAL on disk before it is committed. */
    write: setting(unchecked<number>(), 2),
    /** Number of nodes that must answer before a new writer may begin. */
    read: setting(unchecked<number>(), 2),
  },
  pages: setting(unchecked<PageStoreOptions>(), {}),
  /** The pool of built pages, which a cluster's nodes and computes on one host share. */
  pool: {
    /**
     * The most that the pool takes; 0 = no pool. null: an eighth of the memory, but at most 4 GiB and a quarter of
     * its file system, and none in a /dev/shm of less than 256 MB. No pool takes more than half of /dev/shm.
     */
    bytes: setting(orNull(POOL_SIZE), null),
    /**
     * A directory of this account, such as one on persistent memory, in which the pool outlasts a clean stop. null: it
     * is in /dev/shm while the nodes run.
     */
    directory: setting(orNull(ABSOLUTE_PATH), null),
  },
  /** Remote memory: computes on other hosts read the pool through libfabric. This traffic is not encrypted. */
  fabric: {
    /** `verbs` for RDMA hardware, or `tcp`; null = the pool is not served. */
    provider: setting(orNull(oneOf(['tcp', 'verbs'])), null),
    /** Address to listen on, which computes are told; '' = the node's. For `verbs`, that of the RDMA device. */
    host: setting(text('one address of this host, without a port or brackets, or ""', isOneAddress), ''),
    /** Port to listen on; 0 = any free port. */
    port: setting(PORT, 0),
  },
  ingest: {
    /** Longest time that replay runs before it yields to network work. */
    sliceMs: setting(POSITIVE, 2),
    /** How much WAL is read for replay at a time. */
    readBytes: setting(POSITIVE, MIB),
    /** How much WAL gathers before it is ingested and its versions are written, unless a read needs them sooner. */
    batchBytes: setting(POSITIVE, 4 * MIB),
    /** How long an idle ingest waits for more small commits; up to 50 times as long while they keep arriving. */
    lingerMs: setting(forTimer(unchecked()), 50),
  },
  /** How long a page read waits for ingest to reach its LSN before it fails with NODE_BEHIND. */
  readWaitMs: setting(TIMER, 10_000),
  /** How often a newly connected peer is asked for its status, until it answers. From then on, gossip reports it. */
  peerPollMs: setting(TIMER, 1000),
  /** A node that lost its disk copies page images from a peer. */
  rebuild: {
    /** Maximum rate at which a node that lost its disk copies pages from a peer; 0 = no limit. */
    bytesPerSecond: setting(
      number('a number of bytes, 0 for no limit', (n) => n >= 0),
      64 * MIB,
    ),
    /** Number of pages copied at a time. */
    batchPages: setting(whole(1, PAGES_MAX), 128),
  },
  gossip: {
    /**
     * Time between gossip rounds. Each round probes one member and exchanges updates, which drive catch-up
     * and repair. Ten times as long in idle mode.
     */
    intervalMs: setting(TIMER, 1000),
  },
  /** How much history a node keeps. `aurora storage configure` overrides the first two settings. */
  retention: {
    // Ten minutes cover any pause of a daemon, and any query that a replica may hold up.
    /** How long history is kept, counted in the node's running time and limited by `retention.bytes`. A new cluster sets a day. */
    timeMs: setting(POSITIVE, 600_000),
    /** Maximum bytes of WAL kept as history, and for peers that are behind. */
    bytes: setting(POSITIVE, 1024 * MIB),
    /** History is kept for a compute that has renewed its lease within this time. */
    leaseMs: setting(TIMER, 60_000),
    /** How long WAL is kept for a peer that cannot be reached. */
    peerMs: setting(POSITIVE, 3_600_000),
  },
  vacuum: {
    /** Whether garbage collection removes history that is beyond the retention and that no compute needs. */
    enabled: setting(BOOLEAN, true),
    /** How often garbage collection checks whether there is something to remove. */
    intervalMs: setting(TIMER, 5000),
    /** Longest time that garbage collection runs before it yields to network work. */
    sliceMs: setting(POSITIVE, 2),
    /** Maximum share of the main thread's time for garbage collection, in percent. */
    dutyPercent: setting(rule<number>(PERCENT, isPercent), 10),
    /** A pass begins when this much WAL has become removable. */
    passBytes: setting(POSITIVE, 64 * MIB),
    /** If less than `vacuum.passBytes` is removable, a pass begins this long after the previous one. */
    passMs: setting(POSITIVE, 300_000),
  },
  disk: {
    /**
     * The node stops accepting WAL when fewer bytes than this are free. The reserve is for its own metadata,
     * for garbage collection, and for the operator who frees space.
     */
    reserveBytes: setting(POSITIVE, 64 * MIB),
    /** How often the free space is checked; ten times less often in idle mode. */
    checkMs: setting(TIMER, 1000),
  },
  /** A new WAL file is started when the current one exceeds this size. Old WAL is removed in whole files. */
  logFileBytes: setting(POSITIVE, 64 * MIB),
  /** Bytes of the newest WAL kept in memory, for ingest and for peers. */
  logCacheBytes: setting(POSITIVE, 32 * MIB),
  /**
   * Compares every page image that wal_consistency_checking puts into the WAL with the page replayed here;
   * ingest stops at the first that differs. Meant for tests: every record is then replayed immediately, even
   * if its page is never read. The environment variable AURORA_REDO_VERIFY (on, off) overrides it.
   */
  redoVerify: setting(BOOLEAN, false),
  /** LSNs of records to skip if they cannot be replayed. Their changes are lost. */
  leaveOut: setting(LSNS, []),
  scrub: {
    /**
     * Whether the node regularly reads its WAL and pages to find damage, and compares its pages with those of
     * its peers.
     */
    enabled: setting(unchecked<boolean>(), true),
    /** Time between two passes over the WAL. */
    intervalMs: setting(POSITIVE, 3_600_000),
    /** Time between two passes over the pages. */
    pagesIntervalMs: setting(POSITIVE, 86_400_000),
    // A twentieth of the thread reads some gigabytes of pages in an hour.
    /** Maximum share of the main thread's time for a pass over the pages, in percent. */
    dutyPercent: setting(number(PERCENT, isPercent), 5),
    /** Number of pages compared at a time. */
    batchPages: setting(whole(1, PAGES_MAX), 256),
  },
  branches: {
    /**
     * A branch is closed when no compute or command has been connected for this long. It then uses neither
     * memory nor processor time.
     */
    idleMs: setting(POSITIVE, 300_000),
  },
  /** Switches with which experiments turn off parts of the design; see docs/research/LAB.md. */
  switches: setting(unchecked<StorageSwitches>(), STORAGE_SWITCHES),
  /** A user's policy for page images. */
  policies: setting(unchecked<PolicySettings>(policySettings), POLICY_SETTINGS),
  /** The lowest severity that is logged. */
  logLevel: setting(unchecked<'trace' | 'debug' | 'info' | 'warn' | 'error' | 'silent'>(), 'info'),
  /** The node's log file; '-' = standard output. */
  logFile: setting(unchecked<string>(), '-'),
  /** A file to which `{"pid", "port"}` is written atomically once the node is serving; '' = none. */
  readyFile: setting(unchecked<string>(), ''),
};

/** The settings of a storage node; a JSON file in production. Relative paths are relative to that file. */
export type StorageConfig = Values<typeof SETTINGS>;
export type DiskConfig = StorageConfig['disk'];
export type ScrubConfig = StorageConfig['scrub'];
export type RetentionConfig = StorageConfig['retention'];
export type GcConfig = StorageConfig['vacuum'];

type Needed = 'volumeId' | 'nodeId' | 'dir' | 'secretFile';
export type StorageConfigInput = Pick<StorageConfig, Needed> &
  Omit<Given<typeof SETTINGS>, 'switches' | 'policies'> & {
    switches?: Partial<StorageSwitches>;
    policies?: Partial<PolicySettings>;
  };

export const STORAGE_DEFAULTS: Omit<StorageConfig, Needed> = defaultsOf(SETTINGS);
const GROUPS = [...groupsOf(SETTINGS), 'pages'];

/** Fills in defaults and checks. Throws USAGE_CONFIG. */
export function storageConfig(input: StorageConfigInput, baseDir = process.cwd()): StorageConfig {
  const { pool, fabric } = poolOverrides();
  const given = {
    ...input,
    pool: { ...pool, ...input.pool },
    fabric: { ...fabric, ...input.fabric },
    redoVerify: redoVerifySetting(input.redoVerify),
  };
  const config = checked(SETTINGS, given, SOURCE);
  config.switches = storageSwitches(input.switches, config.volumeId);
  config.tls = tlsFilesOf(config.tls, (file) => path.resolve(baseDir, file));
  checkAddresses(config);
  const { voters, write, read } = config.quorum;
  if (!(write <= voters && read <= voters && write + read > voters && 2 * write > voters))
    throw wrongSetting(
      SOURCE,
      'quorum',
      'such that every two write quorums, and every read and write quorum, share a node',
    );
  if (!isReplay(config.pages.coalesce)) throw wrongSetting(SOURCE, 'pages.coalesce', REPLAY);
  for (const key of ['dir', 'secretFile'] as const) config[key] = path.resolve(baseDir, config[key]);
  if (config.logFile !== '-') config.logFile = path.resolve(baseDir, config.logFile);
  if (config.readyFile !== '') config.readyFile = path.resolve(baseDir, config.readyFile);
  return config;
}

function checkAddresses(config: StorageConfig): void {
  const secure = (what: string, host: string): void =>
    requireTls(what, host, config.tls, config.allowPlaintext);
  secure('host', config.host);
  for (const { id, host, port } of config.peers) {
    if (typeof id !== 'string' || id === config.nodeId || typeof host !== 'string' || !PORT.accepts(port))
      throw wrongSetting(SOURCE, 'peers', 'a list of other nodes {id, host, port}');
    secure(`peer ${id}:`, host);
  }
  for (const [id, { host }] of Object.entries(config.routes)) secure(`route to ${id}:`, host);
  for (const member of config.join.map(endpointOf)) {
    if (!member) throw wrongSetting(SOURCE, 'join', 'a list of addresses HOST:PORT');
    secure('join:', member.host);
  }
}

/** HOST:PORT, [IPV6]:PORT; null when it is neither. */
export function endpointOf(address: string): { host: string; port: number } | null {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:[\]]+)):(\d{1,5})$/.exec(address);
  const port = Number(match?.[3]);
  const host = match?.[1] ?? match?.[2];
  return host !== undefined && port >= 1 && port <= 65_535 ? { host, port } : null;
}

/** The settings that `aurora storage pool` keeps for a host. */
export type PoolSettings = Pick<StorageConfig, 'pool' | 'fabric'>;

/** Throws USAGE_CONFIG. */
export function checkPoolSettings(settings: PoolSettings): void {
  checked({ pool: SETTINGS.pool, fabric: SETTINGS.fabric }, settings, SOURCE);
}

const SIZE_UNITS = ['', 'kb', 'mb', 'gb', 'tb'];

/** What a node that is started now takes in place of the settings that are kept. Throws USAGE_CONFIG. */
export function poolOverrides(): { [G in keyof PoolSettings]: Partial<PoolSettings[G]> } {
  const size = process.env['AURORA_POOL_SIZE'];
  const directory = process.env['AURORA_POOL_DIR'];
  const match = /^(\d+)\s*([kmgt]b)?$/.exec(size?.toLowerCase() ?? '');
  if (size && !match && size !== 'auto')
    throw new DbError(
      'USAGE_CONFIG',
      `environment variable AURORA_POOL_SIZE must be a size such as 512MB, auto, or 0 for no pool, not "${size}"`,
    );
  const pool = {
    ...(match && { bytes: Number(match[1]) * 1024 ** SIZE_UNITS.indexOf(match[2] ?? '') }),
    ...(size === 'auto' && { bytes: null }),
    ...(directory && { directory }),
  };
  const provider = environmentWord('AURORA_FABRIC', ['tcp', 'verbs', 'off']);
  return { pool, fabric: provider ? { provider: provider === 'off' ? null : provider } : {} };
}

/** Whether redo_verify is on: as the environment says, else as configured, else off. Throws USAGE_CONFIG. */
export function redoVerifySetting(configured: boolean | undefined): boolean {
  const said = environmentWord('AURORA_REDO_VERIFY', ['on', 'off']);
  return said ? said === 'on' : (configured ?? STORAGE_DEFAULTS.redoVerify);
}

/**
 * Reads and checks the file. The pool's variables override it, and AURORA_STORAGE_SETTINGS, a JSON object, both.
 * Throws USAGE_CONFIG with the file's name.
 */
export function loadStorageConfig(file: string): StorageConfig {
  const withPool = overlaid(fileSettings(file), poolOverrides(), GROUPS);
  const all = overlaid(withPool, environmentSettings('AURORA_STORAGE_SETTINGS'), [...GROUPS, 'switches']);
  return storageConfig(all as StorageConfigInput, path.dirname(path.resolve(file)));
}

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
  return unknownSettings(given, { ...SETTINGS, pages }, GROUPS);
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
