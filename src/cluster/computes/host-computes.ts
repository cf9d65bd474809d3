/** The computes of main and of the branches that run on this host, with the heartbeats of those on other hosts. */
import { Cluster } from '../records/cluster.js';
import { runsHere } from './here.js';
import { computePid } from '../directory/running.js';
import { Computes } from '../status/all-computes.js';
import { withNodes, type NodeClients } from '../connections/node-clients.js';
import { mergeReports } from '../../engine/computes/policy.js';
import type { KnownCompute } from '../../engine/computes/types.js';
import { isDbError } from '../../base/errors.js';
import { quorumOf } from '../../engine/quorum/index.js';
import { wakeComputes } from './sleep.js';

const ASK_MS = 3000;

/** Main or a branch. */
export interface HostedBranch {
  readonly root: string;
  /** Null for main. */
  readonly name: string | null;
}

/** Lists main, and then the branches that can have a server on this host. */
export function hostedBranches(home: string): HostedBranch[] {
  const branches = Cluster.use(home, ({ manifest }) => manifest.cluster.branches);
  return [{ root: home, name: null }, ...branches];
}

/** Lists those that have a compute running or asleep. */
export function servedHere(home: string): HostedBranch[] {
  return hostedBranches(home).filter(({ root }) => {
    try {
      return runsHere(root);
    } catch (err) {
      if (isDbError(err, 'CLUSTER_MISSING')) return false; // the branch has just been deleted
      throw err;
    }
  });
}

export class HostComputes {
  private readonly computes: Computes;
  /** The computes of this host that are running or asleep. */
  readonly own: readonly string[];

  private constructor(
    private readonly cluster: Cluster,
    nodes: NodeClients,
  ) {
    this.computes = new Computes(cluster, nodes);
    const { layout, manifest } = cluster;
    this.own = manifest.computes.map(({ name }) => name).filter((name) => computePid(layout, name) !== null);
  }

  static use<T>(root: string, work: (host: HostComputes) => Promise<T>): Promise<T> {
    return Cluster.use(root, (cluster) =>
      withNodes(root, 'serve', (nodes) => work(new HostComputes(cluster, nodes))),
    );
  }

  /** Returns the newest heartbeat of each compute; null if too few voters answer for a new primary to start. */
  async heartbeats(): Promise<KnownCompute[] | null> {
    const { voters, electQuorum, writeQuorum } = quorumOf(this.cluster.manifest.configuration);
    const reports = (await this.computes.reports()).filter(({ nodeId }) => voters.includes(nodeId));
    return reports.length < Math.max(electQuorum, writeQuorum) ? null : mergeReports(reports);
  }

  /** Throws the compute's error, and NET_*. */
  ask<T>(name: string, method: 'GET' | 'POST', path: string, timeoutMs = ASK_MS): Promise<T> {
    return this.computes.ask<T>({ name, isHere: this.own.includes(name) }, method, path, timeoutMs);
  }

  /**
   * Wakes a sleeping primary of this host if another host has a replica, because the clients of other gateways could not
   * wake it once this host has stopped. Returns whether it did.
   */
  async wakePrimary(): Promise<boolean> {
    const { cluster, computes } = this;
    const all = await computes.list();
    const primary = all.find(({ role, isHere }) => role === 'primary' && isHere);
    if (!primary || !computes.isPrimaryAsleep) return false;
    const others = [...all, ...computes.lost(all)].filter(({ isHere }) => !isHere);
    const hasWoken = await wakeComputes(cluster, computes, others);
    if (hasWoken) await wakeComputes(cluster, computes, [primary]);
    return hasWoken;
  }

  /** Whether a compute could continue to follow the server that the cluster follows. */
  async knowsSource(name: string): Promise<boolean> {
    try {
      return (await this.ask<{ isKnown: boolean }>(name, 'GET', '/source')).isKnown;
    } catch (err) {
      if (isDbError(err)) return false;
      throw err;
    }
  }
}
