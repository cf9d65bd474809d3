/**
 * What commands do about sleep: set a compute's idle time, suspend a compute, and wake the computes that they
 * need.
 */
import { existsSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { activatorSocketPath } from '../../compute/dirs.js';
import { wakeByConnecting } from '../../compute/sleep/wake.js';
import { DbError, fallBackTo, isDbError } from '../../base/errors.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { gone } from '../../base/daemon/pid-file.js';
import { pollUntil } from '../../base/time/waiting.js';
import { computeStatus, controlRequest } from '../daemons/control-client.js';
import type { Cluster } from '../records/cluster.js';
import type { VolumeInfo } from '../records/manifest.js';
import { computeDaemonName, configFile } from '../directory/running.js';
import {
  assertHere,
  computeNamed,
  withComputesIn,
  type AnyCompute,
  type Computes,
} from '../status/all-computes.js';
import { pause } from '../../base/timers.js';

const ASK_MS = 30_000;
const WAKE_MS = 60_000;
const POLL_MS = 50;
/** The pause between two attempts to suspend a busy compute. Each attempt makes its clients wait. */
const BUSY_PAUSE_MS = 500;
const KEEP_AWAKE_MS = 2000;

type Place = Pick<VolumeInfo, 'socketDir'>;

const hasActivator = ({ socketDir }: Place, name: string): boolean =>
  existsSync(activatorSocketPath(socketDir, name));

/** Returns the time at which a compute on this host fell asleep; null if it is awake or does not answer. */
export async function asleepSince(place: Place, name: string): Promise<string | null> {
  if (!hasActivator(place, name)) return null;
  const status = await computeStatus(place, name).catch(fallBackTo(null));
  return status?.asleepSince ?? null;
}

/**
 * Stores a compute's idle time (null: never), which takes effect at once if it is running. Replicas on this
 * host that had the same idle time as their primary get the new one too, so that it still applies after a
 * switchover. Returns the compute. Throws CLUSTER_NO_COMPUTE, CLUSTER_ELSEWHERE, and its daemon's error.
 */
export function setSuspendAfter(root: string, name: string, ms: number | null): Promise<AnyCompute> {
  return withComputesIn(root, async (computes, all, cluster) => {
    const compute = computeNamed(all, name);
    assertHere(compute, 'Set');
    const timeOf = (one: AnyCompute): number | undefined =>
      cluster.manifest.computeOptions(one.name).suspendAfterMs;
    const replicas = all.filter(
      (other) =>
        compute.role === 'primary' &&
        other.role === 'replica' &&
        other.isHere &&
        timeOf(other) === timeOf(compute),
    );
    for (const one of [...replicas, compute]) await setIdleTime(cluster, computes, one, ms);
    return compute;
  });
}

async function setIdleTime(
  { layout, manifest }: Cluster,
  computes: Computes,
  compute: AnyCompute,
  ms: number | null,
): Promise<void> {
  manifest.setSuspendAfter(compute.name, ms);
  if (!compute.isRunning) return;
  // The daemons that its activator starts read this file.
  const file = configFile(layout.run, computeDaemonName(compute.name));
  const config = { ...(JSON.parse(readFileSync(file, 'utf8')) as object), suspendAfterMs: ms };
  replaceFileNow(file, JSON.stringify(config, null, 2), { isDurable: false, isShared: true });
  await order(computes, compute, `/suspend-after?ms=${ms ?? 'never'}`, WAKE_MS);
}

/**
 * Puts a primary to sleep as soon as it is idle, and returns its name. Throws CLUSTER_NO_COMPUTE,
 * CLUSTER_NOT_RUNNING, USAGE_ROLE, COMPUTE_BUSY, CLUSTER_TIMEOUT.
 */
export function suspendCompute(root: string, name: string, timeoutMs: number): Promise<string> {
  return withComputesIn(root, async (computes, all, cluster) => {
    const compute = computeNamed(all, name);
    if (await computes.sleepsElsewhere(compute)) return compute.name;
    if (!compute.isRunning)
      throw new DbError('CLUSTER_NOT_RUNNING', `compute "${compute.name}" is not running`, {
        hint: `Start it with: aurora compute start ${compute.name}`,
      });
    const daemon = await order<{ pid: number }>(computes, compute, '/suspend', timeoutMs);
    if (daemon === null || !compute.isHere) return compute.name;
    if ((await gone(daemon.pid, WAKE_MS)) && (await hasSettled(cluster.manifest.volume, compute.name)))
      return compute.name;
    throw new DbError('CLUSTER_TIMEOUT', `compute "${compute.name}" is not asleep yet`, {
      hint: 'It continues to shut down. Check it with: aurora status',
    });
  });
}

/**
 * The activator reports "starting" until it has noticed the daemon's exit, which takes a while on a busy host.
 * Waits until the compute is asleep, or a client has woken it again. False: neither has happened in time.
 */
async function hasSettled(place: Place, name: string): Promise<boolean> {
  const isAwake = async (): Promise<boolean> =>
    (await computeStatus(place, name, ASK_MS)).state !== 'starting';
  return pollUntil(isAwake, WAKE_MS, POLL_MS);
}

/**
 * Sends a request, and repeats it while the compute is busy or its daemon is being replaced. Returns null if
 * the compute is asleep.
 */
async function order<T>(
  computes: Computes,
  compute: AnyCompute,
  path: string,
  timeoutMs: number,
): Promise<T | null> {
  for (const deadline = performance.now() + timeoutMs; ;) {
    try {
      return await computes.ask<T>(compute, 'POST', path, ASK_MS);
    } catch (err) {
      if (isDbError(err, 'COMPUTE_ASLEEP')) return null;
      const isBusy = isDbError(err, 'COMPUTE_BUSY');
      if (!(isBusy || isDbError(err, 'COMPUTE_NOT_READY')) || performance.now() > deadline) throw err;
      await sleep(isBusy ? BUSY_PAUSE_MS : POLL_MS);
    }
  }
}

/**
 * Wakes a compute on this host, and waits until it is running. Returns false if it was not asleep. Throws
 * COMPUTE_WAKE.
 */
export async function wakeHere(place: Place, name: string, timeoutMs = WAKE_MS): Promise<boolean> {
  if ((await asleepSince(place, name)) === null) return false;
  await controlRequest(activatorSocketPath(place.socketDir, name), 'POST', '/wake', ASK_MS);
  const sinceMs = Date.now();
  for (const deadline = performance.now() + timeoutMs; ; await sleep(POLL_MS)) {
    const { state, problem, asleepSince: since } = await computeStatus(place, name, ASK_MS);
    const sleepsAgain = state === 'asleep' && Date.parse(since!) >= sinceMs;
    const hasFailed = state === 'asleep' && problem !== null;
    if (!hasFailed && (sleepsAgain || !['asleep', 'starting'].includes(state))) return true;
    if (hasFailed || performance.now() > deadline)
      throw new DbError(
        'COMPUTE_WAKE',
        `compute "${name}" did not wake: ${problem ?? 'it is still starting'}`,
        {
          hint: 'Check it with: aurora status',
        },
      );
  }
}

/**
 * Wakes any of these computes that are asleep, on any host. Returns false if none was. Throws COMPUTE_WAKE.
 */
export async function wakeComputes(
  { manifest }: Cluster,
  computes: Computes,
  wanted: readonly AnyCompute[],
): Promise<boolean> {
  const woken = wanted.map(async (compute) => {
    if (compute.isHere) return wakeHere(manifest.volume, compute.name);
    if (!(await computes.sleepsElsewhere(compute))) return false;
    await wakeByConnecting(compute);
    return true;
  });
  return (await Promise.all(woken)).includes(true);
}

/**
 * Runs `work`, which needs a running primary, and wakes the primary whenever it falls asleep. Throws
 * COMPUTE_WAKE.
 */
export async function whileAwake<T>(root: string, work: () => Promise<T>): Promise<T> {
  const maySleep = await wakePrimary(root);
  if (!maySleep) return work();
  const done = new AbortController();
  const keep = async (): Promise<void> => {
    while (await pause(KEEP_AWAKE_MS, done.signal)) await wakePrimary(root);
  };
  const [result, kept] = await Promise.allSettled([work().finally(() => done.abort()), keep()]);
  if (result.status === 'fulfilled') return result.value;
  throw kept.status === 'rejected' && isDbError(kept.reason, 'COMPUTE_WAKE') ? kept.reason : result.reason;
}

/** Wakes the primary if it is asleep. Returns whether it might fall asleep later. */
function wakePrimary(root: string): Promise<boolean> {
  return withComputesIn(root, async (computes, all, cluster) => {
    const primary = all.filter(({ role }) => role === 'primary');
    await wakeComputes(cluster, computes, primary);
    const { manifest } = cluster;
    return primary.some(
      ({ name, isHere }) =>
        !isHere ||
        hasActivator(manifest.volume, name) ||
        manifest.computeOptions(name).suspendAfterMs !== undefined,
    );
  });
}
