/**
 * Stops a cluster's daemons on this host, in one of PostgreSQL's three modes: computes first, then storage
 * nodes.
 */
import { readFileSync, unlinkSync } from 'node:fs';
import path from 'node:path';
import { removePoolOf } from '../../storage/pool-files.js';
import { DbError, hasErrno, isDbError, withHint } from '../../base/errors.js';
import { votersOf } from '../../engine/quorum/index.js';
import { controlSocketPath, type ComputeStatus } from '../../compute/control/status.js';
import { stopFailurePath } from '../../compute/dirs.js';
import { unlessAbsentNow } from '../../base/absent-files.js';
import { withCluster, type Context } from '../operation/context.js';
import { operationOf, type Operation, type OperationRequest, type Say } from '../operation/operation.js';
import { recordAutostart } from './autostart.js';
import { warnOfUnarchived } from './backup-warning.js';
import { controlRequest } from './control-client.js';
import { endDaemon } from './daemon-process.js';
import { forgetReader, readersIn } from '../records/backup-readers.js';
import {
  ENDED_MOVED,
  endFormerDaemons,
  findDaemons,
  restorePidFiles,
  type FoundDaemon,
} from '../files/find-daemons.js';
import { branchLayouts, clusterLayout, type ClusterLayout } from '../directory/layout.js';
import type { VolumeInfo } from '../records/manifest.js';
import { forgetPointInTime, pointInTimeComputes } from '../records/point-in-time-records.js';
import { untilStopped } from '../../base/time/waiting.js';
import { gone } from '../../base/daemon/pid-file.js';
import { signalTo } from '../../base/daemon/signals.js';
import { recordUnwanted, wantedIn } from '../../base/daemon/wanted-file.js';
import {
  computeDaemonName,
  storageDaemonName,
  runningProcess,
  computePid,
  isStorageActive,
} from '../directory/running.js';
import { Cluster } from '../records/cluster.js';
import { stopUnlisted } from './unlisted.js';
import { FULL_BYTES, hasLessFree, useSpareSpace } from '../directory/spare-space.js';
import { untilComputeGone } from './stop-progress.js';
import type { StopMode } from '../../postgres/process.js';
import { pause } from '../../base/timers.js';

const ASK_MS = 10_000;
const ASK_IMMEDIATE_MS = 2000;
/** An immediate stop takes the postmaster at most 5 s, after which it kills its backends. */
const IMMEDIATE_MS = 10_000;
/** Time that a stopping primary gets to reconnect to the storage nodes of other hosts. */
const NO_QUORUM_MS = 2000;
/** The longest that replicas wait for the primary's stop. It is less than they would need to take over. */
const PRIMARY_FIRST_MS = 3000;

export interface StopManner {
  /** Default: fast. */
  mode?: StopMode;
  /** False: only signal the computes. The storage nodes then run until a stop that waits. Default: true. */
  wait?: boolean;
}

export interface StopOptions extends OperationRequest, StopManner {
  /** Returns the name of the branch in a directory, for its messages. */
  nameOfBranch?: (root: string) => string;
  /** The storage nodes run until it returns. It is called once all computes have stopped. */
  beforeStorage?: (() => Promise<void>) | undefined;
}

/**
 * Stops the computes in the given mode, then the storage nodes. Throws CLUSTER_NOT_RUNNING if nothing is
 * running, and CLUSTER_TIMEOUT if the server does not shut down in time (it continues to shut down, as with
 * pg_ctl).
 */
export async function stopCluster(request: StopOptions): Promise<void> {
  const { mode = 'fast', wait = true, nameOfBranch, beforeStorage } = request;
  const options = { ...operationOf(request), mode, wait, nameOfBranch, beforeStorage };
  const found = findDaemons(clusterLayout(options.root));
  const wereMoved = await endFormerDaemons(found);
  if (wereMoved) options.progress(ENDED_MOVED);
  restorePidFiles(found);
  try {
    await stopDaemons(options, false, found);
  } catch (err) {
    const isUnusable = isWithoutManifest(err) || hasErrno(err, 'EACCES', 'EROFS');
    if (!isUnusable && !isDbError(err, 'CLUSTER_NOT_RUNNING')) throw err;
    const ended = [
      await stopUnlisted(found, 'compute', options),
      await stopUnlisted(found, 'storage', options),
    ];
    if (!wereMoved && !ended.includes(true)) throw err;
    if (isUnusable) options.warn(`warning: ${withHint(err)}`);
  }
}

function isWithoutManifest(err: unknown): boolean {
  return isDbError(err, 'CLUSTER_MISSING') || isDbError(err, 'CLUSTER_MANIFEST');
}

/**
 * `isWithCluster`: this is a branch that stops because its cluster does, and will start again with it. `processes` are
 * all daemons that were found, of which the files may name only some.
 */
async function stopDaemons(
  options: Operation & StopOptions & Required<StopManner>,
  isWithCluster: boolean,
  processes: readonly FoundDaemon[] = [],
): Promise<void> {
  return withCluster(options, async (context) => {
    const { layout, manifest, progress, warn } = context;
    const volume = manifest.volume;
    useSpareSpace(layout);
    if (isWithCluster) await recordAutostart(manifest);
    else manifest.setAutostart(undefined);
    // Also those that are dead now, and would be restarted.
    for (const { run } of [layout, ...branchLayouts(layout)])
      for (const name of wantedIn(run)) recordUnwanted(run, name);
    // Always wait for branches, because the storage nodes must not stop before they have.
    const { nameOfBranch = path.basename } = options;
    for (const root of runningBranches(layout)) {
      const onBranch =
        (say: Say): Say =>
        (line) =>
          say(`${line}, on branch "${nameOfBranch(root)}"`);
      await stopDaemons(
        { ...options, root, wait: true, warn: onBranch(warn), progress: onBranch(progress) },
        true,
      );
    }
    const past = pointInTimeComputes(layout);
    const running = [...manifest.computes, ...past].filter(({ name }) => computePid(layout, name) !== null);
    const found = running.length > 0;
    if (found)
      progress(
        `stopping ${running.length > 1 ? `the computes ${running.map((c) => c.name).join(', ')}` : 'the compute'} (${options.mode})`,
      );
    const full = manifest.cluster.storageNodes.flatMap(({ id, dir }) =>
      dir !== '' && hasLessFree(dir, FULL_BYTES) ? id : [],
    );
    const mayLackQuorum = full.length > 0 || manifest.storageNodes.some(({ dir }) => dir === '');
    const hurries = options.wait && options.mode === 'fast' && mayLackQuorum;
    const nodeIds = { voters: votersOf(manifest.configuration), full };
    const stopped = new AbortController();
    await Promise.all([
      stopInOrder(context, running, options).finally(() => stopped.abort()),
      ...(hurries
        ? running.map(({ name }) => hurryWithoutQuorum(volume, nodeIds, name, stopped.signal, options))
        : []),
    ]);
    if (options.wait) await Promise.all(past.map((compute) => forgetPointInTime(layout, compute)));
    await Promise.all(readersIn(layout.run).map((name) => endReader(layout, name)));
    if (found && !options.wait) return;
    const hadUnlisted = await stopUnlisted(processes, 'compute', options);
    const nodes = manifest.storageNodes.filter((node) => isStorageActive(layout, node.id));
    if (nodes.length > 0) await options.beforeStorage?.();
    if (nodes.length > 0)
      progress(`stopping storage node${nodes.length > 1 ? 's' : ''} ${nodes.map((n) => n.id).join(', ')}`);
    const ended = await Promise.all(
      nodes.map((node) =>
        endDaemon(
          layout.run,
          storageDaemonName(node.id),
          options.mode === 'immediate' ? 'SIGKILL' : 'SIGTERM',
          options.timeoutMs,
        ),
      ),
    );
    const left = nodes.filter((_, i) => !ended[i]).map((node) => node.id);
    if (left.length > 0)
      throw new DbError('CLUSTER_TIMEOUT', `storage node ${left.join(', ')} does not shut down`, {
        hint: 'Try again with "-m immediate".',
      });
    const hadUnlistedNodes = await stopUnlisted(processes, 'storage', options);
    for (const { dir } of manifest.storageNodes) if (dir !== '') removePoolOf(dir);
    warnOfUnarchived(context, nodes, options);
    if (!found && nodes.length === 0 && !hadUnlisted && !hadUnlistedNodes)
      throw new DbError('CLUSTER_NOT_RUNNING', `cluster "${layout.root}" is not running`);
  });
}

/** A backup reader has nothing to lose, but removes its own files if it is given the time. */
async function endReader({ run }: ClusterLayout, name: string): Promise<void> {
  if (!(await endDaemon(run, name, 'SIGTERM', IMMEDIATE_MS)))
    await endDaemon(run, name, 'SIGKILL', IMMEDIATE_MS);
  await forgetReader(run, name);
}

/**
 * In a fast stop the replicas come last: one that has replayed the primary's shutdown checkpoint writes all its
 * buffers, and starts warm. A primary that is asked to stop causes no failover.
 */
export async function stopInOrder(
  context: Context,
  computes: readonly { readonly name: string; readonly role: string }[],
  { mode = 'fast', wait }: StopManner = {},
): Promise<void> {
  const stop = (some: typeof computes): Promise<unknown> =>
    Promise.all(some.map((compute) => stopCompute(context, compute, { mode, wait })));
  const last = computes.filter(({ role }) => role === 'replica' && mode === 'fast');
  const first = stop(computes.filter((compute) => !last.includes(compute)));
  const patience = AbortSignal.timeout(Math.min(PRIMARY_FIRST_MS, context.timeoutMs));
  // Its failure is reported below, once the replicas have been told to stop.
  if (last.length > 0) await untilStopped(first, patience).catch(() => undefined);
  const [ofFirst, ofLast] = await Promise.allSettled([first, stop(last)]);
  for (const result of [ofFirst, ofLast]) if (result.status === 'rejected') throw result.reason;
}

/**
 * Turns the fast stop of a primary into an immediate one if the other hosts have already stopped, or the nodes' disks are
 * `full`, because its shutdown checkpoint would wait for the storage nodes forever. Nothing is lost: every acknowledged commit
 * is already on a write quorum. A primary with unlogged relations to store is left to wait.
 */
async function hurryWithoutQuorum(
  { socketDir, writeQuorum }: VolumeInfo,
  { voters, full }: Record<'voters' | 'full', readonly string[]>,
  name: string,
  stopped: AbortSignal,
  { progress }: Operation,
): Promise<void> {
  const socket = controlSocketPath(socketDir, name);
  let committed: string | null = null;
  for (let lacked = false; await pause(NO_QUORUM_MS, stopped);) {
    try {
      const { role, storage, commitLsn, unlogged } = await controlRequest<ComputeStatus>(
        socket,
        'GET',
        '/status',
        ASK_IMMEDIATE_MS,
      );
      // Nodes with a smaller reserve may still accept WAL.
      const refusing = committed === null || committed === commitLsn ? full : [];
      committed = commitLsn;
      const up = storage.filter(
        ({ id, connected }) => connected && voters.includes(id) && !refusing.includes(id),
      ).length;
      const lacks = role === 'primary' && up < writeQuorum && !unlogged;
      if (lacks && lacked) {
        progress(
          `${up} of ${voters.length} storage nodes ${full.length > 0 ? 'accept WAL' : 'are left'}: the primary stops without a last checkpoint`,
        );
        await controlRequest(socket, 'POST', '/stop?mode=immediate', ASK_IMMEDIATE_MS);
        return;
      }
      lacked = lacks;
    } catch (err) {
      // The daemon has ended, or does not answer: stopCompute reports the latter.
      if (!isDbError(err)) throw err;
    }
  }
}

/**
 * Returns the directories of the branches that have a running compute, and so need the cluster's storage
 * nodes.
 */
function runningBranches(home: ClusterLayout): string[] {
  return branchLayouts(home).flatMap((layout) => {
    try {
      const names = Cluster.use(layout.root, ({ manifest }) => manifest.computes.map(({ name }) => name));
      return names.some((name) => computePid(layout, name) !== null) ? layout.root : [];
    } catch (err) {
      // The branch is just being made or deleted, or has lost its manifest.
      if (isWithoutManifest(err)) return [];
      throw err;
    }
  });
}

/**
 * Stops one compute and, with `wait`, waits until it has exited. Returns false if it was not running. Throws
 * CLUSTER_TIMEOUT.
 */
export async function stopCompute(
  context: Context,
  compute: { readonly name: string; readonly role: string },
  { mode = 'fast', wait = true }: StopManner = {},
): Promise<boolean> {
  const { layout, manifest, timeoutMs, warn } = context;
  const { volume } = manifest;
  const name = computeDaemonName(compute.name);
  recordUnwanted(layout.run, name);
  const daemon = runningProcess(layout.run, name);
  if (daemon === null) return false;
  const immediate = mode === 'immediate';
  const failureFile = stopFailurePath(volume.socketDir, compute.name);
  unlessAbsentNow(() => unlinkSync(failureFile), undefined, 'EACCES', 'EROFS', 'ENOTDIR');
  await controlRequest(
    controlSocketPath(volume.socketDir, compute.name),
    'POST',
    `/stop?mode=${mode}`,
    Math.min(immediate ? ASK_IMMEDIATE_MS : ASK_MS, timeoutMs),
  ).catch((err: unknown) => {
    // A daemon whose control socket does not answer gets a signal instead: SIGTERM for a fast stop, SIGQUIT
    // for an immediate one.
    if (!(err instanceof DbError)) throw err;
    signalTo(daemon, immediate ? 'SIGQUIT' : 'SIGTERM');
  });
  if (!wait) return true;
  // A daemon that does not react is killed, and its PostgreSQL with it. All acknowledged data is on the
  // storage nodes.
  if (immediate && !(await gone(daemon, Math.min(IMMEDIATE_MS, timeoutMs)))) signalTo(daemon, 'SIGKILL');
  if (!(await untilComputeGone(daemon, controlSocketPath(volume.socketDir, compute.name), context))) {
    const kind = compute.role === 'replica' ? 'replica' : 'compute';
    const who = compute.role === 'primary' ? 'server' : `${kind} "${compute.name}"`;
    throw new DbError('CLUSTER_TIMEOUT', `${who} does not shut down`, {
      hint:
        mode === 'smart'
          ? 'The "-m fast" option disconnects sessions instead of waiting for them.'
          : 'Try again with "-m immediate".',
    });
  }
  await endDaemon(layout.run, name, 'SIGTERM', 0);
  const failure = unlessAbsentNow(() => readFileSync(failureFile, 'utf8'), '', 'EACCES', 'ENOTDIR');
  if (failure !== '') warn(`warning: ${failure}`);
  return true;
}
