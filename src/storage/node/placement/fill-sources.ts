/**
 * The peers that a fill copies from: all that hold its groups in its volume, whether the placement names them or
 * not. Each keeps its history under a lease, so that any can take over from another.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import type { Lsn } from '../../../engine/lsn.js';
import { maskOf } from '../../../engine/placement/group-mask.js';
import type { HoldingsAnswer } from '../../../engine/placement/moves.js';
import type { StorageClient } from '../../../net/storage-client.js';
import type { Volume } from '../../volume/volume.js';
import { ASK_MS, askHoldings, assertOpen, livePeers, type MoveParts } from './move-parts.js';
import { pause } from '../../../base/timers.js';

export interface Source {
  readonly id: string;
  readonly isSound: boolean;
  readonly appliedLsn: Lsn;
  /** For each group that it holds, the LSN from which it has the history. */
  readonly keptFrom: ReadonlyMap<number, number>;
}

/** Since when each peer has failed to answer. It outlives the attempts at a fill. */
export type Outages = Map<string, number>;

/** Well within the time for which a peer keeps a branch open for a visitor. */
const RENEW_MS_MAX = 3000;
/** Time for connecting to a peer that has just opened the branch. */
const CONNECT_MS = 5000;
const CONNECT_CHECK_MS = 25;
/** A fill waits this long for a holder that fails to answer before it does without it, for OUTAGE_MS_MAX. */
const PATIENCE_MS = 10_000;
const OUTAGE_MS_MAX = 120_000;

export class FillSources {
  private sources: Source[] = [];
  private readonly leased = new Set<string>();
  private readonly requests = new Map<string, number>();
  private readonly leaseName: string;
  private renewMs = RENEW_MS_MAX;
  private turns = 0;

  constructor(
    private readonly parts: MoveParts,
    private readonly volume: Volume,
    private readonly outages: Outages,
  ) {
    this.leaseName = `fill of node ${parts.nodeId}`;
  }

  /** Finds the holders of the groups, and takes or renews the lease on `at` there. */
  async find(groups: readonly number[], at: Lsn): Promise<void> {
    const peers = livePeers(this.parts);
    const found = await Promise.all(
      peers.map(async (peer) => {
        const answer = (await askHoldings(this.parts, [peer], this.volume.id, maskOf(groups))).get(peer.id);
        // One lost answer does not make a holder's pages unavailable for comparison.
        if (!answer) return this.sources.filter(({ id }) => id === peer.id);
        return answer.held.length > 0 ? this.lease(peer.id, answer, at) : [];
      }),
    );
    this.sources = found.flat();
  }

  /** Repeats find() until the signal fires. */
  async keep(groups: readonly number[], at: Lsn, signal: AbortSignal): Promise<void> {
    while (await pause(this.renewMs, signal)) await this.find(groups, at);
  }

  /** Releases the leases. One that is missed expires. */
  async release(): Promise<void> {
    const clients = [...this.leased].flatMap((id) => this.linkTo(id) ?? []);
    this.leased.clear();
    await Promise.allSettled(clients.map((client) => client.releaseLease(this.leaseName, RENEW_MS_MAX)));
  }

  /** For each holder of the group, the LSN from which it has the history. */
  historiesOf(group: number): number[] {
    return this.sources.flatMap(({ keptFrom }) => keptFrom.get(group) ?? []);
  }

  /** The connected holders that have the group as of `at`, the best first. Equals take turns. */
  holdersOf(group: number, at: Lsn): Source[] {
    const able = this.sources.filter(
      ({ id, keptFrom }) => (keptFrom.get(group) ?? Infinity) <= at && this.linkTo(id) !== null,
    );
    const first = able.length === 0 ? 0 : this.turns++ % able.length;
    const trouble = ({ id, isSound, appliedLsn }: Source): number =>
      (this.outageMs(id) === null ? 0 : 4) + (appliedLsn < at ? 2 : 0) + (isSound ? 0 : 1);
    const load = ({ id }: Source): number => this.requests.get(id) ?? 0;
    return [...able.slice(first), ...able.slice(0, first)].sort(
      (a, b) => trouble(a) - trouble(b) || load(a) - load(b),
    );
  }

  /** Whether the holder has failed to answer for so long that the fill no longer waits for it. */
  isLost({ id }: Source): boolean {
    return (this.outageMs(id) ?? 0) >= PATIENCE_MS;
  }

  /** Sends a request, and keeps track of the holder's load and outages. */
  async ask<T>({ id }: Source, request: (client: StorageClient) => Promise<T>): Promise<T> {
    const client = this.linkTo(id);
    this.requests.set(id, (this.requests.get(id) ?? 0) + 1);
    try {
      if (!client) throw notConnected(id);
      const answer = await request(client);
      this.outages.delete(id);
      return answer;
    } catch (err) {
      if (isOutage(err) && this.outageMs(id) === null) this.outages.set(id, performance.now());
      throw err;
    } finally {
      this.requests.set(id, this.requests.get(id)! - 1);
    }
  }

  private outageMs(id: string): number | null {
    const ms = performance.now() - (this.outages.get(id) ?? -Infinity);
    return ms < OUTAGE_MS_MAX ? ms : null;
  }

  private async lease(id: string, { isSound, appliedLsn, held }: HoldingsAnswer, at: Lsn): Promise<Source[]> {
    try {
      const client = await this.connectionTo(id);
      this.leased.add(id);
      const { horizon, ttlMs } = await client.renewLease({ name: this.leaseName, lsn: at }, ASK_MS);
      this.renewMs = Math.min(this.renewMs, ttlMs / 4);
      const keptFrom = new Map(held.map(({ group, since }) => [group, Math.max(since, horizon)]));
      return [{ id, isSound, appliedLsn, keptFrom }];
    } catch (err) {
      this.parts.logger.debug({ peer: id }, `no lease for a fill on node ${id}: ${errorMessage(err)}`);
      return this.sources.filter((source) => source.id === id);
    }
  }

  private async connectionTo(id: string): Promise<StorageClient> {
    for (const untilMs = performance.now() + CONNECT_MS; ; await sleep(CONNECT_CHECK_MS)) {
      assertOpen(this.parts, this.volume);
      const client = this.linkTo(id);
      if (client) return client;
      if (performance.now() > untilMs) throw notConnected(id);
    }
  }

  private linkTo(id: string): StorageClient | null {
    const client = this.volume.peers.linkTo(id)?.client;
    return client?.isOpen ? client : null;
  }
}

function notConnected(id: string): DbError {
  return new DbError('NET_CLOSED', `node ${id} is not connected`);
}

/** Whether the holder might answer the same request later. Other errors concern the pages that were asked for. */
export function isOutage(err: unknown): boolean {
  return isDbError(err) && (err.code.startsWith('NET_') || err.code.startsWith('NODE_'));
}
