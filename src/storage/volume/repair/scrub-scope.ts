/**
 * Which pages a storage node scrubs, and with whom it compares them. Without a placement that is every page, with all
 * peers. In a spread cluster, a group is compared among its holders, and the common part with the voters, so that the
 * work of a pass does not grow with the number of page nodes.
 */
import type { Lsn } from '../../../engine/lsn.js';
import type { PageStore } from '../../../engine/pages/store.js';
import type { ScrubRun } from '../../../engine/pages/upkeep/scrub.js';
import { holdsGroup } from '../../../engine/placement/held-groups.js';
import { groupOf, isStriped, stripesOf } from '../../../engine/placement/striping.js';
import type { Holders } from '../members/holders.js';
import type { ConnectedPeer, Peers } from '../members/peers.js';

export interface ScrubScopeParts {
  readonly nodeId: string;
  readonly pages: PageStore;
  readonly holders: Pick<Holders, 'striping' | 'copies'>;
  peers(): Peers;
  /** The members that have a vote. */
  voters(): readonly string[];
}

/** A peer as it was when it was chosen: a connection that is lost later fails its requests. */
export type ReadyPeer = Pick<ConnectedPeer, 'id' | 'client' | 'status'>;

/** The peers to compare with, as of one LSN. */
export interface Comparison {
  readonly at: Lsn;
  readonly peers: readonly ReadyPeer[];
  /** The nodes that must agree, counted over all that have the page, whether they are asked or not. */
  readonly majority: number;
}

/**
 * Maximum number of runs compared at once. It is below a node's limit of concurrent requests per connection.
 */
const BATCH_RUNS_MAX = 64;

export class ScrubScope {
  constructor(private readonly parts: ScrubScopeParts) {}

  /**
   * Splits runs at the borders of stripes, and collects about `pagesMax` pages to be compared together: most
   * relations are small, and each request is a round trip.
   */
  *batches(runs: readonly ScrubRun[], pagesMax: number): Generator<ScrubRun[]> {
    let batch: ScrubRun[] = [];
    let pages = 0;
    for (const whole of runs)
      for (const run of this.split(whole)) {
        if (batch.length === BATCH_RUNS_MAX || (pages > 0 && pages + run.count > pagesMax)) {
          yield batch;
          batch = [];
          pages = 0;
        }
        batch.push(run);
        pages += run.count;
      }
    if (batch.length > 0) yield batch;
  }

  /** Whether this node holds a run's pages. With `at`: whether it has their history as of that LSN, too. */
  holds(run: ScrubRun, at = Infinity): boolean {
    const { holdings } = this.parts.pages;
    const group = this.groupOf(run);
    return group === null || (holdings.state(group) === 'held' && holdings.since(group) <= at);
  }

  /** Selects among `peers` for a run; null stands for the lists of relations and facts. */
  comparison(run: ScrubRun | null, at: Lsn, peers: readonly ReadyPeer[]): Comparison {
    const { nodeId, holders } = this.parts;
    const voters = this.parts.voters();
    if (holders.striping === null) return { at, peers, majority: majorityOf(voters.length) };
    const group = run && this.groupOf(run);
    if (group === null) {
      const majority = majorityOf(new Set([nodeId, ...voters]).size);
      return { at, peers: peers.filter(({ id }) => voters.includes(id)), majority };
    }
    const { all } = this.parts.peers();
    const known = all.filter(({ status }) => status && holdsGroup(status, group)).length + 1;
    // A holder that this node has not heard of still counts.
    const majority = majorityOf(Math.max(known, Math.min(holders.copies, all.length + 1)));
    return { at, peers: peers.filter(({ status }) => holdsGroup(status, group)), majority };
  }

  /** Null: the run belongs to the common part, or the cluster is not spread. */
  private groupOf(run: ScrubRun): number | null {
    const { striping } = this.parts.holders;
    if (!striping || run.kind !== 'pages' || !isStriped(run.fork)) return null;
    return groupOf(striping, run.rel.relNumber, run.first);
  }

  private split(run: ScrubRun): ScrubRun[] {
    const { striping } = this.parts.holders;
    if (!striping || run.kind !== 'pages' || !isStriped(run.fork)) return [run];
    const stripes = stripesOf(striping, run.rel.relNumber, run.first, run.count);
    return [...stripes].map(({ first, count }) => ({ ...run, first, count }));
  }
}

function majorityOf(nodes: number): number {
  return Math.floor(nodes / 2) + 1;
}
