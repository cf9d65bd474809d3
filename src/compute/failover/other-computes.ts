/**
 * The other computes of the cluster, as storage nodes report them: which is primary, and which has overtaken
 * this one.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { FRESH_MS, hasEnded, isHeard, otherPrimary, primaryOf } from '../../engine/computes/policy.js';
import { computeOfWriter, type ComputeRole } from '../../engine/computes/types.js';
import { askVoters } from '../nodes/voters.js';
import type { Beacon } from './beacon.js';
import { readRoster } from './roster.js';
import { untilStopped } from '../../base/time/waiting.js';
import { type RunContext, knownQuorum } from '../run/context.js';

/** How long a start waits for reports about other computes. */
const ANSWER_MS = 2000;
/**
 * How long a primary that is to hand over waits for a report that its successor is running: a few heartbeats,
 * and less than commands wait for an answer.
 */
const SUCCESSOR_HEARTBEAT_MS = 1500;
/** How long a primary that hands over waits for a live successor, before it becomes the primary again. */
const SUCCESSION_MS = 20_000;
/** Longer than its host takes to stop, or it would fence a slow successor only to be stopped itself. */
const LEAVING_SUCCESSION_MS = 120_000;
const POLL_MS = 50;

/** A compute's view of the others in its cluster, from the storage nodes' answers to its heartbeats. */
export class OtherComputes {
  /**
   * Computes that were replicas, or our primary. If one of them fences us, it was promoted, and we become its
   * replica.
   */
  private readonly members = new Set<string>();

  constructor(
    private readonly context: RunContext,
    private readonly beacon: Beacon,
  ) {}

  /** Whether this compute was ever one of several. */
  get known(): boolean {
    return this.members.size > 0;
  }

  /** Whether another compute is the primary, and has started. */
  get primaryRuns(): boolean {
    const { name, failover } = this.context.config;
    return otherPrimary(this.beacon.reports(), name, failover)?.state === 'running';
  }

  /** Processes the latest answers. `role` is this compute's current role. */
  update(role: ComputeRole): void {
    for (const other of this.beacon.computes())
      if (other.name !== this.context.config.name && (other.role === 'replica' || role === 'replica'))
        this.members.add(other.name);
  }

  /** Waits for the answers of a read quorum, but not for long. Throws as untilStopped. */
  async answered(stop: AbortSignal): Promise<void> {
    await untilStopped(this.beacon.answered(knownQuorum(this.context).readQuorum, ANSWER_MS), stop);
  }

  /** Waits, for as long as it takes, until a read quorum of nodes answers. Throws as untilStopped. */
  async reachable(stop: AbortSignal): Promise<void> {
    const answers = (): boolean =>
      this.beacon.reports().filter(({ sinceMs }) => sinceMs <= FRESH_MS).length >=
      knownQuorum(this.context).readQuorum;
    let reached = false;
    while (!reached) reached = await untilStopped(this.beacon.heard(answers, ANSWER_MS), stop);
  }

  /** Whether another primary is alive, in which case this compute becomes its replica. */
  hasPrimary(): boolean {
    const { config, log } = this.context;
    const other = otherPrimary(this.beacon.reports(), config.name, config.failover);
    if (other) log.warn({ primary: other.name, epoch: other.epoch }, 'another compute is the primary');
    return other !== null;
  }

  /**
   * Whether `name` is a running replica. One that has just started may not have reported to the storage nodes
   * yet, so this waits for a few heartbeats.
   */
  async isRunningReplica(name: string): Promise<boolean> {
    const runs = (): boolean =>
      this.beacon.computes().some((c) => c.name === name && c.role === 'replica' && c.state === 'running');
    return this.beacon.heard(runs, SUCCESSOR_HEARTBEAT_MS);
  }

  /**
   * Waits until there is a primary with a newer epoch than ours. Returns false if `successor` has exited or
   * did not take over in time, or if we are stopping.
   */
  async succeeded(successor: string, epoch: number, isLeaving: boolean, stop: AbortSignal): Promise<boolean> {
    const { config, log } = this.context;
    const deadline = performance.now() + (isLeaving ? LEAVING_SUCCESSION_MS : SUCCESSION_MS);
    const ended = (): boolean => {
      const { readQuorum } = knownQuorum(this.context);
      return hasEnded(this.beacon.reports(), successor, readQuorum, config.failover);
    };
    while (performance.now() < deadline && !stop.aborted && !ended()) {
      const primary = primaryOf(this.beacon.computes());
      if (primary && primary.name !== config.name && primary.epoch > epoch && primary.state === 'running')
        return true;
      await untilStopped(sleep(POLL_MS), stop);
    }
    log.error(
      { successor },
      `the successor ${ended() ? 'has ended' : 'did not take over in time'}: this compute remains the primary`,
    );
    return false;
  }

  /** The newest epoch promised, according to the latest answers. */
  get newestEpoch(): number {
    return Math.max(0, ...this.beacon.reports().map(({ view }) => view.promisedEpoch));
  }

  /**
   * Whether an epoch above `epoch` was promised to another live compute, which means that two were promoted
   * at the same time. This is never true for the holder of the newest promise, so exactly one of them
   * continues.
   */
  async overtaken(epoch: number): Promise<boolean> {
    const { config, log } = this.context;
    const newest = await this.newestPromise();
    if (newest.epoch <= epoch || newest.by === config.name) return false;
    const lives = this.beacon
      .computes()
      .some(
        (c) =>
          c.name === newest.by &&
          (c.role === 'primary' || c.state === 'promoting') &&
          isHeard(c, config.failover),
      );
    if (lives) log.warn(newest, 'another compute was promoted at the same time');
    return lives;
  }

  /** Whether the writer that the newest epoch was promised to is one of us. */
  async fencedByMember(): Promise<boolean> {
    const newest = await this.newestPromise();
    const { name, socketDir } = this.context.config;
    // Hosts that start together may each consider their compute the primary, without having seen a replica
    // yet.
    const isInRoster = (by: string): boolean =>
      by !== name && readRoster(socketDir).some((c) => c.name === by);
    const isOurs = newest.by !== null && (this.members.has(newest.by) || isInRoster(newest.by));
    this.context.log.warn(newest, isOurs ? 'fenced by another compute of this cluster' : 'fenced');
    return isOurs;
  }

  /** Asks all voters for the newest promise. `by`: the compute, null when none is known. */
  private async newestPromise(): Promise<{ by: string | null; epoch: number }> {
    const { links } = this.context;
    const views = await askVoters(links, (client) => client.computes(ANSWER_MS));
    const newest = views.sort((a, b) => b.promisedEpoch - a.promisedEpoch)[0];
    return newest
      ? { by: computeOfWriter(newest.promisedTo), epoch: newest.promisedEpoch }
      : { by: null, epoch: 0 };
  }
}
