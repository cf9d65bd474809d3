/** The lease on history that a compute takes at its start and renews while it runs. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Logger } from 'pino';
import { DbError, errorMessage } from '../../base/errors.js';
import { formatLsn, type Lsn } from '../../engine/lsn.js';
import type { Cancel } from '../../base/time/clock.js';
import type { StorageClient } from '../../net/storage-client.js';
import { cover } from './coverage.js';
import type { StorageLinks } from './links.js';
import { connectedVoters } from './voters.js';

/**
 * The longest interval between renewals, except in idle mode. It is always well within what the nodes grant.
 */
const RENEW_MS_MAX = 5000;
const RENEWALS_PER_TTL = 6;
const ANSWER_MS = 3000;
/** How long a start waits for the other nodes once the first has granted the lease. */
const GRACE_MS = 50;

/**
 * Holds a lease on history with every member, voter or not, so that garbage collection keeps the page versions that
 * this compute may still read.
 *
 * A writer needs the lease while it starts, because its data directory is built from reads at its start LSN.
 * Afterwards it moves the lease to the commit LSN. From then on it reads only blocks that are still absent.
 * Nothing has changed, truncated or dropped those since the start, or they would be present or their file
 * gone. The nodes serve such a page at the start LSN wherever the horizon is (engine/pages/before-horizon.ts), or else
 * at the lease's LSN (unchanged.ts).
 */
export class LeaseKeeper {
  private cancelRenewal: Cancel | undefined;
  /** The interval that the nodes' grant allows. */
  private everyMs = RENEW_MS_MAX;
  private closed = false;
  private readonly failing = new Set<string>();
  private hold = (client: StorageClient): Promise<{ horizon: Lsn; ttlMs: number }> =>
    client.renewLease({ name: this.name, lsn: this.needed() }, ANSWER_MS);

  constructor(
    private readonly name: string,
    private readonly links: StorageLinks,
    private needed: () => Lsn,
    private readonly log: Logger,
  ) {
    links.on('up', this.onUp);
  }

  /**
   * Takes the lease on all connected nodes. Throws NODE_HISTORY_GONE if none of them still has all history
   * from the LSN on, or in a spread cluster none of the holders of some group.
   */
  async take(): Promise<void> {
    const at = this.needed();
    const hasHistory = new Map<string, boolean>();
    const ask = async (client: StorageClient): Promise<void> => {
      const horizon = await this.renew(client);
      if (horizon !== null) hasHistory.set(client.nodeId, horizon <= at);
      if (horizon === null || horizon > at) throw new Error('no lease here');
    };
    const { links } = this;
    await (links.holders.isSpread ? cover(links, ask) : firstAndOthers(links.connected().map(ask)));
    this.schedule();
    const isGone = (nodeIds: readonly string[]): boolean =>
      nodeIds.some((id) => hasHistory.has(id)) && !nodeIds.some((id) => hasHistory.get(id));
    if (isGone([...hasHistory.keys()]) || links.holders.sets.some(isGone))
      throw new DbError('NODE_HISTORY_GONE', `no storage node has history from ${formatLsn(at)} on any more`);
  }

  /** The LSN from which the lease keeps history: the compute has written or replayed all WAL before it. */
  get reached(): Lsn {
    return this.needed();
  }

  /** From now on, `needed` returns the LSN from which history must be kept. */
  moveTo(needed: () => Lsn): void {
    this.needed = needed;
  }

  /** From now on, renews the lease with `hold`, which makes it a lease of another kind. */
  holdBy(hold: (client: StorageClient) => Promise<{ horizon: Lsn; ttlMs: number }>): void {
    this.hold = hold;
    for (const client of this.links.connected()) void this.renew(client);
  }

  /** Stops renewing the lease, which then expires. Safe to repeat. */
  leave(): void {
    this.closed = true;
    this.cancelRenewal?.();
    this.links.off('up', this.onUp);
  }

  /** Ends the lease, on the nodes that can be reached. Safe to repeat. */
  close(): void {
    if (this.closed) return;
    this.leave();
    for (const client of this.links.connected())
      client.releaseLease(this.name, ANSWER_MS).catch((err: unknown) => {
        // It will expire anyway.
        this.log.debug(
          { node: client.nodeId, err: errorMessage(err) },
          'the lease on history was not released',
        );
      });
  }

  /**
   * Repeats the end of the lease, and waits for one voter's answer. A node saves its commit LSN before it gives that, so
   * after a writer's last message this makes sure that a crash of the nodes does not lose it. Never fails.
   */
  async confirmEnd(): Promise<void> {
    await Promise.any(
      connectedVoters(this.links).map((client) => client.releaseLease(this.name, ANSWER_MS)),
    ).catch(() => this.log.warn('no storage node has confirmed that it saved the commit LSN'));
  }

  private readonly onUp = (client: StorageClient): void => void this.renew(client);

  private schedule(): void {
    if (this.closed) return;
    this.cancelRenewal = this.links.pace.after(Math.min(RENEW_MS_MAX, this.everyMs), this.everyMs, () => {
      void Promise.all(this.links.connected().map((client) => this.renew(client))).then(() =>
        this.schedule(),
      );
    });
  }

  /** The node's horizon; null when it did not answer. */
  private async renew(client: StorageClient): Promise<Lsn | null> {
    if (this.closed) return null;
    try {
      const { horizon, ttlMs } = await this.hold(client);
      this.everyMs = ttlMs / RENEWALS_PER_TTL;
      this.failing.delete(client.nodeId);
      return horizon;
    } catch (err) {
      if (!this.failing.has(client.nodeId) && !this.closed)
        this.log.warn(
          { node: client.nodeId, err: errorMessage(err) },
          'the lease on history was not renewed',
        );
      this.failing.add(client.nodeId);
      return null;
    }
  }
}

/** A hanging node must not delay the start; it will not be read from anyway. */
async function firstAndOthers(asked: readonly Promise<void>[]): Promise<void> {
  const all = Promise.allSettled(asked);
  const enough = Promise.any(asked).then(
    () => sleep(GRACE_MS),
    () => all,
  );
  await Promise.race([all, enough]);
}
