/**
 * The balancer: it runs the planner (engine/placement/plan.ts), and stores the result in the members' document. Every
 * node has one, and that of the first live voter is active. Two at once do no harm, because only one successor of a
 * placement can be chosen. It also passes the votes of dead voters (vote-passer.ts).
 *
 * It has no timer. It looks at the members in each round of gossip, and plans when something that the planner depends on
 * has changed. So an idle cluster stays in idle mode, and a cluster without a placement does nothing here.
 */
import type { Logger } from 'pino';
import { errorMessage, isDbError } from '../../../base/errors.js';
import { maskOf, type GroupMask } from '../../../engine/placement/group-mask.js';
import { namedGroups, type Placement } from '../../../engine/placement/placement.js';
import { isAway, isOverdue } from '../../../engine/placement/plan-members.js';
import { planInSteps } from '../../../engine/placement/plan.js';
import type { Configuration } from '../../../engine/quorum/index.js';
import type { BalancerStatus } from '../../../net/node-status.js';
import type { Clock } from '../../../base/time/clock.js';
import { takeSteps } from '../../volume/take-steps.js';
import type { Volume } from '../../volume/volume.js';
import { GroupWeights } from './group-weights.js';
import type { KnownPlacement } from './known-placement.js';
import { MemberWatch, type SeenMember } from './member-watch.js';
import { isUnannounced, Proposer } from './proposer.js';
import { VotePasser, type VotePasserParts } from './vote-passer.js';

/** Gossip does not tell when disks change. So it plans this often anyway: with problems, and without. */
const RECHECK_MS = { troubled: 10_000, well: 300_000 };
/** The least time between two plans. It also leaves the document to commands in between. */
const PAUSE_MS = 500;
/** The pause after a failure doubles up to this. */
const RETRY_MS_MAX = 30_000;
/** After this many failures in a row, the status shows the last one. */
const FAILURES_SHOWN = 3;
/** The time that a proposer has to announce its change; a node that is not active waits longer. */
const ANNOUNCE_MS = { active: 900, other: 3000 };

export interface BalancerParts extends Pick<VotePasserParts, 'commands' | 'branches'> {
  readonly home: Volume;
  readonly placement: KnownPlacement;
  readonly clock: Clock;
  /** Null while it is not open. */
  main(): Volume | null;
}

/** The result of the last plan. */
interface Outcome {
  /** See factsOf(). */
  readonly facts: string;
  /** The generation of the members, and which of them were away or not ready. */
  readonly presence: string;
  readonly version: number;
  readonly generation: number;
  readonly atMs: number;
  readonly isFinal: boolean;
  readonly problems: readonly string[];
}

export class Balancer {
  private readonly watch: MemberWatch;
  private readonly weights: GroupWeights;
  private readonly proposer: Proposer;
  private readonly votes: VotePasser;
  private isActive = false;
  private outcome: Outcome | null = null;
  /** Whether something has changed since `outcome`. */
  private isOutdated = true;
  private unannouncedSinceMs: number | null = null;
  private notBeforeMs = -Infinity;
  private failures = 0;
  private lastError = '';
  private running: Promise<void> | null = null;
  private isStopping = false;

  constructor(
    private readonly parts: BalancerParts,
    private readonly logger: Logger,
  ) {
    const { home, placement, clock, main, commands, branches } = parts;
    this.watch = new MemberWatch(home, clock);
    this.weights = new GroupWeights(main, clock, logger);
    this.proposer = new Proposer(home, placement);
    this.votes = new VotePasser(
      { nodeId: home.config.nodeId, clock, commands, branches, ask: (members) => this.watch.ask(members) },
      logger,
    );
  }

  start(): void {
    const { home, placement } = this.parts;
    home.peers.on('update', () => this.wake());
    // Not at once: the other listeners have yet to see the change.
    placement.on('change', () => setImmediate(() => this.wake()));
  }

  /** Resolves soon after the home volume has closed its connections. */
  async stop(): Promise<void> {
    this.isStopping = true;
    this.votes.stop();
    await this.running;
  }

  /** Undefined without a placement. */
  get status(): BalancerStatus | undefined {
    const { home, placement, main } = this.parts;
    if (!placement.current) return undefined;
    const { isActive, outcome } = this;
    const isCurrent =
      outcome?.version === placement.current.version &&
      outcome.generation === home.membership.configuration?.generation;
    return {
      isActive,
      isSettled: isCurrent && outcome.isFinal && !this.isOutdated,
      problems: [
        ...(this.failures >= FAILURES_SHOWN ? [`the placement cannot be changed: ${this.lastError}`] : []),
        ...(outcome?.problems ?? []),
        ...this.votes.problems(isActive),
      ],
      passesVotes: this.votes.state,
      recentGroups: recentGroups(main()),
    };
  }

  private wake(): void {
    const { home, clock } = this.parts;
    const { configuration } = home.membership;
    if (this.isStopping || !configuration) return;
    try {
      const work = this.dueWork(configuration);
      if (!work) this.failures = 0;
      if (!work || this.running || clock.now() < this.notBeforeMs) return;
      this.notBeforeMs = clock.now() + PAUSE_MS;
      this.running = work()
        .then(
          () => void (this.failures = 0),
          (err: unknown) => this.failed(err),
        )
        .finally(() => (this.running = null));
    } catch (err) {
      this.failed(err);
    }
  }

  private dueWork(configuration: Configuration): (() => Promise<unknown>) | null {
    const { placement: known, clock } = this.parts;
    const placement = known.current;
    const planning = placement && this.duePlan(configuration, placement, this.look(configuration, placement));
    const isWaiting = isUnannounced(this.proposer.accepted, placement, configuration);
    this.unannouncedSinceMs = isWaiting ? (this.unannouncedSinceMs ?? clock.now()) : null;
    if (this.unannouncedSinceMs === null) return planning;
    // A plan would begin from a placement that is probably outdated, and would get in the way of its proposer.
    const isLate = clock.now() - this.unannouncedSinceMs >= ANNOUNCE_MS[this.isActive ? 'active' : 'other'];
    return isLate ? () => this.proposer.propose(configuration, null) : null;
  }

  /** The part of a round that every node does. Returns the members. */
  private look(configuration: Configuration, placement: Placement): SeenMember[] {
    this.watch.observe(configuration);
    const members = this.watch.fromGossip(configuration);
    const isSettled = this.parts.home.membership.status.settled >= configuration.generation;
    this.votes
      .consider({ placement, configuration, isSettled, members, document: this.proposer.accepted })
      .catch((err: unknown) => this.logger.error({ err }, `passing a vote: ${errorMessage(err)}`));
    return members;
  }

  private duePlan(
    configuration: Configuration,
    placement: Placement,
    members: readonly SeenMember[],
  ): (() => Promise<void>) | null {
    const { home, clock } = this.parts;
    const voters = members.filter((member) => member.voter && !isAway(member));
    this.isActive = (voters.find(({ isReady }) => isReady) ?? voters[0])?.id === home.config.nodeId;
    if (!this.isActive) return (this.outcome = null);
    const { outcome } = this;
    this.isOutdated = outcome?.facts !== factsOf(configuration, placement, members);
    const recheckMs = RECHECK_MS[outcome?.problems.length === 0 ? 'well' : 'troubled'];
    const isDue =
      !outcome || this.isOutdated || this.weights.isDue || clock.now() - outcome.atMs >= recheckMs;
    return isDue ? () => this.plan(configuration, placement) : null;
  }

  private async plan(configuration: Configuration, placement: Placement): Promise<void> {
    const { weights, logger } = this;
    const members = await this.watch.ask(configuration);
    if (this.isStopping) return;
    const { generation } = configuration;
    const presence = JSON.stringify([generation, members.map((member) => presenceOf(member, placement))]);
    // Such changes begin large moves, which must not be planned with the sizes from before a bulk load.
    const isNew = this.outcome?.presence !== presence || this.outcome.version !== placement.version;
    if (isNew || weights.isDue) await weights.update(placement.striping);
    const { next, problems } = await takeSteps(
      planInSteps({ placement, members, groupBytes: weights.bytes }),
    );
    for (const problem of problems)
      if (!this.outcome?.problems.some((old) => withoutCounts(old) === withoutCounts(problem)))
        logger.warn(`balancer: ${problem}`);
    const isComing = ({ id, deadMs, status }: SeenMember): boolean =>
      id === placement.adding || deadMs === 0 || Boolean(status?.rebuild);
    this.outcome = {
      // A plan that is not carried out is made again.
      facts: next ? '' : factsOf(configuration, placement, members),
      presence,
      version: placement.version,
      generation,
      atMs: this.parts.clock.now(),
      isFinal: !next && weights.bytes !== null && !members.some(isComing),
      problems,
    };
    if (!next || this.isStopping) return;
    if (await this.proposer.propose(configuration, { from: placement, next }))
      logger.info({ version: next.version, ...changesOf(placement, next) }, 'balancer: groups are to move');
  }

  private failed(err: unknown): void {
    const message = errorMessage(err);
    if (!this.isStopping && (this.failures === 0 || message !== this.lastError))
      this.logger[isDbError(err) ? 'warn' : 'error']({ err }, `balancer: ${message}`);
    this.lastError = message;
    const pauseMs = Math.min(RETRY_MS_MAX, PAUSE_MS * 2 ** ++this.failures);
    // At random, so that two proposers do not keep interrupting each other.
    this.notBeforeMs = this.parts.clock.now() + pauseMs * (0.5 + Math.random() / 2);
  }
}

/** A new node's own history begins with its first copies, so they are compared with the oldest that any node has. */
function recentGroups(main: Volume | null): GroupMask {
  if (!main) return '';
  const { holdings, horizon } = main.pages;
  const others = main.peers.connected.filter(({ status }) => status.appliedLsn > 0);
  const oldest = Math.min(horizon, ...others.map(({ status }) => status.gcLsn));
  return maskOf(holdings.groups('held').filter((group) => holdings.since(group) > oldest));
}

/** Everything that the planner depends on and that gossip carries. */
function factsOf(
  { generation }: Configuration,
  placement: Placement,
  members: readonly SeenMember[],
): string {
  const facts = members.map((member) => [presenceOf(member, placement), member.heldInAll, member.heldInAny]);
  return JSON.stringify([generation, placement.version, facts]);
}

function presenceOf(member: SeenMember, placement: Placement): string {
  if (!isAway(member)) return member.isReady ? 'ready' : 'unready';
  if (member.deadMs === 0) return 'silent';
  return isOverdue(member, placement) ? 'overdue' : 'dead';
}

function withoutCounts(problem: string): string {
  return problem.replace(/ \(\d+ groups?\)$/, '');
}

/** The number of groups that each node gains and loses. */
function changesOf(before: Placement, after: Placement): Record<'gains' | 'losses', Record<string, number>> {
  const only = (a: Placement, b: Placement): Record<string, number> => {
    const counts = a.nodes.map(({ id }): [string, number] => {
      const other = new Set(namedGroups(b, id));
      return [id, namedGroups(a, id).filter((group) => !other.has(group)).length];
    });
    return Object.fromEntries(counts.filter(([, count]) => count > 0));
  };
  return { gains: only(after, before), losses: only(before, after) };
}
