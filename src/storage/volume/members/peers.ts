/**
 * The other nodes of a volume: a connection to each, and its status as gossip keeps it up to date (peer-status.ts).
 * A peer is asked for its status only
 *
 *   - when a connection to it is made,
 *   - when gossip shows that its facts have changed,
 *   - when gossip has brought nothing usable about it for several rounds,
 *   - through refresh(), before a decision that needs a first-hand answer,
 *   - every `pollMs`, until it has answered on this connection.
 */
import { EventEmitter } from 'node:events';
import type { Logger } from 'pino';
import { errorMessage } from '../../../base/errors.js';
import {
  suspicionRounds,
  type GossipMessage,
  type MemberUpdate,
  type StateVector,
} from '../../../engine/gossip/index.js';
import { ConnectionKeeper, levelOfRefusal } from '../../../net/connection-keeper.js';
import { checkNodeStatus } from '../../../net/node-status.js';
import type { Pace } from '../../../base/time/pace.js';
import type { StorageClient } from '../../../net/storage-client.js';
import type { TlsCredentials } from '../../../net/security/tls.js';
import type { PeerConfig } from '../../config.js';
import { factsHash, peerStatusOf, positionsOf, type PeerStatus } from './peer-status.js';

export interface Peer {
  readonly id: string;
  /** Null while there is no connection. */
  client: StorageClient | null;
  /** Null before its first answer. It may be old while `client` is null. */
  status: PeerStatus | null;
  /** Whether gossip has it as suspect, dead or left. Its connection may still be open. */
  isSuspected: boolean;
}

export type ConnectedPeer = Peer & { client: StorageClient; status: PeerStatus };

/** For requests that follow an await: if the connection is lost meanwhile they fail, whereas `client` would be null. */
export function keepingClients(peers: readonly ConnectedPeer[]): ConnectedPeer[] {
  return peers.map((peer) => ({ ...peer }));
}

export interface PeersOptions {
  secret: Buffer;
  tls: TlsCredentials | null;
  volumeId: string;
  nodeId: string;
  pollMs: number;
  pace: Pace;
}

interface PeersEvents {
  /** A status has changed, or a round has ended: listeners should act on the statuses, and retry. */
  update: [];
  /** A round of gossip has ended. */
  round: [];
  /** The list of peers was replaced. */
  members: [];
  /** A gossip message has arrived over this node's connection to a peer. */
  gossip: [from: string, message: GossipMessage];
}

interface Tracked extends Peer {
  readonly config: PeerConfig;
  readonly keeper: ConnectionKeeper;
  /** Whether its status was accepted on this connection. Until then it is asked again and again. */
  hasAnswered: boolean;
  /**
   * The hash of the facts in `status`, and the version of the peer's vector that `status` is at least as new
   * as.
   */
  hash: string;
  version: number;
  /** The vector that absorb() saw last. */
  vector: StateVector | null;
  /** Rounds since `status` was last confirmed. */
  quietRounds: number;
  /** Status requests in progress. */
  asking: number;
  pollTimer: NodeJS.Timeout | undefined;
}

const ANSWER_MS = 2000;

export class Peers extends EventEmitter<PeersEvents> {
  private peers: Tracked[] = [];
  private stopping = false;

  constructor(
    configs: readonly PeerConfig[],
    private readonly options: PeersOptions,
    private readonly logger: Logger,
  ) {
    super();
    this.set(configs);
  }

  get all(): readonly Peer[] {
    return this.peers;
  }

  get connected(): ConnectedPeer[] {
    return this.all.filter((peer): peer is ConnectedPeer => Boolean(peer.client?.isOpen && peer.status));
  }

  get configs(): readonly PeerConfig[] {
    return this.peers.map(({ config }) => config);
  }

  linkTo(id: string): Peer | undefined {
    return this.peers.find((peer) => peer.id === id);
  }

  /** Replaces the list of peers. A peer that keeps its address keeps its connection. */
  set(configs: readonly PeerConfig[]): void {
    if (this.stopping) return;
    const stays = ({ config: old }: Tracked): boolean =>
      configs.some(({ id, host, port }) => id === old.id && host === old.host && port === old.port);
    for (const peer of this.peers) if (!stays(peer)) void peer.keeper.close();
    this.peers = this.peers.filter(stays);
    for (const { id, host, port } of configs)
      if (!this.linkTo(id)) this.peers.push(this.connect({ id, host, port }));
    this.emit('members');
  }

  /** Processes the latest gossip about each peer. */
  absorb(updateOf: (id: string) => MemberUpdate | undefined): void {
    for (const peer of this.peers) {
      const update = updateOf(peer.id);
      if (!update) continue;
      const { vector } = update;
      peer.isSuspected = update.status !== 'alive';
      if (vector === peer.vector) continue;
      peer.vector = vector;
      if (!vector.details) continue;
      if (!peer.status || vector.details.factsHash !== peer.hash) this.askInBackground(peer);
      else if (vector.version > peer.version) {
        peer.status = { ...peer.status, ...positionsOf(vector, vector.details) };
        peer.version = vector.version;
        peer.quietRounds = 0;
      }
    }
  }

  /** Called once in each round of gossip. */
  endRound(): void {
    const quietMax = suspicionRounds(this.peers.length + 1);
    for (const peer of this.peers) if (++peer.quietRounds > quietMax) this.askInBackground(peer);
    this.emit('round');
    this.emit('update');
  }

  /** Asks all connected peers for their status now. Returns those that answered. */
  async refresh(): Promise<Peer[]> {
    const asked = this.peers.map(async (peer) => ((await this.ask(peer)) ? [peer] : []));
    return (await Promise.all(asked)).flat();
  }

  async close(): Promise<void> {
    this.stopping = true;
    await Promise.all(this.peers.map(({ keeper }) => keeper.close()));
  }

  private connect(config: PeerConfig): Tracked {
    const { id } = config;
    const { logger } = this;
    const { secret, tls, volumeId, nodeId, pace } = this.options;
    const keeper = new ConnectionKeeper(
      config,
      { secret, tls, volumeId, role: 'peer', clientId: nodeId, nodeId: id, requestTimeoutMs: 10_000 },
      {
        onOpen: (client) => {
          peer.client = client;
          pace.markActive();
          client.slowDownWith(pace);
          client.on('gossip', (message) => this.emit('gossip', id, message));
          logger.info({ peer: id }, 'peer connected');
          void this.ask(peer).then(() => this.announce());
        },
        onClose: (err) => {
          peer.client = null;
          pace.markActive();
          peer.hasAnswered = false;
          clearTimeout(peer.pollTimer);
          if (!this.stopping) logger.info({ peer: id, reason: err?.message }, 'peer lost');
        },
        onRefused: (err) =>
          logger[levelOfRefusal(err)]({ peer: id, err }, `peer ${id} refused us: ${err.message}`),
      },
      { backoffMsMin: 100, backoffMsMax: 2000 },
    );
    const peer: Tracked = {
      id,
      config,
      keeper,
      client: null,
      status: null,
      isSuspected: false,
      hasAnswered: false,
      hash: '',
      version: 0,
      vector: null,
      quietRounds: 0,
      asking: 0,
      pollTimer: undefined,
    };
    return peer;
  }

  private askInBackground(peer: Tracked): void {
    if (peer.asking > 0) return;
    const { hash } = peer;
    void this.ask(peer).then(() => {
      if (peer.hash !== hash) this.announce();
    });
  }

  private announce(): void {
    if (!this.stopping) this.emit('update');
  }

  /** Resolves with whether the peer answered. */
  private async ask(peer: Tracked): Promise<boolean> {
    const { client } = peer;
    if (!client) return false;
    const { pollMs } = this.options;
    peer.asking += 1;
    try {
      const status = checkNodeStatus(await client.status(Math.max(ANSWER_MS, pollMs)));
      peer.status = peerStatusOf(status);
      peer.hash = factsHash(status);
      peer.version = status.gossipVersion;
      peer.quietRounds = 0;
      peer.hasAnswered = client.isOpen;
      return true;
    } catch (err) {
      this.logger.debug({ peer: peer.id }, `no status from peer ${peer.id}: ${errorMessage(err)}`);
      return false;
    } finally {
      peer.asking -= 1;
      clearTimeout(peer.pollTimer);
      if (peer.client?.isOpen && !peer.hasAnswered)
        peer.pollTimer = setTimeout(() => this.askInBackground(peer), pollMs);
    }
  }
}
