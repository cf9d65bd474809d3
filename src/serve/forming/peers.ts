/** This host among its peers: it tells them what it holds, asks them the same, and admits them to its cluster. */
import { randomUUID } from 'node:crypto';
import { Cluster } from '../../cluster/directory/cluster.js';
import { makeInvitation } from '../../cluster/hosts/join/invite.js';
import { HOST_PARTS, type Invitation } from '../../cluster/hosts/join/token.js';
import { readRoster } from '../../compute/failover/roster.js';
import { DbError, isDbError } from '../../engine/errors.js';
import { quorumOf, type Configuration } from '../../engine/quorum/index.js';
import { addressText } from '../../net/routes.js';
import { endpointOf } from '../../storage/config.js';
import type { PeerSettings } from '../settings.js';
import { isMarkedCopy } from './copy.js';
import type { Holding, PeerAnswer, PeerReport } from './decide.js';
import { PeerLink } from './peer-link.js';
import { readProgress } from './progress.js';

/** A member usually starts after the first round, which a lost peer should not hold up for long. */
const FIRST_REPORT_MS = 2000;
const REPORT_MS = 8000;
/** The peer first asks its storage nodes, some of which may be silent. */
const INVITATION_MS = 20_000;

/** The members, as a peer's directory records them. */
export interface PeerMembers {
  readonly configuration: Configuration;
  readonly settled: number;
  readonly retired: readonly string[];
}

export class Peers {
  private readonly instance = randomUUID();
  private readonly link: PeerLink;
  private readonly names: string[];
  private changes = 0;
  private rounds = 0;

  constructor(
    private readonly root: string,
    private readonly settings: PeerSettings,
    private holds: Holding['kind'],
  ) {
    this.link = new PeerLink(settings.secret);
    this.names = settings.hosts.map(addressText).sort();
  }

  /** Returns the function that closes the port. Throws CLUSTER_PORT_IN_USE, GATEWAY_LISTEN. */
  listen(host: string): Promise<() => void> {
    return this.link.serve({ host, port: this.settings.port }, (path, query) => this.answer(path, query));
  }

  /** Call this before the directory changes, or an invitation is asked for, and again afterwards. */
  hold(kind: Holding['kind']): void {
    this.holds = kind;
    this.changes++;
  }

  get report(): PeerReport {
    const { instance, changes, names: peers, holds: kind } = this;
    return { instance, changes, peers, holding: kind === 'cluster' ? holdingOf(this.root) : { kind } };
  }

  askAll(stop: AbortSignal): Promise<PeerAnswer[]> {
    const timeoutMs = this.rounds++ === 0 ? FIRST_REPORT_MS : REPORT_MS;
    return Promise.all(
      this.names.map(async (peer): Promise<PeerAnswer> => {
        try {
          return {
            peer,
            report: await this.link.ask<PeerReport>(endpointOf(peer)!, '/report', timeoutMs, stop),
          };
        } catch (err) {
          if (!isDbError(err, 'NET_CONNECT')) throw err;
          return { peer, report: null, problem: err.message };
        }
      }),
    );
  }

  /** Throws NET_CONNECT. */
  askMembers(peer: string, stop: AbortSignal): Promise<PeerMembers> {
    return this.link.ask(endpointOf(peer)!, '/members', REPORT_MS, stop);
  }

  /** Its `name` is that of the compute that the cluster had at this address, if any. Throws NET_CONNECT. */
  askInvitation(peer: string, host: string, port: number, stop: AbortSignal): Promise<Invitation> {
    const query = new URLSearchParams({ host, port: String(port) });
    return this.link.ask(endpointOf(peer)!, `/invitation?${query.toString()}`, INVITATION_MS, stop);
  }

  private async answer(path: string, query: URLSearchParams): Promise<unknown> {
    const { root } = this;
    if (path === '/report') return this.report;
    if (this.holds !== 'cluster') throw new DbError('CLUSTER_MISSING', 'it has no cluster');
    if (path === '/members')
      return Cluster.use(root, ({ manifest: { stored } }): PeerMembers => {
        const { settled, retired } = stored.membership;
        return { configuration: stored.configuration, settled, retired };
      });
    if (path !== '/invitation') return undefined;
    const former = Cluster.use(root, ({ manifest }) => readRoster(manifest.volume.socketDir)).find(
      ({ host, port }) => host === query.get('host') && String(port) === query.get('port'),
    );
    return makeInvitation({ root, parts: HOST_PARTS, name: former?.name ?? null });
  }
}

function holdingOf(root: string): Holding {
  return Cluster.use(root, ({ manifest: { stored } }) => {
    const { voters, electQuorum, generation } = quorumOf(stored.configuration);
    const own = stored.storageNodes.filter(({ id, dir }) => dir !== '' && voters.includes(id));
    const isSelfSufficient = own.length >= electQuorum;
    return {
      kind: 'cluster',
      id: stored.volumeId,
      generation,
      isSelfSufficient,
      isCopy: isMarkedCopy(root),
      isJoining: readProgress(root)?.step === 'joining',
    };
  });
}
