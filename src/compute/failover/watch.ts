/** The failover watch of a replica: whether the primary is gone, and when to take over. */
import type { Logger } from 'pino';
import { judgePrimary, mergeReports, primaryOf, type FailoverTimes } from '../../engine/computes/policy.js';
import type { KnownCompute } from '../../engine/computes/types.js';
import type { QuorumConfig } from '../../engine/quorum/config.js';
import type { Beacon } from './beacon.js';

export interface WatchOptions {
  name: string;
  /** The quorum at the time of the call: members of the volume come and go. */
  quorum: () => Pick<QuorumConfig, 'voters' | 'readQuorum'>;
  /** Asks the nodes for the newest members, and calls back when `quorum` has them. */
  updateMembers: (done: () => void) => void;
  times: FailoverTimes;
  log: Logger;
  /** Milliseconds of a monotonic clock. */
  now?: () => number;
}

/**
 * Watches the primary for a replica, and calls `onPromote` once, when it is this replica's turn to take over.
 */
export class FailoverWatch {
  private readonly now: () => number;
  private goneSinceMs: number | null = null;
  /**
   * The voters at the time when the membership was last refreshed, since the primary was found to be gone.
   */
  private confirmed: string | null = null;
  private isAsking = false;
  private isClosed = false;
  /** The last primary that had an epoch. */
  private remembered: KnownCompute | null = null;

  constructor(
    private readonly beacon: Beacon,
    private readonly options: WatchOptions,
    private readonly onPromote: (why: string, isSwitchover: boolean) => void,
  ) {
    this.now = options.now ?? (() => performance.now());
    beacon.on('update', this.check);
  }

  close(): void {
    this.isClosed = true;
    this.beacon.off('update', this.check);
  }

  private readonly check = (): void => {
    const { name, quorum, times, log } = this.options;
    const { voters, readQuorum } = quorum();
    const reports = this.beacon.reports().filter(({ nodeId }) => voters.includes(nodeId));
    this.remember(primaryOf(mergeReports(reports)));
    const verdict = judgePrimary(reports, name, readQuorum, times, this.remembered);
    if (verdict.kind === 'successor') return this.promote(`${verdict.of.name} hands over`, true);
    if (verdict.kind === 'stay') {
      this.goneSinceMs = this.confirmed = null;
      return;
    }
    if (this.confirmed !== voters.join()) return this.confirm(voters.join());
    if (this.goneSinceMs === null)
      log.warn({ primary: verdict.primary.name, afterMs: verdict.afterMs }, 'the primary is gone');
    this.goneSinceMs ??= this.now();
    if (this.now() - this.goneSinceMs >= verdict.afterMs)
      this.promote(`${verdict.primary.name} is gone, its epoch ${verdict.primary.epoch} is followed`);
  };

  /**
   * A primary disconnects from nodes that it removes, so they report it gone before a replica learns of the
   * change.
   */
  private confirm(voters: string): void {
    if (this.isAsking) return;
    this.isAsking = true;
    this.options.updateMembers(() => {
      this.isAsking = false;
      this.confirmed = voters;
      if (!this.isClosed) this.check();
    });
  }

  private remember(primary: KnownCompute | null): void {
    if (!primary || primary.epoch === 0 || primary.name === this.options.name) return;
    const { name, epoch } = this.remembered ?? primary;
    if (primary.epoch >= epoch || primary.name === name) this.remembered = primary;
  }

  private promote(why: string, isSwitchover = false): void {
    this.close();
    this.onPromote(why, isSwitchover);
  }
}
