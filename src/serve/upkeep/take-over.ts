/** The two cases in which a host makes its own replica the primary, although no primary has failed. */
import { setTimeout as sleep } from 'node:timers/promises';
import { promote } from '../../cluster/computes/promote.js';
import { ASK_TIMEOUT_MS } from '../../cluster/status/node-clients.js';
import type { ComputeStatus } from '../../compute/control/status.js';
import { firstWithoutPrimary } from '../../engine/computes/leaving.js';
import { DEFAULT_FAILOVER_TIMES, isHeard, primaryOf } from '../../engine/computes/policy.js';
import { followedBy } from '../../engine/computes/types.js';
import { isDbError } from '../../engine/errors.js';
import type { Say } from '../output.js';
import { HostComputes, type HostedBranch } from './host-computes.js';

const POLL_MS = 250;
/** The longest wait for this host's replica to start. */
const REPLICA_MS = 60_000;
const SWITCHOVER_MS = 30_000;
/** Time that the primary's host gets to start, after the others have. */
const LATE_PRIMARY_MS = 30_000;

/**
 * A primary of a release before 0.11 cannot serve this host's gateway, and may not hand over when its host stops. So in a
 * rolling update the first new host takes over from it. Throws as promote().
 */
export async function takeOverFromOlder(
  { root, title }: HostedBranch,
  stop: AbortSignal,
  say: Say,
): Promise<void> {
  const name = await HostComputes.use(root, (host) => successorOfOlder(host, stop));
  if (name === null || stop.aborted) return;
  say(`${title}: the primary is of an earlier release, so "${name}" takes over now`);
  await promote({ root, name, force: false, timeoutMs: SWITCHOVER_MS });
}

async function successorOfOlder(host: HostComputes, stop: AbortSignal): Promise<string | null> {
  if (!host.cluster.manifest.volume.network) return null;
  for (
    const deadline = performance.now() + REPLICA_MS;
    performance.now() < deadline && !stop.aborted;
    await sleep(POLL_MS)
  ) {
    const heard = ((await host.heartbeats()) ?? []).filter((compute) =>
      isHeard(compute, DEFAULT_FAILOVER_TIMES),
    );
    const primary = primaryOf(heard);
    if (primary?.state !== 'running' || host.own.includes(primary.name)) return null;
    if ((await host.ask<ComputeStatus>(primary.name, 'GET', '/status')).takesClientAddresses) return null;
    const ours = heard.filter(({ name }) => host.own.includes(name));
    if (ours.length > 0 && ours.every(({ failover }) => !failover)) return null;
    const replica = ours.find(({ state, failover }) => state === 'running' && failover);
    if (!replica) continue;
    const isAble = followedBy(primary) === null || (await host.knowsSource(replica.name));
    return isAble && (await acceptsAllNodes(host)) ? replica.name : null;
  }
  return null;
}

/** A primary of this release refuses to start beside a storage node that is too old. */
async function acceptsAllNodes({ nodes }: HostComputes): Promise<boolean> {
  const answers = await nodes.askAllSettled((client) => client.status(ASK_TIMEOUT_MS));
  return !answers.some(({ cause }) => isDbError(cause, 'CLUSTER_OLD_NODES'));
}

/**
 * Ends the wait for a primary whose host has not come back from a restart of all hosts. Once this host's replica has
 * heard of a primary, it notices that one's loss by itself.
 */
export class LatePrimaryWatch {
  private sinceMs: number | null = null;
  private isOver = false;

  constructor(
    private readonly root: string,
    private readonly say: Say,
  ) {}

  /** Call it every few seconds. */
  async check(): Promise<void> {
    if (this.isOver) return;
    await HostComputes.use(this.root, async (host) => {
      const known = (await host.heartbeats()) ?? [];
      this.isOver = known.some(({ role, epoch }) => role === 'primary' && epoch > 0);
      const name = firstWithoutPrimary(known, host.own);
      this.sinceMs = name === null ? null : (this.sinceMs ?? performance.now());
      if (name === null || performance.now() - this.sinceMs! < LATE_PRIMARY_MS) return;
      this.say(`no primary has started for ${LATE_PRIMARY_MS / 1000} s, so "${name}" takes over`);
      await host.ask(name, 'POST', '/promote');
    });
  }
}
