/** Starts this host's daemons that are not running: storage nodes, then the primary, then replicas. */
import { controlSocketPath } from '../../compute/control/status.js';
import { withCluster, type Context } from '../operation/context.js';
import type { Operation, OperationRequest } from '../operation/operation.js';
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
import { whileStartingHere } from './start-turn.js';
import { keepSpareSpace } from '../directory/spare-space.js';
import { hostSettings } from './host-settings.js';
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
const DEVELOPMENT_HISTORY = { timeMs: 7 * 86_400_000, bytes: 4 * 2 ** 30 };

export interface StartOptions extends OperationRequest {
  /** Main starts without the branches that were running before. */
  skipsBranches?: boolean;
  /** Listen on this port from now on. */
  port?: number | undefined;
  /** Listen on these addresses from now on. */
  network?: Network | null;
  /** Only the address to listen on was given, so one that was chosen for other hosts stays. */
  keepsAdvertise?: boolean;
  /**
   * Fires when the caller stops waiting. The remaining daemons are still spawned, and finish starting on
   * their own.
   */
  enough?: AbortSignal | undefined;
  /** The superuser's new name, if it was renamed. It is stored once a login with it has succeeded. */
  superuser?: string | undefined;
  /** The directory of PostgreSQL's programs from now on, for all branches of this major version. */
  pgBindir?: string | undefined;
  /** False: return once the compute's process runs; it continues to start by itself. Default: true. */
  wait?: boolean;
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
  hooks?: StartHooks;
}

type Start = StartOptions & Context & { readonly wait: boolean };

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
  return withCluster(options, async (context) => {
    const { layout, manifest, timeoutMs, progress } = context;
    const { enough, hooks, wait = true } = options;
    if (options.pgBindir !== undefined) await storeBindir(layout.root, options.pgBindir);
    const start = (): Promise<Started> =>
      whileStartingHere(layout, { ...context, hooks }, () =>
        startMissing({ ...options, ...context, wait }),
      ).catch((err: unknown) => {
        const isKnown = isDbError(err, 'CLUSTER_RUNNING') || (isDbError(err, 'CLUSTER_DENIED') && err.hint);
        throw (isKnown ? null : unwritableForStart(layout, manifest)) ?? err;
      });
    if (manifest.volume.isBranch) assertHomeRuns(layout);
    if (manifest.volume.isBranch || options.skipsBranches) return start();
    const startBranches = (wait: boolean): Promise<boolean> =>
      autostartBranches(manifest, { wait, progress, signal: hooks?.signal }, (root, settings) =>
        startCluster({ root, settings, timeoutMs, enough, wait, hooks }),
      );
    let started: Started;
    try {
      started = await start();
    } catch (err) {
      if (isDbError(err, 'CLUSTER_TIMEOUT')) await startBranches(false);
      if (isDbError(err) && /^(?:CLUSTER_TIMEOUT|COMPUTE_)/.test(err.code))
        for (const line of await whyRestoreWaits(manifest)) progress(line);
      if (!isDbError(err, 'CLUSTER_RUNNING') || manifest.standing !== 'here' || !(await startBranches(wait)))
        throw err;
      return alreadyStarted(options.root);
    }
    await startBranches(wait);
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

async function startMissing(options: Start): Promise<Started> {
  const { layout, manifest, progress } = options;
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
    const { volume } = manifest;
    const { superuser = volume.superuser } = options;
    if (waitsForHosts(options)) {
      await startStorage(options, started);
      return { port: null, computePid: null };
    }
    const [compute] = manifest.computes;
    const runs = compute ? computePid(layout, compute.name) : null;
    if (!compute || runs !== null) {
      const socket = compute && controlSocketPath(volume.socketDir, compute.name);
      const isStopping = socket !== undefined && (await storesUnlogged(socket));
      const storage = await startStorage(options, started);
      if (isStopping) {
        // The stop may have been waiting for these storage nodes.
        await finishStop(runs!, socket, options);
        return await startMissing(options);
      }
      const replicas = await startReplicas(options);
      if (storage !== 'nothing' || replicas) return { port: compute?.port ?? null, computePid: runs };
      throw new DbError('CLUSTER_RUNNING', `cluster "${layout.root}" is already running`, {
        hint: `Check it with: aurora status -D ${shellWord(layout.root)}`,
      });
    }
    await warnOfMovedPrograms(volume, progress);
    const { current } = computeDirs(compute.dir, volume.socketDir, compute.name);
    // A daemon that was killed a moment ago may have left a PostgreSQL that still holds the port.
    await evictFormerPostgres(current, volume.socketDir, compute.port, {
      info: () => progress('waiting for the former PostgreSQL to end'),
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
    if (!volume.isBranch) dropSpare = spawnSpare(layout, computeDaemonName(compute.name));
    const inTime = (await startStorage(options, started)) !== 'late';
    progress('starting the compute: electing an epoch, making a data directory from storage');
    const waits = options.wait && inTime;
    const autostart = { settings: options.settings ?? {} };
    let pid: number;
    try {
      pid = await spawnCompute(options, { ...compute, port }, { ...options, wait: waits });
      if (options.wait && !inTime) throw notInTime(layout);
    } catch (err) {
      if (!isDbError(err, 'CLUSTER_TIMEOUT')) throw err;
      manifest.setAutostart(autostart);
      await startReplicas({ ...options, wait: false });
      throw notInTime(layout);
    }
    manifest.setAutostart(autostart);
    if (waits && superuser !== manifest.volume.superuser) manifest.setSuperuser(superuser);
    await startReplicas(options);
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
function waitsForHosts({ manifest, progress }: Context): boolean {
  if (manifest.volume.isBranch || !manifest.cluster.isSpread) return false;
  const [restore] = localMembers(manifest).flatMap(({ dir }) => loadPendingRestore(dir) ?? []);
  const awaited = restore && awaitedHosts(restore, manifest.stored.configuration);
  if (!awaited || awaited.members.length === 0) return false;
  progress(awaitedText(awaited));
  if (awaited.obstacle === null) return false;
  progress(
    `the primary cannot start yet: ${awaited.obstacle}. Run "aurora start" again when the hosts have joined`,
  );
  return true;
}

export function notInTime({ root }: Pick<ClusterLayout, 'root'>): DbError {
  return new DbError('CLUSTER_TIMEOUT', 'server did not start in time', {
    hint: `It continues to start. Check it with: aurora status -D ${shellWord(root)}`,
  });
}

/**
 * Starts the replicas that are not running. A failure is only a warning, and the others still start. Returns
 * false if none was started.
 */
async function startReplicas(options: Start): Promise<boolean> {
  const { layout, manifest, progress } = options;
  const down = manifest.computes.filter(
    ({ name, role }) => role === 'replica' && computePid(layout, name) === null,
  );
  if (down.length > 0)
    progress(`starting replica${down.length > 1 ? 's' : ''} ${down.map((c) => c.name).join(', ')}`);
  const results = await Promise.allSettled(
    down.map((compute) => startCompute(options, compute, { ...options, logFile: undefined })),
  );
  // An interrupted start has killed them itself.
  const isInterrupted = options.hooks?.signal?.aborted;
  for (const result of results)
    if (result.status === 'rejected' && !isInterrupted) progress(`warning: ${withHint(result.reason)}`);
  return results.some((result) => result.status === 'fulfilled');
}

interface ComputeStart extends Pick<
  StartOptions,
  'wait' | 'enough' | 'superuser' | 'logFile' | 'settings' | 'asBefore' | 'isTrial'
> {
  /** It has no TCP port and no link to its socket, and does not sleep. */
  isPrivate?: boolean;
  /** A stop that is recorded meanwhile stays recorded. */
  isRestart?: boolean;
}

/** Starts one compute of the cluster. Throws CLUSTER_PORT_IN_USE, and its daemon's error. */
export async function startCompute(
  context: Context,
  compute: ComputeInfo,
  options: ComputeStart = {},
): Promise<number> {
  const { volume } = context.manifest;
  const { current } = computeDirs(compute.dir, volume.socketDir, compute.name);
  await evictFormerPostgres(current, volume.socketDir, compute.port, { info: () => undefined });
  if (!options.isPrivate) {
    await assertPortFree(compute.port, `Stop the server that uses it; compute "${compute.name}" needs it.`);
    linkSocket(context.layout, volume, compute.port);
  }
  return spawnCompute(context, compute, options);
}

async function spawnCompute(context: Context, compute: ComputeInfo, options: ComputeStart): Promise<number> {
  const { layout, manifest, timeoutMs } = context;
  const { volume } = manifest;
  const { isPrivate, isRestart, wait = true, enough } = options;
  const name = computeDaemonName(compute.name);
  const tls = await memberTls(layout, volume, `compute:${compute.name}`);
  const config = {
    ...computeConfig(context, compute, tls, options),
    ...(isPrivate && { tcp: false, suspendAfterMs: null }),
  };
  if (volume.isBranch) await writeDestinations(volume.socketDir, branchRules(layout.root).allowed);
  const spec = { ...placeOf(layout, name), config, isUnrecorded: isPrivate ?? isRestart };
  return (await startDaemon({ kind: 'compute', ...spec }, timeoutMs, wait ? 'ready' : 'spawned', enough)).pid;
}

function placeOf(layout: ClusterLayout, name: string): Record<'name' | 'runDir' | 'logFile', string> {
  return { name, runDir: layout.run, logFile: daemonLogFile(layout, name) };
}

/**
 * Starts the storage nodes that are not running. If no node is running, ports that other programs have taken
 * are replaced. `late` means that too few nodes are up for commits, but more are still starting.
 */
async function startStorage(options: Start, started: string[]): Promise<'nothing' | 'started' | 'late'> {
  const { layout, manifest, progress, warn, enough } = options;
  const { volume } = manifest;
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
      const port = await freePort(host);
      manifest.setNodePort(node.id, port);
      // Only then can a firewall or a token name the port.
      if (volume.network)
        warn(`warning: port ${node.port} is in use, so storage node ${node.id} moves to ${port}`);
    }
  }
  const down = localMembers(manifest).filter((node) => !isRunning(node));
  if (down.length > 0)
    progress(`starting storage node${down.length > 1 ? 's' : ''} ${down.map((n) => n.id).join(', ')}`);
  const results = await Promise.allSettled(down.map((node) => startStorageNode(options, node, { enough })));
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
    if (!enough?.aborted || !isLate(failure)) progress(`warning: ${withHint(failure.reason)}`);
  if (without((result) => result.status === 'rejected') < volume.writeQuorum) return 'late';
  return results.some((result) => result.status === 'fulfilled' || isLate(result)) ? 'started' : 'nothing';
}

/** Returns the members whose directories are on this host. */
function localMembers({ stored }: Manifest): StorageNodeInfo[] {
  const members = new Set(stored.membership.members.map(({ id }) => id));
  return stored.storageNodes.filter((node) => node.dir !== '' && members.has(node.id));
}

/** Starts one storage node of the cluster. */
export async function startStorageNode(
  context: Cluster & Pick<Operation, 'timeoutMs'>,
  node: StorageNodeInfo,
  { enough, isRestart = false }: Pick<ComputeStart, 'enough' | 'isRestart'> = {},
): Promise<number> {
  const { layout, manifest, timeoutMs } = context;
  assertNodeDirectory(node);
  recordWalDirectory(node.dir);
  const tls = await memberTls(layout, manifest.volume, `node:${node.id}`, hostNames(node.host));
  const config = storageConfig(context, node, tls);
  const spec = { ...placeOf(layout, storageDaemonName(node.id)), config, isUnrecorded: isRestart };
  return (await startDaemon({ kind: 'storage', ...spec }, timeoutMs, 'ready', enough)).pid;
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
  { layout, manifest }: Cluster,
  node: StorageNodeInfo,
  tls: TlsFiles | null,
): Record<string, unknown> {
  const { volume } = manifest;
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
  { layout, manifest, timeoutMs }: Context,
  compute: ComputeInfo,
  tls: TlsFiles | null,
  options: ComputeStart,
): Record<string, unknown> {
  const { volume } = manifest;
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
    superuser: options.superuser ?? volume.superuser,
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
    electTimeoutMs: timeoutMs,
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
