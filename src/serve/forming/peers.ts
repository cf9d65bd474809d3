/** This host among its peers: it tells them what it holds, asks them the same, and admits them to its cluster. */
import { randomUUID } from 'node:crypto';
import { Cluster } from '../../cluster/records/cluster.js';
import type { Network } from '../../cluster/network.js';
import { addressOfHost, knownHosts, removedPeers } from '../../cluster/records/known-hosts.js';
import { clusterLayout } from '../../cluster/directory/layout.js';
import { makeInvitation } from '../../cluster/hosts/join/invite.js';
import { HOST_PARTS, type Invitation } from '../../cluster/hosts/join/token.js';
import { syncHosts } from '../../cluster/hosts/record/host-list.js';
import { readRoster } from '../../compute/failover/roster.js';
import { jsonOrNull } from '../../base/absent-files.js';
import { DbError, ignoring, isDbError } from '../../base/errors.js';
import { quorumOf, type Configuration } from '../../engine/quorum/index.js';
import { addressText } from '../../net/routes.js';
import { endpointOf } from '../../storage/config.js';
import type { PeerSettings } from '../settings.js';
import { isMarkedCopy } from '../../cluster/hosts/serving/copy.js';
import { obstacleOfJoin, type Applicant, type Holding, type PeerAnswer, type PeerReport } from './decide.js';
import { isOtherSecret, PeerLink } from './peer-link.js';
import { readProgress } from '../../cluster/hosts/serving/progress.js';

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
  /** Until this host may start, and has. */
  isWaiting = true;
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
    return {
      instance,
      changes,
      peers,
      holding: kind === 'cluster' ? holdingOf(this.root, this.isWaiting) : { kind },
    };
  }

  /** Leaves out the hosts that were removed from this one's cluster. */
  askAll(stop: AbortSignal): Promise<PeerAnswer[]> {
    const timeoutMs = this.rounds++ === 0 ? FIRST_REPORT_MS : REPORT_MS;
    return Promise.all(
      this.expected.map(async (peer): Promise<PeerAnswer> => {
        try {
          return {
            peer,
            report: await this.link.ask<PeerReport>(endpointOf(peer)!, '/report', timeoutMs, stop),
          };
        } catch (err) {
          if (!isDbError(err, 'NET_CONNECT')) throw err;
          return { peer, report: null, problem: err.message, hasOtherSecret: isOtherSecret(err.cause) };
        }
      }),
    );
  }

  private get expected(): string[] {
    const removed = removedPeers(clusterLayout(this.root));
    return this.names.filter((name) => !removed.includes(name));
  }

  /** Throws NET_CONNECT. */
  askMembers(peer: string, stop: AbortSignal): Promise<PeerMembers> {
    return this.link.ask(endpointOf(peer)!, '/members', REPORT_MS, stop);
  }

  /** Its `name` is that of the compute that the cluster had at this address, if any. Throws NET_CONNECT. */
  askInvitation(
    peer: string,
    network: Network,
    port: number,
    self: string | null,
    stop: AbortSignal,
  ): Promise<Invitation> {
    const applicant: Applicant = { address: addressOfHost(network), peers: this.names, self };
    const query = new URLSearchParams({
      host: network.advertise,
      port: String(port),
      as: JSON.stringify(applicant),
    });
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
    await this.assertAdmitted(query);
    const former = Cluster.use(root, ({ manifest }) => readRoster(manifest.volume.socketDir)).find(
      ({ host, port }) => host === query.get('host') && String(port) === query.get('port'),
    );
    return makeInvitation({ root, parts: HOST_PARTS, name: former?.name ?? null });
  }

  /** Throws CLUSTER_NOT_ADMITTED. */
  private async assertAdmitted(query: URLSearchParams): Promise<void> {
    const { root, expected } = this;
    const applicant = jsonOrNull<Applicant>(query.get('as'));
    if (!applicant)
      throw new DbError('CLUSTER_NOT_ADMITTED', 'the request does not say which host is asking');
    // A host that has lost its volume may be needed for the quorum.
    await syncHosts(root).catch(ignoring('DOCUMENT_TOO_FEW'));
    const hosts = new Map(knownHosts(clusterLayout(root)).map(({ address, state }) => [address, state]));
    // The list of a cluster that release 0.7 has formed lacks its hosts.
    const { members } = Cluster.use(root, ({ manifest }) => manifest.stored.configuration);
    const hasNode = members.some((member) => [member.host, addressText(member)].includes(applicant.address));
    if (hasNode && !hosts.has(applicant.address)) hosts.set(applicant.address, 'member');
    const obstacle = obstacleOfJoin(applicant, expected, hosts);
    if (obstacle !== null) throw new DbError('CLUSTER_NOT_ADMITTED', obstacle);
  }
}

function holdingOf(root: string, isWaiting: boolean): Holding {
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
      isWaiting,
    };
  });
}
