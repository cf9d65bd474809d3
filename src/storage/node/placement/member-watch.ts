/**
 * The cluster's members as the balancer sees them: from gossip, which tells when to plan, and from their own answers,
 * from which it plans. Every node measures how long members are dead, so that the wait does not begin again when
 * another node takes over the balancer.
 */
import { DeadTime } from '../../../engine/placement/plan-dead-time.js';
import type { PlanMember } from '../../../engine/placement/plan-members.js';
import { quorumOf, type Configuration, type Member } from '../../../engine/quorum/index.js';
import { checkNodeStatus, type BalancerStatus, type NodeStatus } from '../../../net/node-status.js';
import type { Clock } from '../../../base/time/clock.js';
import { peerStatusOf, type PeerStatus } from '../../volume/members/peer-status.js';
import type { Volume } from '../../volume/volume.js';
import { unsuspectedPeers } from './proposer.js';

const ASK_MS = 2000;
/** While a member is missing, gossip has a round in each interval. A pause of this many is not the member's. */
const STEP_INTERVALS_MAX = 3;

export interface SeenMember extends PlanMember {
  /** Null if it is away. */
  readonly status: PeerStatus | null;
  /** Only in its own answer. */
  readonly passesVotes?: BalancerStatus['passesVotes'] | undefined;
}

export class MemberWatch {
  private readonly deadTime: DeadTime;

  constructor(
    private readonly home: Volume,
    private readonly clock: Clock,
  ) {
    this.deadTime = new DeadTime(STEP_INTERVALS_MAX * home.config.gossip.intervalMs);
  }

  /** Call it in every round of gossip. */
  observe(configuration: Configuration): void {
    const { home } = this;
    const { voters, electQuorum } = quorumOf(configuration);
    const reached = [home.config.nodeId, ...unsuspectedPeers(home).map(({ id }) => id)];
    this.deadTime.observe(
      this.clock.now(),
      home.peers.all.filter(({ isSuspected }) => isSuspected).map(({ id }) => id),
      voters.filter((id) => reached.includes(id)).length >= electQuorum,
    );
  }

  /** Without disks and recent groups, which gossip does not carry: they change even in an idle cluster. */
  fromGossip({ members }: Configuration): SeenMember[] {
    const { home } = this;
    const statuses = new Map(unsuspectedPeers(home).map(({ id, status }) => [id, status]));
    statuses.set(home.config.nodeId, peerStatusOf(home.status()));
    return members.map((member) => this.seen(member, statuses.get(member.id)));
  }

  /** A member that does not answer counts as away. The request does not end a peer's idle mode. */
  async ask({ members }: Configuration): Promise<SeenMember[]> {
    const { home } = this;
    const statuses = new Map<string, NodeStatus>();
    await Promise.allSettled(
      unsuspectedPeers(home).map(async ({ id, client }) =>
        statuses.set(id, checkNodeStatus(await client.status(ASK_MS))),
      ),
    );
    statuses.set(home.config.nodeId, home.status());
    return members.map((member) => {
      const status = statuses.get(member.id);
      const seen = this.seen(member, status && peerStatusOf(status));
      if (!status) return seen;
      const { totalBytes, pagesFreeBytes: freeBytes, reserveBytes } = status.disk;
      const disk =
        totalBytes === undefined || freeBytes === undefined ? null : { totalBytes, freeBytes, reserveBytes };
      return {
        ...seen,
        disk,
        recent: status.balancer?.recentGroups ?? '',
        passesVotes: status.balancer?.passesVotes,
      };
    });
  }

  /** A node that does not know of a placement yet has not said which groups it holds, so it counts as away. */
  private seen({ id, zone, host, voter }: Member, status: PeerStatus | undefined): SeenMember {
    const member = { id, zone, host, voter, disk: null, recent: '' };
    if (!status?.moves)
      return {
        ...member,
        deadMs: this.deadTime.of(id),
        isReady: false,
        heldInAll: '',
        heldInAny: '',
        status: null,
      };
    const { state, rebuild, ingestError, appliedLsn, moves } = status;
    const isReady = state === 'running' && rebuild === null && ingestError === null && appliedLsn > 0;
    return {
      ...member,
      deadMs: null,
      isReady,
      heldInAll: moves.heldInAll,
      heldInAny: moves.heldInAny,
      status,
    };
  }
}
