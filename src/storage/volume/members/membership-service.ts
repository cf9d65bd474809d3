/** The volume's configuration on one storage node: the members, and whether this node is one of them. */
import type { Logger } from 'pino';
import { backoffMs } from '../../../base/backoff.js';
import { errorMessage } from '../../../base/errors.js';
import {
  parseConfiguration,
  quorumOf,
  rejoinQuorumOf,
  votersOf,
  type Acceptor,
  type Configuration,
} from '../../../engine/quorum/index.js';
import type { MembershipStatus } from '../../../net/node-status.js';
import { StorageClient, type Endpoint } from '../../../net/storage-client.js';
import type { PeerConfig, StorageConfig } from '../../config.js';
import type { LogService } from '../log/log-service.js';
import { routed, type Routes } from '../../../net/routes.js';
import type { Peers } from './peers.js';
import type { TlsCredentials } from '../../../net/security/tls.js';
import { pause } from '../../../base/timers.js';

const JOIN_MS_MIN = 200;
const JOIN_MS_MAX = 5000;

export interface MembershipOptions {
  nodeId: string;
  volumeId: string;
  secret: Buffer;
  tls: TlsCredentials | null;
  /** The peers while no configuration is known. */
  peers: readonly PeerConfig[];
  routes: Routes;
  /** Members to ask for the configuration; for a node that knows no peer. */
  join: readonly Endpoint[];
}

/**
 * Keeps the connections in line with the configuration, and learns newer configurations from the peers. A
 * node without one asks the members in `join`.
 */
export class MembershipService {
  private readonly stopping = new AbortController();
  private joining: Promise<void> = Promise.resolve();

  constructor(
    private readonly acceptor: Acceptor,
    private readonly logService: LogService,
    private readonly peers: () => Peers,
    private readonly options: MembershipOptions,
    private readonly logger: Logger,
  ) {}

  start(): void {
    if (this.options.join.length > 0 && this.configuration === null) this.joining = this.join();
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    await this.joining;
  }

  get configuration(): Configuration | null {
    return this.acceptor.membership.current;
  }

  /** See QuorumConfig. The argument applies while there is no configuration. */
  rejoinQuorum({ voters, write, read }: StorageConfig['quorum']): number {
    const { configuration } = this;
    return configuration ? quorumOf(configuration).rejoinQuorum : rejoinQuorumOf(voters, write, read);
  }

  /** The members that have a vote. Without a configuration, all have one. */
  get voters(): string[] {
    const { nodeId, peers } = this.options;
    return this.configuration ? votersOf(this.configuration) : [nodeId, ...peers.map(({ id }) => id)];
  }

  get status(): MembershipStatus {
    const { current, settled, isSettled } = this.acceptor.membership;
    const self = current?.members.find(({ id }) => id === this.options.nodeId);
    const outside = isSettled ? 'outside' : 'leaving';
    const state = current === null || self?.voter ? 'voter' : self ? 'joining' : outside;
    return { configuration: current, settled, state };
  }

  /** Whether this node's removal is settled. It then refuses most requests. */
  get isOutside(): boolean {
    return this.status.state === 'outside';
  }

  /** The other members, with their addresses. */
  get others(): readonly PeerConfig[] {
    const { nodeId } = this.options;
    const members = this.configuration?.members.filter(({ id }) => id !== nodeId) ?? this.options.peers;
    return routed<PeerConfig>(members, this.options.routes);
  }

  /** Called when the configuration has changed. */
  changed(): void {
    this.peers().set(this.others);
  }

  /** Adopts a newer configuration from the peers. */
  learn(): void {
    for (const { id, status } of this.peers().connected) {
      const { configuration, settled } = status.membership;
      if (configuration === null) continue;
      const { generation, settled: known } = this.acceptor.membership;
      if (configuration.generation <= generation && settled <= known) continue;
      try {
        this.logService.configure(parseConfiguration(configuration), settled);
      } catch (err) {
        this.logger.error({ peer: id, err }, `configuration of node ${id} refused: ${errorMessage(err)}`);
      }
    }
  }

  private async join(): Promise<void> {
    const { signal } = this.stopping;
    const { join, secret, tls, volumeId, nodeId } = this.options;
    for (let failures = 0; !signal.aborted && this.configuration === null; failures++) {
      const endpoint = join[failures % join.length]!;
      try {
        using client = await StorageClient.connect(endpoint, {
          secret,
          tls,
          volumeId,
          role: 'peer',
          clientId: nodeId,
          signal,
        });
        const { configuration, settled } = await client.configuration();
        if (configuration) this.logService.configure(configuration, settled);
        this.logger.info(
          { ...endpoint, generation: configuration?.generation ?? 0 },
          'asked a member who the others are',
        );
      } catch (err) {
        if (signal.aborted) return;
        this.logger.warn(
          { ...endpoint, err },
          `cannot join at ${endpoint.host}:${endpoint.port}: ${errorMessage(err)}`,
        );
      }
      if (this.configuration !== null) return;
      const pauseMs = backoffMs(failures, JOIN_MS_MIN, JOIN_MS_MAX);
      await pause(pauseMs, signal);
    }
  }
}
