/**
 * The step of a restore in place or an upgrade that changes main: it stops the computes in the cluster's directory, gives
 * the name "main" to another branch, and starts them again. They keep their ports, sockets and logs. The
 * former main remains as an ordinary branch.
 */
import { removeLastPrimary } from '../../compute/failover/last-primary.js';
import { DbError, errorMessage } from '../../engine/errors.js';
import { ensureDirectory, stopComputes } from '../branches/branch-directory.js';
import { assertUnused } from '../branches/delete.js';
import { changeBranches } from '../branches/hosts.js';
import type { Branch } from '../branches/registry.js';
import { endDaemon } from '../daemons/daemon-process.js';
import { startCluster, startStorageNode } from '../daemons/start.js';
import { stopCompute, warnOfLoss } from '../daemons/stop.js';
import type { Cluster } from '../directory/cluster.js';
import { branchDirectory } from '../directory/layout.js';
import { computePid, storageDaemonName, storagePid } from '../directory/running.js';
import { copyNodeSettings } from '../hosts/members/node-settings.js';
import { assertNotFollowing } from '../status/mode.js';
import { OtherHosts } from './other-hosts.js';
import { putAside, takeOver, type TakenOver } from '../branches/take-over.js';
import type { ComputeInfo } from '../directory/manifest.js';

const STOP_MS = 30_000;

interface Stopped {
  /** Those that are to run afterwards. */
  readonly computes: readonly ComputeInfo[];
  /** Called just before the names are exchanged. Throws if main has been written to since the stop. */
  assertIdle(): Promise<void>;
  /** See TakeOverOptions. */
  readonly isContinued: boolean;
}

export interface MainOptions {
  readonly next: Branch;
  /** The new name of the current main. */
  readonly aside: string;
  /** Set if the caller has stopped the computes. */
  readonly stopped?: Stopped;
  /** Set if `next` is to follow a server on this timeline. `prepare` then takes the place of takeOver(). */
  readonly following?: { readonly timeline: number; prepare(): Promise<void> };
  /** Applies to the stop and to the start separately. */
  readonly timeoutMs: number;
  readonly progress: (line: string) => void;
}

/**
 * The caller holds the lock for changes. In the result, `running` means that the server was running, and has
 * been started again. Throws CLUSTER_*, RESTORE_HOSTS, RESTORE_TOO_FEW, and what startCluster throws.
 */
export async function changeMain(
  cluster: Cluster,
  options: MainOptions,
): Promise<TakenOver & { running: boolean; startedAtMs: number }> {
  const { next, aside, stopped, following, timeoutMs, progress } = options;
  const { layout, manifest } = cluster;
  const { root } = layout;
  const { volume } = manifest;
  const formerId = volume.volumeId;
  if (!following) await assertNotFollowing(root, 'replace main');
  const asideDirectory = await ensureDirectory(root, formerId);
  const nextDirectory = branchDirectory(layout, next.volumeId);
  await assertUnused(nextDirectory);
  const others = await OtherHosts.find(cluster);
  await stopComputes(nextDirectory);
  const isContinued = stopped?.isContinued ?? false;
  await following?.prepare();
  const taken = following
    ? { timeline: following.timeline, notice: [] }
    : await takeOver({ home: root, next, replacedId: formerId, isContinued, timeoutMs });
  const running = stopped?.computes ?? (await stopRunning(cluster, options));
  // This must happen before anybody can start it as a branch. With several hosts, its primary may still be
  // running. And an upgrade that fails must leave it as it was.
  const isPutAside = !others && !stopped;
  if (isPutAside) await putAside(asideDirectory, timeoutMs, progress);
  try {
    await stopped?.assertIdle();
    await changeBranches(root, (registry) => registry.setMain({ ...next, timeline: taken.timeline }, aside));
  } catch (err) {
    await start(cluster, running, options);
    throw err;
  }
  progress(`the previous state is kept as branch "${aside}"`);
  const startedAtMs = await completeChange(cluster, {
    formerId,
    running,
    others,
    isPutAside,
    timeoutMs,
    progress,
  });
  return { ...taken, running: running.length > 0 || others?.isRunning === true, startedAtMs };
}

interface Exchanged extends Pick<MainOptions, 'timeoutMs' | 'progress'> {
  readonly formerId: string;
  /** The computes of this host that are to run. */
  readonly running: readonly ComputeInfo[];
  readonly others: OtherHosts | null;
  readonly isPutAside: boolean;
}

/** The steps after the names are exchanged, which may be repeated. Returns performance.now() of when the server ran. */
export async function completeChange(cluster: Cluster, options: Exchanged): Promise<number> {
  const { formerId, running, others, isPutAside, timeoutMs, progress } = options;
  const { layout, manifest } = cluster;
  const asideDirectory = branchDirectory(layout, formerId);
  // The former volume's epochs are meaningless in this one.
  if (manifest.computes.every(({ name }) => computePid(layout, name) === null))
    removeLastPrimary(manifest.volume.socketDir);
  try {
    const startHere = (): Promise<void> => start(cluster, running, options);
    await (others?.resume({ running, start: startHere, asideDirectory, timeoutMs, progress }) ?? startHere());
    const startedAtMs = performance.now();
    if (!others) await restartNodes(cluster, timeoutMs);
    return startedAtMs;
  } finally {
    if (!isPutAside) await putAside(asideDirectory, timeoutMs, progress);
    // Do this even if the start failed: main has changed, and must not run without backups.
    await copyNodeSettings(layout.root, formerId).catch((err: unknown) =>
      progress(`warning: the settings of history and backups were not copied: ${errorMessage(err)}`),
    );
  }
}

async function stopRunning(cluster: Cluster, { timeoutMs, progress }: MainOptions): Promise<ComputeInfo[]> {
  const { layout, manifest } = cluster;
  const running = manifest.computes.filter(({ name }) => computePid(layout, name) !== null);
  await warnOfLoss(cluster, { warn: progress, timeoutMs });
  if (running.length > 0) progress('stopping the server');
  const mode = { mode: 'fast', timeoutMs, wait: true } as const;
  await Promise.all(running.map((compute) => stopCompute(layout, manifest.volume, compute, mode)));
  return running;
}

async function start(
  { layout }: Cluster,
  computes: readonly ComputeInfo[],
  { timeoutMs, progress }: Pick<MainOptions, 'timeoutMs' | 'progress'>,
): Promise<void> {
  if (computes.some(({ name }) => computePid(layout, name) === null))
    await startCluster({ root: layout.root, timeoutMs, wait: true, settings: {}, progress });
}

/**
 * Runs `work` with this host's storage nodes. Those of a stopped cluster are started for it, and stopped
 * again.
 */
export async function withStorage<T>(
  { layout, manifest }: Cluster,
  timeoutMs: number,
  work: () => Promise<T>,
): Promise<T> {
  const here = manifest.storageNodes.filter(({ dir }) => dir !== '');
  if (here.some(({ id }) => storagePid(layout, id) !== null)) return work();
  try {
    for (const node of here) await startStorageNode(layout, manifest, manifest.volume, node, timeoutMs);
    return await work();
  } finally {
    for (const { id } of here) await endDaemon(layout.run, storageDaemonName(id), 'SIGTERM', STOP_MS);
  }
}

/**
 * Restarts the storage nodes of a single-host cluster. They learn from their configuration which volume is
 * main, and give it most of their memory. They restart one at a time, so clients notice nothing as long as
 * there is a node to spare.
 */
async function restartNodes({ layout, manifest }: Cluster, timeoutMs: number): Promise<void> {
  for (const node of manifest.storageNodes) {
    if (node.dir === '' || storagePid(layout, node.id) === null) continue;
    if (!(await endDaemon(layout.run, storageDaemonName(node.id), 'SIGTERM', STOP_MS)))
      throw new DbError('CLUSTER_TIMEOUT', `storage node ${node.id} does not shut down`);
    await startStorageNode(layout, manifest, manifest.volume, node, timeoutMs);
  }
}
