/**
 * Gives a volume a writer while a change of members or a rebuilt node waits for one. It wakes a sleeping primary, and stands in for
 * a stopped one (computes/own-writer.ts). It starts no compute, and it never competes with one: while any compute runs, a
 * failover may be under way, and an election would fence its winner.
 */
import { DEFAULT_FAILOVER_TIMES, isHeard, mergeReports } from '../../engine/computes/policy.js';
import { computeOfWriter } from '../../engine/computes/types.js';
import { ignoring } from '../../base/errors.js';
import { openStandIn, type OwnWriter } from '../computes/own-writer.js';
import { wakeComputes } from '../computes/sleep.js';
import { Cluster } from '../records/cluster.js';
import { whileStarting } from '../directory/lock.js';
import { statusesOf } from '../members/steps.js';
import { nameOfHost } from '../network.js';
import { withComputes } from '../status/all-computes.js';
import { withNodes } from '../connections/node-clients.js';

const LOOK_MS = 2000;
/** A start of the volume's computes waits for the election. */
const ELECT_MS = 20_000;

export class AnyWriter {
  hasWoken = false;
  private own: OwnWriter | null = null;
  private lookedMs = -Infinity;

  /** `root`: the directory whose computes serve the volume. */
  constructor(private readonly root: string) {}

  /** To be called in each round of a wait. Throws COMPUTE_WAKE, QUORUM_LOST, CLUSTER_NOT_RUNNING. */
  async ensure(): Promise<void> {
    if (performance.now() - this.lookedMs < LOOK_MS) return;
    this.lookedMs = performance.now();
    if (this.own && this.own.epoch.core.phase !== 'fenced') return;
    await this.close();
    await Cluster.use(this.root, async (cluster) => {
      if (await this.hasServer(cluster)) return;
      await whileStarting(cluster.layout, { timeoutMs: 0 }, async () => {
        if (!(await this.hasServer(cluster))) this.own = await standIn(cluster);
      }).catch(ignoring('CLUSTER_BUSY')); // a server is being started
    });
  }

  async close(): Promise<void> {
    await this.own?.close();
    this.own = null;
  }

  /** Wakes the primary if it sleeps. */
  private hasServer(cluster: Cluster): Promise<boolean> {
    return withComputes(cluster, async (computes, all) => {
      const primary = all.filter(({ role }) => role === 'primary');
      if (await wakeComputes(cluster, computes, primary)) return (this.hasWoken = true);
      if (computes.mayHavePrimaryElsewhere || all.some(({ isRunning }) => isRunning)) return true;
      // A compute that runs by a configuration file of its own is in no directory.
      return mergeReports(await computes.reports()).some(
        (compute) =>
          compute.state === 'running' &&
          compute.resigned === 'no' &&
          isHeard(compute, DEFAULT_FAILOVER_TIMES),
      );
    });
  }
}

/** Writes under the last writer's name. A primary that found another name at its next start would yield to it. */
async function standIn(cluster: Cluster): Promise<OwnWriter> {
  const { layout, manifest } = cluster;
  const statuses = [...(await withNodes(layout.root, 'storage', statusesOf)).values()];
  const { promisedWriter } = statuses.reduce((a, b) => (b.promisedEpoch > a.promisedEpoch ? b : a));
  const clientId = manifest.computes[0]?.name ?? nameOfHost(manifest.volume.network!);
  return openStandIn(cluster, { clientId, name: computeOfWriter(promisedWriter) ?? '' }, ELECT_MS);
}
