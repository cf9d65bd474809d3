/** The computes of a local cluster: adding and removing replicas, starting and stopping one compute. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { DbError, fallBackTo, isDbError } from '../../base/errors.js';
import { pollUntil } from '../../base/time/waiting.js';
import { endDaemon } from '../daemons/daemon-process.js';
import type { StartHooks } from '../directory/lock.js';
import { whileStartingIn } from '../daemons/start-turn.js';
import { withCluster, type Context } from '../operation/context.js';
import type { OperationRequest } from '../operation/operation.js';
import { DEFAULT_COMPUTE, type ComputeInfo, type ComputeOptions } from '../records/manifest.js';
import { useSpareSpace } from '../directory/spare-space.js';
import { assertUnassigned, unassignedPort } from '../records/cluster-ports.js';
import { portIsFree } from '../ports.js';
import { startCompute } from '../daemons/start.js';
import { withNodes } from '../connections/node-clients.js';
import { assertHere, computeNamed, withComputes } from '../status/all-computes.js';
import { stopCompute, type StopManner } from '../daemons/stop.js';
import { waitForStop } from '../daemons/stop-progress.js';
import { computeDaemonName, forgetDaemon, computePid } from '../directory/running.js';
import { Cluster } from '../records/cluster.js';
import { computesDirectory } from '../files/compute-directories.js';
import { forgetPointInTime, pointInTimeComputes } from '../records/point-in-time-records.js';
import { certificateCopyPath } from '../../compute/dirs.js';
import { removeFromRoster } from '../../compute/failover/roster.js';
import { fitsSocketPaths } from '../../compute/control/status.js';
import { wakeComputes, wakeHere } from './sleep.js';
import type { ComputeStatus } from '../../compute/control/status.js';

const ASK_MS = 10_000;
const POLL_MS = 100;
/** The maximum number of replicas in one directory. More than this is assumed to be a mistake. */
const REPLICAS_MAX = 64;

export interface AddReplicaOptions
  extends
    OperationRequest,
    Partial<Pick<ComputeOptions, 'failover' | 'priority' | 'settings' | 'cacheBytes'>> {
  name: string;
  /** Default: any free port. */
  port?: number | undefined;
  /** False: the replica is only recorded, and starts with the next start of the cluster. Default: true. */
  start?: boolean;
  hooks?: StartHooks;
}

export interface StartComputeOptions extends OperationRequest {
  name: string;
  /** Fail with USAGE_ROLE if the compute has another role. */
  role?: ComputeInfo['role'] | undefined;
  /** PostgreSQL settings, for this start only. */
  settings?: Record<string, string>;
  hooks?: StartHooks;
}

export interface StopComputeOptions extends OperationRequest, Pick<StopManner, 'mode'> {
  name: string;
}

/**
 * Adds a read replica and starts it; no data is copied. If it cannot start, the cluster stays as it was. If
 * it is not up in time (CLUSTER_TIMEOUT), it stays and comes up by itself. Throws USAGE_COMPUTE_NAME,
 * CLUSTER_COMPUTE_EXISTS, CLUSTER_PORT_IN_USE, CLUSTER_NOT_RUNNING, and its daemon's error.
 */
export async function addReplica(options: AddReplicaOptions): Promise<{ port: number; pid: number | null }> {
  const { name, settings = {}, cacheBytes, start = true } = options;
  const { failover = DEFAULT_COMPUTE.failover, priority = DEFAULT_COMPUTE.priority } = options;
  return whileStartingIn(options, async (context) => {
    const { layout, manifest } = context;
    assertNewName(context, name);
    const { computes, volume } = manifest;
    if (computes.length > REPLICAS_MAX)
      throw new DbError('CLUSTER_COMPUTES', `the cluster has ${computes.length} computes already`);
    if (!fitsSocketPaths(volume.socketDir, name))
      throw new DbError('CLUSTER_DIR', `the path of the socket directory is too long: ${volume.socketDir}`);
    if (start && !(await isRunning(context)))
      throw new DbError('CLUSTER_NOT_RUNNING', `cluster "${layout.root}" is not running`, {
        hint: 'Start it with "aurora start", or add the replica with --no-start.',
      });
    const port = options.port ?? (await unassignedPort(layout.root));
    if (computes.some((compute) => compute.port === port) || !(await portIsFree(port)))
      throw new DbError('CLUSTER_PORT_IN_USE', `port ${port} on 127.0.0.1 is already in use`, {
        hint: 'Choose another one with -p, or none: then any that is free is taken.',
      });
    assertUnassigned(layout.root, port);
    const dir = path.join(computesDirectory(volume, computes), name);
    const compute: ComputeInfo = { name, role: 'replica', port, dir };
    await fs.mkdir(path.dirname(dir), { recursive: true, mode: 0o711 });
    await fs.mkdir(dir, { mode: 0o711 });
    // It gets the primary's idle time, which matters once it has taken over.
    const { suspendAfterMs } = manifest.computeOptions(computes[0]?.name ?? '');
    manifest.addReplica(compute, { failover, priority, settings, cacheBytes, suspendAfterMs });
    if (!start) return { port, pid: null };
    try {
      context.progress('starting the replica: making a data directory from storage');
      const pid = await withNodes(layout.root, 'replica add', (nodes) => {
        nodes.beginIngest();
        return startCompute(context, compute);
      }).catch(fallBackTo(null, 'CLUSTER_TIMEOUT'));
      options.hooks?.signal?.throwIfAborted();
      if (pid !== null) return { port, pid };
    } catch (err) {
      await endDaemon(layout.run, computeDaemonName(name), 'SIGKILL', context.timeoutMs);
      manifest.removeCompute(name);
      forgetDaemon(layout.run, computeDaemonName(name));
      await fs.rm(dir, { recursive: true, force: true });
      throw err;
    }
    throw notInTime(name, `Check it with: aurora status. Remove it with: aurora replica remove ${name}`);
  });
}

/** Throws USAGE_COMPUTE_NAME, CLUSTER_COMPUTE_EXISTS. */
export function assertNewName({ layout, manifest }: Cluster, name: string): void {
  if (!/^[A-Za-z0-9_][A-Za-z0-9_-]{0,31}$/.test(name))
    throw new DbError('USAGE_COMPUTE_NAME', `invalid compute name "${name}"`, {
      hint: 'Use 1 to 32 letters, digits, "-" or "_"; no "-" first.',
    });
  if ([...manifest.computes, ...pointInTimeComputes(layout)].some((compute) => compute.name === name))
    throw new DbError('CLUSTER_COMPUTE_EXISTS', `compute "${name}" already exists`);
}

/**
 * Stops a replica and removes it from the cluster. A lost replica on another host is only removed. Throws
 * CLUSTER_NO_COMPUTE, CLUSTER_PRIMARY, CLUSTER_ELSEWHERE.
 */
export async function removeReplica(options: StopComputeOptions): Promise<void> {
  await withCluster(options, async (context) => {
    const { layout, manifest } = context;
    const isSpread = manifest.volume.network !== undefined;
    if (isSpread && !manifest.computes.some(({ name }) => name === options.name))
      return forgetEverywhere(context, options.name, true);
    const compute = computeNamed(manifest.computes, options.name);
    // The manifest does not know of a successor on another host.
    const known = isSpread ? await withComputes(context, async (_, all) => all) : [compute];
    assertReplica(computeNamed<Pick<ComputeInfo, 'name' | 'role'>>(known, compute.name));
    await stopCompute(context, compute, { mode: options.mode });
    useSpareSpace(layout);
    manifest.removeCompute(compute.name);
    forgetDaemon(layout.run, computeDaemonName(compute.name));
    await fs.rm(compute.dir, { recursive: true, force: true });
    await fs.rm(certificateCopyPath(manifest.volume.socketDir, compute.name), { force: true });
    if (isSpread) await forgetEverywhere(context, compute.name, false);
  });
}

function assertReplica({ name, role }: Pick<ComputeInfo, 'name' | 'role'>): void {
  if (role === 'primary')
    throw new DbError('CLUSTER_PRIMARY', `compute "${name}" is the primary, not a replica`, {
      hint: 'Promote another one first: aurora promote NAME',
    });
}

/** Removes a replica from the list of computes on this host, and on every host whose computes answer. */
function forgetEverywhere(cluster: Cluster, name: string, isElsewhere: boolean): Promise<void> {
  return withComputes(cluster, async (computes, all) => {
    if (isElsewhere) {
      const compute = computeNamed([...all, ...computes.lost(all)], name);
      assertReplica(compute);
      if ((await computes.stillRuns(compute)) || (await computes.sleepsElsewhere(compute)))
        assertHere(compute, 'Remove');
    }
    removeFromRoster(cluster.manifest.volume.socketDir, name);
    const others = all.filter((other) => other.isRunning && !other.isHere && other.name !== name);
    // A host that misses this keeps listing the replica, with the hint to remove it there.
    await Promise.allSettled(
      others.map((other) => computes.ask(other, 'POST', `/forget?name=${name}`, ASK_MS)),
    );
  });
}

/** Throws CLUSTER_MISSING. */
export async function hasCompute(root: string, name: string): Promise<boolean> {
  return Cluster.read(root).computes.some((compute) => compute.name === name);
}

/**
 * Starts one compute in its stored role, or wakes it. Throws CLUSTER_NO_COMPUTE, CLUSTER_RUNNING, and
 * USAGE_ROLE if it does not have the requested role.
 */
export async function startComputeNamed(options: StartComputeOptions): Promise<ComputeInfo> {
  return whileStartingIn(options, async (context) => {
    const { layout, manifest } = context;
    const compute = computeNamed(manifest.computes, options.name);
    if (options.role !== undefined && options.role !== compute.role)
      throw new DbError(
        'USAGE_ROLE',
        compute.role === 'primary'
          ? `compute "${compute.name}" is the primary, not a replica`
          : `compute "${compute.name}" is a replica, not the primary`,
        { hint: 'Another one becomes the primary by: aurora promote NAME' },
      );
    if (await wakeHere(manifest.volume, compute.name, context.timeoutMs)) return compute;
    if (computePid(layout, compute.name) !== null)
      throw new DbError('CLUSTER_RUNNING', `compute "${compute.name}" is already running`);
    await startCompute(context, compute, { settings: options.settings }).catch((err: unknown) => {
      throw isDbError(err, 'CLUSTER_TIMEOUT') ? notInTime(compute.name, 'Check it with: aurora status') : err;
    });
    manifest.setAutostart(manifest.volume.autostart ?? { settings: {} });
    return compute;
  });
}

function notInTime(name: string, hint: string): DbError {
  return new DbError('CLUSTER_TIMEOUT', `compute "${name}" did not start in time`, {
    hint: `It continues to start. ${hint}`,
  });
}

/** Throws CLUSTER_NO_COMPUTE, CLUSTER_NOT_RUNNING, CLUSTER_TIMEOUT. */
export async function stopComputeNamed(options: StopComputeOptions): Promise<void> {
  await withCluster(options, async (context) => {
    const { layout, manifest } = context;
    const past = pointInTimeComputes(layout).find(({ name }) => name === options.name);
    if (past) {
      await stopCompute(context, past, { mode: options.mode });
      return forgetPointInTime(layout, past);
    }
    if (manifest.volume.network && !manifest.computes.some(({ name }) => name === options.name))
      return stopElsewhere(context, options);
    const compute = computeNamed(manifest.computes, options.name);
    if (manifest.computes.every(({ name }) => name === compute.name || computePid(layout, name) === null))
      manifest.setAutostart(undefined);
    if (!(await stopCompute(context, compute, { mode: options.mode })))
      throw new DbError('CLUSTER_NOT_RUNNING', `compute "${compute.name}" is not running`);
  });
}

/**
 * Stops a compute on another host. There is no pid to watch, so it counts as stopped when it says so or no
 * longer answers.
 */
function stopElsewhere(context: Context, { name, mode = 'fast' }: StopComputeOptions): Promise<void> {
  return withComputes(context, async (computes, all) => {
    const compute = computeNamed([...all, ...computes.lost(all)], name);
    // Only a running daemon accepts requests from another host.
    if (!compute.isRunning && !(await wakeComputes(context, computes, [compute])))
      throw new DbError('CLUSTER_NOT_RUNNING', `compute "${compute.name}" is not running`);
    await computes.ask(compute, 'POST', `/stop?mode=${mode}`, ASK_MS);
    const isDown = async (): Promise<boolean> =>
      !(await computes.list()).some((one) => one.name === compute.name && one.isRunning);
    const status = (ms: number): Promise<ComputeStatus> => computes.ask(compute, 'GET', '/status', ms);
    if (await waitForStop((ms) => pollUntil(isDown, ms, POLL_MS), status, context)) return;
    throw new DbError('CLUSTER_TIMEOUT', `compute "${compute.name}" does not shut down`, {
      hint: 'Try again with "-m immediate".',
    });
  });
}

/**
 * Whether a compute is running on any host. A cluster without computes counts as running if its storage nodes
 * are.
 */
function isRunning(cluster: Cluster): Promise<boolean> {
  return withComputes(
    cluster,
    async (computes, all) => computes.isPrimaryAsleep || all.some((compute) => compute.isRunning),
  );
}
