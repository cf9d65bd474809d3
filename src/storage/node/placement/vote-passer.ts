/**
 * Passes the vote of a dead voter to a page node when engine/placement/plan-votes.ts says so, by running `aurora storage
 * vote`: a command knows how to change the branches, wake computes and update cluster.db.
 *
 * Only a node that was started from a cluster directory can do that. The first such node does, and when it has used up
 * its attempts, the next. The nodes take turns by asking each other, which may fail; two commands at once are safe.
 */
import type { Logger } from 'pino';
import { LAG_BYTES_MAX } from '../../../engine/placement/moves.js';
import type { Placement } from '../../../engine/placement/placement.js';
import { planVote, type Vote, type VoteMember } from '../../../engine/placement/plan-votes.js';
import { votersOf, type Configuration } from '../../../engine/quorum/index.js';
import { stillPassing, type MembersDocument } from '../../../engine/register/index.js';
import type { BalancerStatus } from '../../../net/node-status.js';
import type { Clock } from '../../../base/time/clock.js';
import type { OwnCommands } from '../own-commands.js';
import type { SeenMember } from './member-watch.js';

/** The pauses after the attempts to pass one vote. The last attempt is followed by none. */
const PAUSES_MS = [5000, 30_000, 120_000, 600_000, Infinity];
/** A vote that is halfway is left to its command for this long, or for `replaceAfterMs` if that is less. */
const BEGUN_MS = 60_000;
/** The pause between two checks whose turn it is. */
const TURN_MS = 5000;
const COMMAND_SECONDS = 600;

export interface VotePasserParts {
  readonly nodeId: string;
  readonly clock: Clock;
  /** Null: this node has no cluster directory. */
  readonly commands: Pick<OwnCommands, 'run'> | null;
  /** The configurations of the branches. */
  branches(): readonly Configuration[];
  /** The members' own answers. */
  ask(configuration: Configuration): Promise<readonly Pick<SeenMember, 'id' | 'passesVotes'>[]>;
}

export interface VoteScene {
  readonly placement: Placement;
  readonly configuration: Configuration;
  readonly isSettled: boolean;
  readonly members: readonly SeenMember[];
  /** The one that this node accepted last. */
  readonly document: MembersDocument | null;
}

/** This node's work on the vote of one member. */
interface Job {
  readonly from: string;
  readonly sinceMs: number;
  attempts: number;
  notBeforeMs: number;
  failure: string | null;
}

export class VotePasser {
  private job: Job | null = null;
  /** Why no node passes a vote that should pass. */
  private obstacle: string | null = null;
  private isBusy = false;
  private isRunning = false;
  private isStopping = false;

  constructor(
    private readonly parts: VotePasserParts,
    private readonly logger: Logger,
  ) {}

  get state(): BalancerStatus['passesVotes'] {
    if (this.isRunning) return 'running';
    return this.parts.commands && this.job?.notBeforeMs !== Infinity ? 'able' : 'unable';
  }

  /** `isActive`: this node reports the obstacles that all nodes see. */
  problems(isActive: boolean): string[] {
    return [isActive ? this.obstacle : null, this.job?.failure].flatMap((problem) => problem ?? []);
  }

  /** Begins no further command. */
  stop(): void {
    this.isStopping = true;
  }

  /** Call it in every round of gossip. Resolves when the command that it has begun, if any, has ended. */
  async consider(scene: VoteScene): Promise<void> {
    if (this.isBusy) return;
    const { placement, configuration, isSettled, document } = scene;
    const planned = planVote({
      placement,
      configuration,
      isSettled,
      members: withSoundness(scene.members),
      passing: stillPassing(document, configuration) ?? null,
      branches: this.parts.branches().map(votersOf),
    });
    if (!planned) this.job = null;
    if (!planned || 'problem' in planned) return void (this.obstacle = planned?.problem ?? null);
    const { vote, isBegun } = planned;
    const nowMs = this.parts.clock.now();
    if (this.job?.from !== vote.from) {
      this.job = { from: vote.from, sinceMs: nowMs, attempts: 0, notBeforeMs: nowMs, failure: null };
      this.obstacle = null;
    }
    const { job } = this;
    const waitMs = isBegun && job.attempts === 0 ? Math.min(BEGUN_MS, placement.replaceAfterMs) : 0;
    if (nowMs < Math.max(job.notBeforeMs, job.sinceMs + waitMs)) return;
    this.isBusy = true;
    try {
      job.notBeforeMs = nowMs + TURN_MS;
      if (await this.hasTurn(configuration, vote)) await this.attempt(job, vote);
    } finally {
      this.isBusy = false;
    }
  }

  private async hasTurn(configuration: Configuration, vote: Vote): Promise<boolean> {
    const members = await this.parts.ask(configuration);
    const inTurn =
      members.find(({ passesVotes }) => passesVotes === 'running') ??
      members.find(({ passesVotes }) => passesVotes === 'able');
    this.obstacle = inTurn
      ? null
      : `no running node can pass on the vote of node ${vote.from}; run: aurora ${commandOf(vote).join(' ')}`;
    return inTurn?.id === this.parts.nodeId && !this.isStopping;
  }

  private async attempt(job: Job, vote: Vote): Promise<void> {
    const { logger } = this;
    const what = `the vote of node ${vote.from} to node ${vote.to}`;
    logger.warn({ ...vote }, `passing ${what}`);
    this.isRunning = true;
    const { hasFailed, complaint } = await this.parts
      .commands!.run([...commandOf(vote), '--silent', '--timeout', String(COMMAND_SECONDS)])
      .finally(() => (this.isRunning = false));
    // A success counts too: the job ends when the rule finds nothing left to do.
    job.notBeforeMs = this.parts.clock.now() + PAUSES_MS[job.attempts++]!;
    const why = complaint.replaceAll(/^aurora storage vote: (error: )?/gm, '').replaceAll(/\s+/g, ' ');
    const next = job.notBeforeMs === Infinity ? `; run: aurora ${commandOf(vote).join(' ')}` : '';
    job.failure = hasFailed ? `could not pass ${what} (${why})${next}` : null;
    if (job.failure === null) logger.info({ ...vote }, `passed ${what}`);
    else if (!this.isStopping) logger.error({ ...vote, attempts: job.attempts }, job.failure);
  }
}

function commandOf({ from, to }: Vote): string[] {
  return ['storage', 'vote', to, '--from', from];
}

/** Positions from gossip are a round or two old, so the limit is wider than that of the command. */
function withSoundness(members: readonly SeenMember[]): VoteMember[] {
  const commitLsn = Math.max(...members.map(({ status }) => status?.commitLsn ?? 0));
  return members.map((member) => {
    const { isReady, status } = member;
    return { ...member, isSound: isReady && status!.voter && status!.scl >= commitLsn - LAG_BYTES_MAX };
  });
}
