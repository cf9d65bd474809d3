/**
 * Manages a standalone storage node: one that has a directory of its own, on a host without a cluster
 * directory. It follows the conventions of ClusterManager in manager.ts.
 */
import path from 'node:path';
import type { NodeStatus } from '../../net/node-status.js';
import type { PoolSettings } from '../../storage/config.js';
import type { WantedPool } from '../records/pool-settings.js';
import type { StandaloneConfig } from '../members/standalone-node.js';
import { begin, type OperationOptions, type Scope } from './operation.js';
import type { NodeStartOptions } from './storage.js';

const implementation = () => import('../members/standalone-node.js');

export interface StandaloneReport extends Pick<StandaloneConfig, 'nodeId' | 'advertise'> {
  /** Null if the node is not running. */
  readonly status: NodeStatus | null;
}

export class StandastandaloneNode {
  private readonly scope: Scope;

  constructor(directory: string, { handleSignals = false }: Partial<Pick<Scope, 'handleSignals'>> = {}) {
    this.scope = { root: path.resolve(directory), handleSignals };
  }

  /** Whether the directory belongs to a standalone node. */
  async exists(): Promise<boolean> {
    return (await implementation()).isStandastandaloneNode(this.scope.root);
  }

  /** The options of its last start; undefined if there is no such node. Throws CLUSTER_NODE. */
  async options(): Promise<StandaloneConfig | undefined> {
    return (await this.exists())
      ? (await implementation()).readStandastandaloneNode(this.scope.root)
      : undefined;
  }

  /**
   * Creates the node, or changes its addresses, and starts it. If a new node fails to start or the call is
   * cancelled, its files are removed. Throws USAGE_ADDRESS, USAGE_DIR, CLUSTER_NODE, CLUSTER_RUNNING.
   */
  async join(node: StandaloneConfig, options: NodeStartOptions = {}): Promise<{ pid: number }> {
    return (await implementation()).joinStandastandaloneNode(
      begin(this.scope, options),
      node,
      options.walDir,
    );
  }

  /** Waits a few seconds for a member to answer the node. Returns false if none has; the node keeps trying. */
  async hasJoined(): Promise<boolean> {
    return (await implementation()).hasJoined(this.scope.root);
  }

  /** Throws CLUSTER_RUNNING. */
  async start(options: NodeStartOptions = {}): Promise<{ pid: number }> {
    return (await implementation()).startStandastandaloneNode(begin(this.scope, options), options.walDir);
  }

  /** Returns false if the node was not running. Throws CLUSTER_TIMEOUT. */
  async stop(options: OperationOptions = {}): Promise<boolean> {
    return (await implementation()).stopStandastandaloneNode(begin(this.scope, options));
  }

  /** Sets the page pool for the next start. Throws USAGE_CONFIG. */
  async configurePool(wanted: WantedPool = {}): Promise<PoolSettings> {
    return (await import('../records/pool-settings.js')).changePoolSettings(this.scope.root, wanted);
  }

  async status(): Promise<StandaloneReport> {
    const { standaloneNodeStatus, readStandastandaloneNode } = await implementation();
    const { nodeId, advertise } = readStandastandaloneNode(this.scope.root);
    return { nodeId, advertise, status: await standaloneNodeStatus(this.scope.root) };
  }
}
