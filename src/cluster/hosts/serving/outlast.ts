/**
 * Keeps the storage node of a stopping host running while a primary of another host needs it for a clean stop. When all
 * hosts stop, they get their signals seconds apart, and the primary's host takes the longest.
 */
import { withNodes } from '../../connections/node-clients.js';
import { Cluster } from '../../records/cluster.js';
import { Computes } from '../../status/all-computes.js';
import type { Say } from '../../operation/operation.js';
import type { StorageNeed } from '../../../compute/control/status.js';
import { DEFAULT_FAILOVER_TIMES, isHeard, mergeReports } from '../../../engine/computes/policy.js';
import { errorMessage, isDbError } from '../../../base/errors.js';
import { inParallel } from '../../../base/time/in-parallel.js';
import { untilStopped } from '../../../base/time/waiting.js';
import { pause } from '../../../base/timers.js';
import { describeHost } from '../record/host-list.js';

/** How much later than this host the host of a primary with unlogged relations may get its signal. */
const LATER_SIGNAL_MS = 10_000;
const ASK_MS = 3000;
const POLL_MS = 250;
const VOLUMES_AT_ONCE = 8;

/**
 * `signalledMs`: when this host got its signal, by performance.now(). Returns when `enough` fires, at the latest. A
 * failure is only reported.
 */
export async function outlastPrimaries(
  home: string,
  signalledMs: number,
  enough: AbortSignal,
  say: Say,
): Promise<void> {
  if (!describeHost(home).network) return;
  try {
    do {
      const needs = await untilStopped(storageNeeds(home), enough);
      const mayStop = needs.has('unlogged') && performance.now() - signalledMs < LATER_SIGNAL_MS;
      if (needs.has('stop')) say('waiting for the primary of another host to stop');
      else if (mayStop)
        say('waiting whether the primary of another host, which has unlogged tables, stops too');
      else return;
    } while (await pause(POLL_MS, enough));
  } catch (err) {
    if (!enough.aborted) say(`warning: could not ask the primaries of other hosts: ${errorMessage(err)}`);
  }
}

/** Asks the primaries of main and of all branches that are open. */
async function storageNeeds(home: string): Promise<Set<StorageNeed>> {
  const lists = await withNodes(home, 'serve', (nodes) =>
    nodes.askAllSettled((client) => client.branches(ASK_MS)),
  );
  const open = lists.flatMap(({ value }) => value ?? []).filter(({ isOpen }) => isOpen);
  const needs = new Set<StorageNeed>();
  await Cluster.use(home, (cluster) => {
    const volumes = new Set([cluster.manifest.volume.volumeId, ...open.map(({ volumeId }) => volumeId)]);
    return inParallel([...volumes], VOLUMES_AT_ONCE, () => async (volumeId) => {
      await withNodes(home, { clientId: 'serve', volumeId }, async (nodes) => {
        for (const need of await needsOf(new Computes(cluster, nodes))) needs.add(need);
      });
    });
  });
  return needs;
}

async function needsOf(computes: Computes): Promise<StorageNeed[]> {
  const writers = mergeReports(await computes.reports()).filter(
    (compute) =>
      (compute.role === 'primary' || compute.state === 'promoting') &&
      compute.connected &&
      isHeard(compute, DEFAULT_FAILOVER_TIMES),
  );
  const ask = async ({ name }: { name: string }): Promise<StorageNeed> => {
    try {
      const compute = { name, isHere: false };
      return (await computes.ask<{ need: StorageNeed }>(compute, 'GET', '/storage-need', ASK_MS)).need;
    } catch (err) {
      // It has just ended, or is too busy to answer. Its heartbeats will tell which.
      if (isDbError(err)) return 'unlogged';
      throw err;
    }
  };
  return Promise.all(writers.map(ask));
}
