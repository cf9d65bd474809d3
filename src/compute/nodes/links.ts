/** The compute's connections to its storage nodes, which match the volume's configuration. */
import { EventEmitter } from 'node:events';
import type { Logger } from 'pino';
import type { DbError } from '../../base/errors.js';
import { ConnectionKeeper, levelOfRefusal } from '../../net/connection-keeper.js';
import { Pace } from '../../base/time/pace.js';
import { StorageClient, type Endpoint } from '../../net/storage-client.js';
import { routed, type Routes } from '../../net/routes.js';
import type { DelayLine } from '../../base/time/delay-line.js';
import type { TlsCredentials } from '../../net/security/tls.js';
import type { Configuration } from '../../engine/quorum/types.js';
import { Holders } from './holders.js';

export interface StorageNodeEndpoint extends Endpoint {
  readonly id: string;
}

export interface LinkOptions {
  secret: Buffer;
  tls: TlsCredentials | null;
  volumeId: string;
  clientId: string;
  /** Default: compute. */
  role?: 'compute' | 'tool';
  routes?: Routes;
  /** See DialOptions.way. */
  delayTo?: (nodeId: string) => DelayLine | null;
  log: Logger;
}

interface StorageLinksEvents {
  up: [StorageClient];
  down: [StorageClient];
  /** Retrying this node cannot help: it has another secret or another volume. */
  unusable: [nodeId: string, err: DbError];
  /** The volume's configuration has changed: other nodes are linked, or other ones vote. */
  configuration: [Configuration];
}

/**
 * Keeps one connection to each storage node of the volume, and reconnects for as long as the compute runs.
 */
export class StorageLinks extends EventEmitter<StorageLinksEvents> {
  /**
   * The pace of all polling over these links. It enters idle mode only under an ActivityWatch (activity.ts).
   */
  readonly pace = new Pace();
  readonly holders = new Holders();
  private readonly clients = new Map<string, StorageClient>();
  private readonly refused = new Map<string, DbError>();
  private readonly keepers = new Map<string, ConnectionKeeper>();
  private isOpen = false;

  /** If `configuration` is null, `nodes` are fixed voters. */
  constructor(
    private nodes: readonly StorageNodeEndpoint[],
    private readonly options: LinkOptions,
    private newest: Configuration | null = null,
  ) {
    super();
    this.holders.setMembers(nodes.map(({ id }) => id));
  }

  /** May be repeated. */
  open(): void {
    if (this.isOpen) return;
    this.isOpen = true;
    for (const node of this.nodes) this.keep(node);
  }

  /** The newest configuration that is known; null: fixed voters. */
  get configuration(): Configuration | null {
    return this.newest;
  }

  get endpoints(): readonly StorageNodeEndpoint[] {
    return this.nodes;
  }

  /** Adopts a newer configuration. */
  connectTo(configuration: Configuration): void {
    if (configuration.generation <= (this.newest?.generation ?? 0)) return;
    const { log } = this.options;
    const before = this.nodes;
    this.newest = configuration;
    this.nodes = configuration.members.map(({ id, host, port }) => ({ id, host, port }));
    this.holders.setMembers(this.nodes.map(({ id }) => id));
    log.info(
      { generation: configuration.generation, nodes: this.nodes.map(({ id }) => id) },
      'the volume has another configuration',
    );
    this.emit('configuration', configuration);
    if (!this.isOpen) return;
    for (const old of before)
      if (!this.nodes.some(({ id, host, port }) => id === old.id && host === old.host && port === old.port)) {
        void this.keepers.get(old.id)?.close();
        this.keepers.delete(old.id);
        this.refused.delete(old.id);
      }
    for (const node of this.nodes) if (!this.keepers.has(node.id)) this.keep(node);
  }

  private keep(node: StorageNodeEndpoint): void {
    const { secret, tls, volumeId, clientId, role = 'compute', routes = {}, delayTo, log } = this.options;
    let current: StorageClient | null = null;
    const keeper = new ConnectionKeeper(
      routed([node], routes)[0]!,
      { secret, tls, volumeId, role, clientId, nodeId: node.id, delay: delayTo?.(node.id) },
      {
        onOpen: (client) => {
          log.info({ node: node.id }, 'storage node connected');
          current = client;
          this.refused.delete(node.id);
          this.clients.set(node.id, client);
          client.on('status', (status) => this.holders.heard(node.id, status));
          this.holders.add(client);
          this.emit('up', client);
        },
        onClose: (reason) => {
          if (this.isOpen) log.warn({ node: node.id, reason: reason?.message }, 'storage node lost');
          if (this.clients.get(node.id) === current) this.clients.delete(node.id);
          this.pace.markActive();
          if (!current) return;
          this.holders.remove(current);
          this.emit('down', current);
        },
        onRefused: (err) => {
          log[levelOfRefusal(err)]({ node: node.id, code: err.code }, err.message);
          this.refused.set(node.id, err);
          this.emit('unusable', node.id, err);
        },
      },
    );
    this.keepers.set(node.id, keeper);
  }

  /** Connects to another volume on the same node, to read from it. The caller closes the client. */
  dialVolume({ nodeId, endpoint }: StorageClient, volumeId: string): Promise<StorageClient> {
    const { secret, tls, clientId, delayTo } = this.options;
    const delay = delayTo?.(nodeId);
    return StorageClient.connect(endpoint, { secret, tls, volumeId, role: 'tool', clientId, nodeId, delay });
  }

  connected(): StorageClient[] {
    return [...this.clients.values()];
  }

  /** Nodes that refuse us, and why. */
  get unusable(): ReadonlyMap<string, DbError> {
    return this.refused;
  }

  /** Whether the node's host answers, but no node runs there. */
  isDown(nodeId: string): boolean {
    return this.keepers.get(nodeId)?.isDown ?? false;
  }

  client(nodeId: string): StorageClient | undefined {
    return this.clients.get(nodeId);
  }

  async close(): Promise<void> {
    this.isOpen = false;
    await Promise.all([...this.keepers.values()].map((keeper) => keeper.close()));
  }
}
