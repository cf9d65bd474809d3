/** Starts this host's daemons that are not running: storage nodes, then the primary, then replicas. */
import { controlSocketPath } from '../../compute/control/status.js';
import { finishStop, storesUnlogged } from './stop-progress.js';
import { existsSync } from 'node:fs';
import { computeDirs } from '../../compute/dirs.js';
import { writeDestinations } from '../../compute/outbound.js';
import { evictFormerPostgres } from '../../postgres/former.js';
import { DbError, isDbError, withHint } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import { votersOf } from '../../engine/quorum/index.js';
import { MAIN } from '../../storage/branch-row.js';
import { redoVerifySetting } from '../../storage/config.js';
import { needsAllPages } from '../../storage/fetch/source-file.js';
import { loadPendingRestore } from '../../storage/import/pending-restore.js';
import { recordWalDirectory } from '../../storage/wal-directory.js';
import { awaitedHosts, awaitedText } from './awaited-hosts.js';
import { endDaemon, spawnSpare, startDaemon, cancelPendingRestart } from './daemon-process.js';
import { daemonLogFile, homeOfBranch, type ClusterLayout } from '../directory/layout.js';
import { branchRules } from '../records/branch-rules.js';
import { asLenders, lendersOf } from '../records/lenders.js';
import { clearUpPointInTime } from '../records/point-in-time-records.js';
import type { StartHooks } from '../directory/lock.js';
import type { ComputeInfo, Manifest, StorageNodeInfo, VolumeInfo } from '../records/manifest.js';
import { whileStartingHere } from '../files/new-place.js';
import { keepSpareSpace } from '../directory/spare-space.js';
import { hostSettings } from '../records/host-settings.js';
import { keptPoolSettings } from '../records/pool-settings.js';
import { bindHost, listenAddresses, withFormerAdvertise, type Network } from '../network.js';
import { freePort, portIsFree, assertPortFree } from '../ports.js';
import { lostAddress, moveToNetwork } from './move-to-network.js';
import { hostNames } from '../tls/certificates.js';
import { shellWord } from '../../base/shell-word.js';
import { memberTls } from '../tls/access.js';
import { sslSettings } from '../tls/ssl-file.js';
import { addressText } from '../../net/routes.js';
import type { TlsFiles } from '../../net/security/tls.js';
import { storageDaemonName, computeDaemonName, computePid, storagePid } from '../directory/running.js';
import { Cluster } from '../records/cluster.js';
import { assertUnassigned } from '../records/cluster-ports.js';
import { linkSocket } from '../files/socket-links.js';
import { restoringNode, whyRestoreWaits } from './needed-backups.js';
import { autostartBranches } from './autostart.js';
import { storeBindir, unwritableForStart, warnOfMovedPrograms } from './start-needs.js';
import { lastStartOf } from './last-start.js';

/** A command can be undone only while its beginning is in the history: after a weekend, or after it has loaded a dump. */
export const DEVELOPMENT_HISTORY = { timeMs: 7 * 86_400_000, bytes: 4 * 2 ** 30 };

export interface StartOptions {
  root: string;
  /** Listen on this port from now on. */
  port?: number | undefined;
  /** Listen on these addresses from now on. */
  network?: Network | null;
  /** Only the address to listen on was given, so one that was chosen for other hosts stays. */
  keepsAdvertise?: boolean;
  timeoutMs: number;
  /**
   * Fires when the caller stops waiting. The remaining daemons are still spawned, and finish starting on
   * their own.
   */
  enough?: AbortSignal | undefined;
  /** The superuser's new name, if it was renamed. It is stored once a login with it has succeeded. */
  superuser?: string | undefined;
  /** The directory of PostgreSQL's programs from now on, for all branches of this major version. */
  pgBindir?: string | undefined;
  /** False: return once the compute's process runs; it continues to start by itself. */
  wait: boolean;
  /** PostgreSQL's log goes here instead of the compute's own directory. */
  logFile?: string | undefined;
  /** Settings for PostgreSQL's command line (-o "-c name=value"). */
  settings?: Record<string, string>;
  /** These computes get the settings and the log file of their last start instead. */
  asBefore?: readonly Pick<ComputeInfo, 'name'>[] | undefined;
  /** See ComputeConfig. */
  isTrial?: boolean;
  /** Turns redo_verify on or off from now on. Storage nodes that are already running are not affected. */
  redoVerify?: boolean | undefined;
  /**
   * A record that storage nodes skip from now on if they cannot replay it. Nodes that are already running are
   * not affected.
   */
  leaveOut?: Lsn | undefined;
  progress?: (line: string) => void;
  hooks?: StartHooks;
}

/** Both null on a host that has storage nodes only, and while a restore waits for other hosts. */
export interface Started {
  readonly port: number | null;
  readonly computePid: number | null;
}

/**
 * Starts whatever is not running on this host: storage nodes first, then the computes, then the branches that
 * were running before (autostart.ts). If that fails, the daemons that it started are stopped again. Throws
 * CLUSTER_MISSING, CLUSTER_BUSY, CLUSTER_PORT_IN_USE, CLUSTER_RUNNING (if everything is running), and a
 * daemon's error. After CLUSTER_TIMEOUT all daemons have been spawned and continue to start, as with pg_ctl.
 */
export async function startCluster(options: StartOptions): Promise<Started> {
  return Cluster.use(options.root, async ({ layout, manifest }) => {
    if (options.pgBindir !== undefined) await storeBindir(layout, manifest, options.pgBindir);
    const start = (): Promise<Started> =>
      whileStartingHere(layout, options, () => startMissing(layout, manifest, options)).catch(
        (err: unknown) => {
          const isKnown = isDbError(err, 'CLUSTER_RUNNING') || (isDbError(err, 'CLUSTER_DENIED') && err.hint);
          throw (isKnown ? null : unwritableForStart(layout, manifest)) ?? err;
        },
      );
    if (manifest.volume.isBranch) {
      assertHomeRuns(layout);
      return start();
    }
    const { timeoutMs, enough, progress } = options;
    const startBranches = (wait: boolean): Promise<boolean> =>
      autostartBranches(manifest, { wait, progress, signal: options.hooks?.signal }, (root, settings) =>
        startCluster({ root, settings, timeoutMs, enough, wait }),
      );
    let started: Started;
    try {
      started = await start();
    } catch (err) {
      if (isDbError(err, 'CLUSTER_TIMEOUT')) await startBranches(false);
      if (isDbError(err) && /^(?:CLUSTER_TIMEOUT|COMPUTE_)/.test(err.code))
        for (const line of await whyRestoreWaits(manifest)) progress?.(line);
      if (
        !isDbError(err, 'CLUSTER_RUNNING') ||
        manifest.standing !== 'here' ||
        !(await startBranches(options.wait))
      )
        throw err;
      return alreadyStarted(options.root);
    }
    await startBranches(options.wait);
    return started;
  });
}

/** The result of a start that has found the primary running. */
export function alreadyStarted(root: string): Started {
  return Cluster.use(root, ({ layout, manifest }) => {
    const [primary] = manifest.computes;
    return { port: primary?.port ?? null, computePid: primary ? computePid(layout, primary.name) : null };
  });
}

/** A branch has only computes, so its cluster's storage nodes must be running. Throws CLUSTER_NOT_RUNNING. */
function assertHomeRuns(branch: ClusterLayout): void {
  const home = homeOfBranch(branch);
  Cluster.use(home, ({ layout, manifest }) => {
    if (manifest.storageNodes.some(({ id, dir }) => dir === '' || storagePid(layout, id) !== null)) return;
    throw new DbError('CLUSTER_NOT_RUNNING', `cluster "${home}" is not running`, {
      hint: `Its storage nodes serve its branches. Start it with: aurora start -D ${shellWord(home)}`,
    });
  });
}

async function startMissing(
  layout: ClusterLayout,
  manifest: Manifest,
  options: StartOptions,
): Promise<Started> {
  const started: string[] = [];
  let dropSpare: (() => void) | undefined;
  try {
    if (!manifest.volume.isBranch) keepSpareSpace(layout);
    await memberTls(layout, manifest.volume, 'tool'); // renewed with the others
    await clearUpPointInTime(layout);
    const former = options.keepsAdvertise ? manifest.volume.network : undefined;
    if (options.network) await moveToNetwork(layout, manifest, withFormerAdvertise(options.network, former));
    const lost = await lostAddress(layout, manifest);
    if (lost) throw lost;
    if (options.redoVerify && restoringNode(manifest)) throw needsAllPages();
    if (options.redoVerify !== undefined) manifest.setRedoVerify(options.redoVerify);
    if (options.leaveOut !== undefined) manifest.addLeftOut(formatLsn(options.leaveOut));
    const { superuser = manifest.volume.superuser } = options;
    const volume = { ...manifest.volume, superuser };
    if (waitsForHosts(manifest, options)) {
      await startStorage(layout, manifest, volume, options, started);
      return { port: null, computePid: null };
    }
    const [compute] = manifest.computes;
    const runs = compute ? computePid(layout, compute.name) : null;
    if (!compute || runs !== null) {
      const socket = compute && controlSocketPath(volume.socketDir, compute.name);
      const isStopping = socket !== undefined && (await storesUnlogged(socket));
      const storage = await startStorage(layout, manifest, volume, options, started);
      if (isStopping) {
        // The stop may have been waiting for these storage nodes.
        await finishStop(runs!, socket, options);
        return await startMissing(layout, manifest, options);
      }
      const replicas = await startReplicas(layout, manifest, volume, options);
      if (storage !== 'nothing' || replicas) return { port: compute?.port ?? null, computePid: runs };
      throw new DbError('CLUSTER_RUNNING', `cluster "${layout.root}" is already running`, {
        hint: `Check it with: aurora status -D ${shellWord(layout.root)}`,
      });
    }
    await warnOfMovedPrograms(volume, options.progress);
    const { current } = computeDirs(compute.dir, volume.socketDir, compute.name);
    // A daemon that was killed a moment ago may have left a PostgreSQL that still holds the port.
    await evictFormerPostgres(current, volume.socketDir, compute.port, {
      info: () => options.progress?.('waiting for the former PostgreSQL to end'),
    });
    const port = options.port ?? compute.port;
    await assertPortFree(
      port,
      'Stop the server that uses it, or start with another port: aurora start -p PORT',
    );
    if (port !== compute.port) {
      assertUnassigned(layout.root, port);
      manifest.setComputePort(compute.name, port);
    }
    linkSocket(layout, volume, port);
    const name = computeDaemonName(compute.name);
    if (!volume.isBranch) dropSpare = spawnSpare(layout, name);
    const inTime = (await startStorage(layout, manifest, volume, options, started)) !== 'late';
    options.progress?.('starting the compute: electing an epoch, making a data directory from storage');
    const tls = await memberTls(layout, volume, `compute:${compute.name}`);
    const config = computeConfig(layout, manifest, volume, { ...compute, port }, tls, options);
    await giveDestinations(layout, volume);
    const spec = {
      kind: 'compute',
      name,
      runDir: layout.run,
      logFile: daemonLogFile(layout, name),
      config,
    } as const;
    const waits = options.wait && inTime;
    const autostart = { settings: options.settings ?? {} };
    let pid: number;
    try {
      ({ pid } = await startDaemon(spec, options.timeoutMs, waits ? 'ready' : 'spawned', options.enough));
      if (options.wait && !inTime) throw notInTime(layout);
    } catch (err) {
      if (!isDbError(err, 'CLUSTER_TIMEOUT')) throw err;
      manifest.setAutostart(autostart);
      await startReplicas(layout, manifest, volume, { ...options, wait: false });
      throw notInTime(layout);
    }
    manifest.setAutostart(autostart);
    if (waits && superuser !== manifest.volume.superuser) manifest.setSuperuser(superuser);
    await startReplicas(layout, manifest, volume, options);
    return { port, computePid: pid };
  } catch (err) {
    if (isDbError(err, 'CLUSTER_TIMEOUT')) throw err;
    for (const name of started.reverse()) await endDaemon(layout.run, name, 'SIGTERM', 10_000);
    throw err;
  } finally {
    dropSpare?.();
  }
}

/** Whether no compute can start yet, on the first host of a restore on several. Reports the missing hosts. */
function waitsForHosts(manifest: Manifest, { progress }: StartOptions): boolean {
  if (manifest.volume.isBranch || !manifest.cluster.isSpread) return false;
  const [restore] = localMembers(manifest).flatMap(({ dir }) => loadPendingRestore(dir) ?? []);
  const awaited = restore && awaitedHosts(restore, manifest.stored.configuration);
  if (!awaited || awaited.members.length === 0) return false;
  progress?.(awaitedText(awaited));
  if (awaited.obstacle === null) return false;
  progress?.(
    `the primary cannot start yet: ${awaited.obstacle}. Run "aurora start" again when the hosts have joined`,
  );
  return true;
}

function notInTime({ root }: ClusterLayout): DbError {
  return new DbError('CLUSTER_TIMEOUT', 'server did not start in time', {
    hint: `It continues to start. Check it with: aurora status -D ${shellWord(root)}`,
  });
}

/**
 * Starts the replicas that are not running. A failure is only a warning, and the others still start. Returns
 * false if none was started.
 */
async function startReplicas(
  layout: ClusterLayout,
  manifest: Manifest,
  volume: VolumeInfo,
  options: StartOptions,
): Promise<boolean> {
  const down = manifest.computes.filter(
    ({ name, role }) => role === 'replica' && computePid(layout, name) === null,
  );
  if (down.length > 0)
    options.progress?.(`starting replica${down.length > 1 ? 's' : ''} ${down.map((c) => c.name).join(', ')}`);
  const results = await Promise.allSettled(
    down.map((compute) =>
      startCompute(layout, manifest, volume, compute, { ...options, logFile: undefined }),
    ),
  );
  // An interrupted start has killed them itself.
  const isInterrupted = options.hooks?.signal?.aborted;
  for (const result of results)
    if (result.status === 'rejected' && !isInterrupted)
      options.progress?.(`warning: ${withHint(result.reason)}`);
  return results.some((result) => result.status === 'fulfilled');
}

/**
 * Starts one compute of the cluster. `isPrivate`: it has no TCP port and no link to its socket, and does not
 * sleep. `isRestart`: a stop that is recorded meanwhile stays recorded. Throws CLUSTER_PORT_IN_USE, and its daemon's error.
 */
export async function startCompute(
  layout: ClusterLayout,
  manifest: Manifest,
  volume: VolumeInfo,
  compute: ComputeInfo,
  options: Pick<StartOptions, 'timeoutMs' | 'wait' | 'enough' | 'logFile' | 'settings' | 'asBefore'> & {
    isPrivate?: boolean;
    isRestart?: boolean;
  },
): Promise<number> {
  const { current } = computeDirs(compute.dir, volume.socketDir, compute.name);
  await evictFormerPostgres(current, volume.socketDir, compute.port, { info: () => undefined });
  if (!options.isPrivate) {
    await assertPortFree(compute.port, `Stop the server that uses it; compute "${compute.name}" needs it.`);
    linkSocket(layout, volume, compute.port);
  }
  const name = computeDaemonName(compute.name);
  const tls = await memberTls(layout, volume, `compute:${compute.name}`);
  const config = {
    ...computeConfig(layout, manifest, volume, compute, tls, options),
    ...(options.isPrivate && { tcp: false, suspendAfterMs: null }),
  };
  await giveDestinations(layout, volume);
  const isUnrecorded = options.isPrivate ?? options.isRestart;
  const { pid } = await startDaemon(
    { kind: 'compute', name, runDir: layout.run, logFile: daemonLogFile(layout, name), config, isUnrecorded },
    options.timeoutMs,
    options.wait ? 'ready' : 'spawned',
    options.enough,
  );
  return pid;
}

async function giveDestinations({ root }: ClusterLayout, { isBranch, socketDir }: VolumeInfo): Promise<void> {
  if (isBranch) await writeDestinations(socketDir, branchRules(root).allowed);
}

/**
 * Starts the storage nodes that are not running. If no node is running, ports that other programs have taken
 * are replaced. `late` means that too few nodes are up for commits, but more are still starting.
 */
async function startStorage(
  layout: ClusterLayout,
  manifest: Manifest,
  volume: VolumeInfo,
  options: StartOptions,
  started: string[],
): Promise<'nothing' | 'started' | 'late'> {
  const isRunning = (node: StorageNodeInfo): boolean => storagePid(layout, node.id) !== null;
  const ours = localMembers(manifest);
  for (const { id } of ours) await cancelPendingRestart(layout.run, storageDaemonName(id));
  if (!ours.some(isRunning)) {
    for (const node of ours) {
      const host = bindHost(volume.network, node.host);
      if (await portIsFree(node.port, host)) continue;
      // Nodes on other hosts would keep trying its old port.
      if (ours.length < manifest.storageNodes.length)
        throw new DbError('CLUSTER_PORT_IN_USE', `port ${node.port} on ${host} is already in use`, {
          hint: `Stop the program that holds it: storage node ${node.id} is known to other hosts by it.`,
        });
      manifest.setNodePort(node.id, await freePort(host));
    }
  }
  const down = localMembers(manifest).filter((node) => !isRunning(node));
  if (down.length > 0)
    options.progress?.(
      `starting storage node${down.length > 1 ? 's' : ''} ${down.map((n) => n.id).join(', ')}`,
    );
  const results = await Promise.allSettled(
    down.map((node) => startStorageNode(layout, manifest, volume, node, options.timeoutMs, options.enough)),
  );
  const isLate = (result: PromiseSettledResult<number>): boolean =>
    result.status === 'rejected' && isDbError(result.reason, 'CLUSTER_TIMEOUT');
  down.forEach((node, i) => {
    if (results[i]!.status === 'fulfilled' || isLate(results[i]!)) started.push(storageDaemonName(node.id));
  });
  const failures = results.filter((r) => r.status === 'rejected');
  // The cluster can do without a node, but not without a write quorum.
  const voters = votersOf(manifest.configuration);
  const without = (isOut: (result: PromiseSettledResult<number>) => boolean): number =>
    voters.length - down.filter((node, i) => isOut(results[i]!) && voters.includes(node.id)).length;
  if (without((result) => result.status === 'rejected' && !isLate(result)) < volume.writeQuorum)
    throw failures.find((failure) => !isLate(failure))!.reason;
  for (const failure of failures)
    if (!options.enough?.aborted || !isLate(failure))
      options.progress?.(`warning: ${withHint(failure.reason)}`);
  if (without((result) => result.status === 'rejected') < volume.writeQuorum) return 'late';
  return results.some((result) => result.status === 'fulfilled' || isLate(result)) ? 'started' : 'nothing';
}

/** Returns the members whose directories are on this host. */
function localMembers({ stored }: Manifest): StorageNodeInfo[] {
  const members = new Set(stored.membership.members.map(({ id }) => id));
  return stored.storageNodes.filter((node) => node.dir !== '' && members.has(node.id));
}

/** Starts one storage node of the cluster. `isRestart`: as for startCompute(). */
export async function startStorageNode(
  layout: ClusterLayout,
  manifest: Manifest,
  volume: VolumeInfo,
  node: StorageNodeInfo,
  timeoutMs: number,
  enough?: AbortSignal,
  isRestart = false,
): Promise<number> {
  assertNodeDirectory(node);
  recordWalDirectory(node.dir);
  const name = storageDaemonName(node.id);
  const tls = await memberTls(layout, volume, `node:${node.id}`, hostNames(node.host));
  const config = storageConfig(layout, manifest, volume, node, tls);
  const { pid } = await startDaemon(
    {
      kind: 'storage',
      name,
      runDir: layout.run,
      logFile: daemonLogFile(layout, name),
      config,
      isUnrecorded: isRestart,
    },
    timeoutMs,
    'ready',
    enough,
  );
  return pid;
}

/** Throws CLUSTER_NODE_MISSING. */
export function assertNodeDirectory(node: StorageNodeInfo): void {
  if (!existsSync(node.dir)) {
    throw new DbError(
      'CLUSTER_NODE_MISSING',
      `storage node ${node.id}: its directory ${node.dir} does not exist`,
      {
        hint: `Mount its disk. If the data is lost, create the directory, and the node is rebuilt at its start; or run: aurora storage replace ${node.id}`,
      },
    );
  }
}

/** The configuration of a storage node's daemon. */
export function storageConfig(
  layout: ClusterLayout,
  manifest: Manifest,
  volume: VolumeInfo,
  node: StorageNodeInfo,
  tls: TlsFiles | null,
): Record<string, unknown> {
  const { firstVolume, mainId, historyMs, isForDevelopment } = manifest.cluster;
  const { volumeId } = firstVolume;
  return {
    volumeId,
    ...(mainId !== volumeId && { mainVolumeId: mainId }),
    nodeId: node.id,
    dir: node.dir,
    host: bindHost(volume.network, node.host),
    port: node.port,
    ...(volume.network && { advertise: addressText(node) }),
    secretFile: layout.secret,
    tls,
    configuration: firstVolume.configuration,
    settled: firstVolume.membership.settled,
    redoVerify: volume.redoVerify ?? false,
    leaveOut: volume.leaveOut ?? [],
    ...(historyMs !== undefined && { retention: { timeMs: historyMs } }),
    ...(isForDevelopment && { retention: DEVELOPMENT_HISTORY }),
    ...keptPoolSettings(volume.isBranch ? homeOfBranch(layout) : layout.root),
    ...logLevel(),
  };
}

/** The configuration of a compute's daemon. */
export function computeConfig(
  layout: ClusterLayout,
  manifest: Manifest,
  volume: VolumeInfo,
  compute: ComputeInfo,
  tls: TlsFiles | null,
  options: Pick<StartOptions, 'timeoutMs' | 'logFile' | 'settings' | 'asBefore' | 'isTrial'>,
): Record<string, unknown> {
  const own = manifest.computeOptions(compute.name);
  const isAsBefore = options.asBefore?.some(({ name }) => name === compute.name);
  const last = isAsBefore ? lastStartOf(layout, compute.name) : null;
  const settings = last ? (last.startOptions ?? last.settings) : options.settings;
  const { logFile } = last ?? options;
  const branch = volume.isBranch ? branchRules(layout.root) : null;
  const others = manifest.computes.filter(({ name }) => name !== compute.name);
  return {
    volumeId: volume.volumeId,
    name: compute.name,
    role: compute.role,
    failover: { enabled: own.failover, priority: own.priority },
    // With other computes there may have been a failover that this one does not know of.
    yields: manifest.computes.length > 1 || volume.network !== undefined,
    ...(branch && { ofBranch: true, isMasked: branch.isMasked }),
    lenders: [
      ...asLenders(others, branch?.name ?? MAIN, volume),
      ...(branch ? lendersOf(homeOfBranch(layout), volume.volumeId) : []),
    ],
    ...(options.isTrial && { isTrial: true }),
    ...(manifest.cluster.isForDevelopment && { keepsPassword: !branchRules(layout.root).hasOwnPassword }),
    dir: compute.dir,
    socketDir: volume.socketDir,
    host: listenAddresses(volume.network),
    ...(volume.network && { advertise: volume.network.advertise }),
    port: compute.port,
    secretFile: layout.secret,
    tls,
    configuration: manifest.configuration,
    superuser: volume.superuser,
    postgresMajor: volume.postgresMajor,
    pgBindir: volume.pgBindir,
    pgBindirs: volume.pgBindirs,
    runAs: volume.runAs,
    settings: {
      ...checkingSettings(volume),
      ...sslSettings(layout, volume),
      ...hostSettings(layout, volume),
      ...settings,
      ...own.settings,
    },
    startOptions: settings ?? {},
    cacheBytes: own.cacheBytes ?? volume.cacheBytes ?? null,
    ...(own.suspendAfterMs !== undefined && { suspendAfterMs: own.suspendAfterMs }),
    electTimeoutMs: options.timeoutMs,
    resetsFile: layout.resets,
    copiedFile: layout.copied,
    followDir: layout.follow,
    ...logLevel(),
    ...(logFile === undefined ? {} : { postgresLog: logFile }),
  };
}

/** AURORA_LOG_LEVEL: the log level of daemons that start now. */
function logLevel(): { logLevel?: string } {
  const level = process.env['AURORA_LOG_LEVEL'];
  return level === undefined || level === '' ? {} : { logLevel: level };
}

/** Without page images in the WAL, redo_verify has nothing to compare with. */
function checkingSettings(volume: VolumeInfo): Record<string, string> {
  return redoVerifySetting(volume.redoVerify) ? { wal_consistency_checking: 'all' } : {};
}
