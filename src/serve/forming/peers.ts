/** This host among its peers: it tells them what it holds, asks them the same, and admits them to its cluster. */
import { randomUUID } from 'node:crypto';
import type { Network } from '../../cluster/network.js';
import { addressOfHost } from '../../cluster/records/known-hosts.js';
import { makeInvitation } from '../../cluster/hosts/join/invite.js';
import type { Invitation } from '../../cluster/hosts/join/token.js';
import { describeHost, syncHosts } from '../../cluster/hosts/record/host-list.js';
import { jsonOrNull } from '../../base/absent-files.js';
import { DbError, ignoring, isDbError } from '../../base/errors.js';
import { quorumOf } from '../../engine/quorum/index.js';
import { addressText } from '../../net/routes.js';
import { endpointOf } from '../../storage/config.js';
import type { PeerSettings } from '../settings.js';
import { isMarkedCopy } from '../../cluster/hosts/serving/copy.js';
import { obstacleOfJoin, type Applicant, type Holding, type PeerAnswer, type PeerReport } from './decide.js';
import { isOtherSecret, PeerLink } from './peer-link.js';
import { readProgress } from '../../cluster/hosts/serving/progress.js';
import { expectedPeers } from '../../cluster/status/expected.js';
import type { KnownMembers } from '../../cluster/status/sync-members.js';

/** A member usually starts after the first round, which a lost peer should not hold up for long. */
const FIRST_REPORT_MS = 2000;
const REPORT_MS = 8000;
/** The peer first asks its storage nodes, some of which may be silent. */
const INVITATION_MS = 20_000;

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
      expectedPeers(this.root, this.names).map(async (peer): Promise<PeerAnswer> => {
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

  /** Throws NET_CONNECT. */
  askMembers(peer: string, stop: AbortSignal): Promise<KnownMembers> {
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
    if (path === '/members') return describeHost(root).members;
    if (path !== '/invitation') return undefined;
    await this.assertAdmitted(query);
    return makeInvitation({ root, formerAt: `${query.get('host')}:${query.get('port')}` });
  }

  /** Throws CLUSTER_NOT_ADMITTED. */
  private async assertAdmitted(query: URLSearchParams): Promise<void> {
    const { root } = this;
    const expected = expectedPeers(root, this.names);
    const applicant = jsonOrNull<Applicant>(query.get('as'));
    if (!applicant)
      throw new DbError('CLUSTER_NOT_ADMITTED', 'the request does not say which host is asking');
    // A host that has lost its volume may be needed for the quorum.
    await syncHosts(root).catch(ignoring('DOCUMENT_TOO_FEW'));
    const known = describeHost(root);
    const hosts = new Map(known.hosts.map(({ address, state }) => [address, state]));
    // The list of a cluster that release 0.7 has formed lacks its hosts.
    const { members } = known.members.configuration;
    const hasNode = members.some((member) => [member.host, addressText(member)].includes(applicant.address));
    if (hasNode && !hosts.has(applicant.address)) hosts.set(applicant.address, 'member');
    const obstacle = obstacleOfJoin(applicant, expected, hosts);
    if (obstacle !== null) throw new DbError('CLUSTER_NOT_ADMITTED', obstacle);
  }
}

function holdingOf(root: string, isWaiting: boolean): Holding {
  const { clusterId, members, ownMembers } = describeHost(root);
  const { voters, electQuorum, generation } = quorumOf(members.configuration);
  return {
    kind: 'cluster',
    id: clusterId,
    generation,
    isSelfSufficient: ownMembers.filter(({ id }) => voters.includes(id)).length >= electQuorum,
    isCopy: isMarkedCopy(root),
    isJoining: readProgress(root)?.step === 'joining',
    isWaiting,
  };
}
