/**
 * Fetches the pages that the writer of a base backup lacks from the nodes that hold them. A page is either fetched
 * as of the base backup's LSN, or the base backup fails: a node refuses what it lacks (engine/pages/rows/holdings.ts).
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import { formatLsn, type Lsn } from '../../../engine/lsn.js';
import type { BaseImage } from '../../../engine/pages/upkeep/base.js';
import { holdsGroup } from '../../../engine/placement/held-groups.js';
import type { PageRun, StorageClient } from '../../../net/storage-client.js';
import type { PeerStatus } from '../members/peer-status.js';

export interface HolderPeer {
  readonly id: string;
  readonly isSuspected: boolean;
  readonly status: Pick<PeerStatus, 'holdings' | 'appliedLsn'>;
  readonly client: Pick<StorageClient, 'changedPages' | 'renewLease' | 'releaseLease'>;
}

export interface HolderOptions {
  readonly nodeId: string;
  /** The connected peers. */
  peers(): readonly HolderPeer[];
  readonly signal: AbortSignal;
  /** How long a group may be without a holder that answers. The default covers the restart of a node. */
  readonly patienceMs?: number;
}

const PATIENCE_MS = 30_000;
const RETRY_MS = 250;
const FETCH_MS = 20_000;
const LEASE_ANSWER_MS = 5000;
/** A node that has failed is asked last for this long. */
const AVOID_MS = 60_000;

export class HolderPages {
  /** The connections on which the lease has been asked for. A node that restarts has forgotten it. */
  private readonly leased = new WeakSet<HolderPeer['client']>();
  private readonly failedAtMs = new Map<string, number>();
  private readonly leaseName: string;

  constructor(
    private readonly lsn: Lsn,
    private readonly options: HolderOptions,
  ) {
    this.leaseName = `base backup by node ${options.nodeId}`;
  }

  /**
   * Takes or renews the lease on all peers, since any may be needed when another fails or a group moves. Nothing
   * waits for the answers: a node without the lease may lose the history, and then refuses to read.
   */
  renewLeases(): void {
    for (const peer of this.options.peers()) this.renewLease(peer);
  }

  /** A lease that cannot be released expires. */
  async releaseLeases(): Promise<void> {
    const leased = this.options.peers().filter(({ client }) => this.leased.has(client));
    await Promise.allSettled(
      leased.map(({ client }) => client.releaseLease(this.leaseName, LEASE_ANSWER_MS)),
    );
  }

  /** Waits until each group has a holder, so that a base backup is not begun in vain. Throws BACKUP_NO_HOLDER. */
  async awaitHolders(groups: readonly number[]): Promise<void> {
    for (const group of groups) await this.withHolder(group, () => Promise.resolve());
  }

  /** Like basePages(), for blocks of one group. Throws BACKUP_NO_HOLDER, PAGE_NOT_FETCHED. */
  fetch(group: number, run: Omit<PageRun, 'lsn'>, known: readonly Lsn[]): Promise<BaseImage[]> {
    return this.withHolder(group, ({ client }) =>
      client.changedPages({ ...run, lsn: this.lsn }, known, FETCH_MS),
    );
  }

  private async withHolder<T>(group: number, ask: (holder: HolderPeer) => Promise<T>): Promise<T> {
    const { signal, patienceMs = PATIENCE_MS } = this.options;
    const deadlineMs = performance.now() + patienceMs;
    for (; ; await sleep(RETRY_MS, undefined, { signal })) {
      const problems: string[] = [];
      let unfetched: DbError | undefined;
      for (const peer of this.options.peers()) if (!this.leased.has(peer.client)) this.renewLease(peer);
      for (const holder of this.holdersOf(group))
        try {
          signal.throwIfAborted();
          return await ask(holder);
        } catch (err) {
          if (!isDbError(err)) throw err;
          if (err.code === 'PAGE_NOT_FETCHED') unfetched = err;
          this.failedAtMs.set(holder.id, performance.now());
          problems.push(`node ${holder.id}: ${errorMessage(err)}`);
        }
      if (unfetched) throw unfetched;
      if (performance.now() >= deadlineMs) throw noHolder(group, this.lsn, problems);
    }
  }

  /** The likeliest to answer first. Among equals the group decides, which spreads the work. */
  private holdersOf(group: number): HolderPeer[] {
    const holders = this.options.peers().filter(({ status }) => holdsGroup(status, group));
    const now = performance.now();
    const rank = ({ id, isSuspected, status }: HolderPeer): number =>
      (isSuspected ? 4 : 0) +
      (now - (this.failedAtMs.get(id) ?? -Infinity) < AVOID_MS ? 2 : 0) +
      (status.appliedLsn < this.lsn ? 1 : 0);
    const first = group % Math.max(1, holders.length);
    return [...holders.slice(first), ...holders.slice(0, first)].sort((a, b) => rank(a) - rank(b));
  }

  private renewLease({ id, client }: HolderPeer): void {
    this.leased.add(client);
    client
      .renewLease({ name: this.leaseName, lsn: this.lsn }, LEASE_ANSWER_MS)
      .catch(() => this.failedAtMs.set(id, performance.now()));
  }
}

function noHolder(group: number, at: Lsn, problems: readonly string[]): DbError {
  const what =
    problems.length === 0
      ? `no storage node that holds group ${group} of the pages can be reached`
      : `no storage node can read group ${group} of the pages as of ${formatLsn(at)} (${problems.join('; ')})`;
  // A status has the message only.
  return new DbError('BACKUP_NO_HOLDER', `${what}; see "aurora inspect placement"`, {
    reaction: 'retry',
    details: { group },
  });
}
