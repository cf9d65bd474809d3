/** Chooses the peers from which a storage node copies pages when its own are missing or damaged. */
import type { Logger } from 'pino';
import { DbError, errorMessage, isDbError } from '../../../base/errors.js';
import type { ControlState } from '../../../engine/control/index.js';
import { formatLsn, INVALID_LSN, lsn, type Lsn } from '../../../engine/lsn.js';
import type { BaseImage, BaseRow } from '../../../engine/pages/upkeep/base.js';
import type { RebuildStep } from '../../../engine/pages/upkeep/rebuild.js';
import { holdsGroup } from '../../../engine/placement/held-groups.js';
import { keepingClients, type ConnectedPeer, type Peers } from '../members/peers.js';

export interface RebuildSourceOptions {
  nodeId: string;
  /** Whether this node has no pages of its own that could be read. */
  nothingToLose(): boolean;
  /** The groups that the rebuild copies from damaged peers, in a spread cluster. */
  groups(): readonly number[];
}

const FETCH_TIMEOUT_MS = 60_000;

/**
 * The peers that a node is rebuilt from: one at a time, and another that serves the same LSN if it fails. All
 * of them hold a lease on that LSN meanwhile, so that any can take over. If no peer is healthy, peers with
 * damaged pages may serve: each reports the pages that it cannot read, and another may have them.
 */
export class RebuildSource {
  private peer = '';
  private leaseTtlMs = 0;
  private leasedAtMs = -Infinity;
  private readonly leaseName: string;
  /** The applied LSNs of the candidates at the last call of stuckBefore(). */
  private lastApplied = new Map<string, Lsn>();

  constructor(
    private readonly peers: () => Peers,
    private readonly options: RebuildSourceOptions,
    private readonly logger: Logger,
  ) {
    this.leaseName = `rebuild of node ${options.nodeId}`;
  }

  /** The peer in use, or ''. */
  get peerId(): string {
    return this.peer;
  }

  /**
   * Returns the healthy peers: the one in use first, then the most advanced. Without any, the damaged ones if
   * isInNeed(). The damaged holders of the rebuild's groups come before all.
   */
  candidates(): ConnectedPeer[] {
    const healthy = this.healthy();
    const limping = this.serving(({ rebuild }) => rebuild !== null && rebuild.cause !== null);
    const groups = this.options.groups();
    const holders = limping.filter(({ status }) => groups.some((group) => holdsGroup(status, group)));
    const others = healthy.length > 0 || !this.isInNeed(limping.length) ? healthy : limping;
    return [...new Set([...holders, ...others])];
  }

  private healthy(): ConnectedPeer[] {
    return this.serving(({ rebuild, ingestError }) => rebuild === null && ingestError === null);
  }

  /**
   * Whether to accept damaged peers. They will do if this node has nothing to lose. They will also do if the
   * pages of all nodes are damaged, since none would ever be repaired otherwise: the first node then rebuilds
   * first, and the others copy from it.
   */
  private isInNeed(limping: number): boolean {
    const { nodeId, nothingToLose } = this.options;
    const { all } = this.peers();
    return nothingToLose() || (limping === all.length && all.every(({ id }) => nodeId < id));
  }

  /**
   * Whether the damaged pages that were set aside are needed again. There are two cases. Either all nodes are
   * connected and none has pages, because each believed another to be intact. Or some page cannot be read
   * anywhere, and a peer has no pages either or no peer is intact. Together the nodes may have a good copy of
   * each page, but a damaged peer that lags cannot serve a rebuild at a later LSN.
   */
  needsWhatIsAside(pageUnreadable: boolean): boolean {
    const { all, connected } = this.peers();
    const without = connected.filter(({ status }) => status.appliedLsn === 0);
    if (all.length > 0 && without.length === all.length) return true;
    return pageUnreadable && (without.length > 0 || this.healthy().length === 0);
  }

  /**
   * Called after a page could be read nowhere. Returns a damaged peer that has not reached `at`, and has not advanced
   * since the last call; null if there is none. A rebuild that begins again takes an LSN that this peer has.
   */
  stuckBefore(at: Lsn): string | null {
    const candidates = this.candidates();
    const stuck = candidates.find(
      ({ id, status }) =>
        status.rebuild !== null && status.appliedLsn < at && status.appliedLsn === this.lastApplied.get(id),
    );
    this.lastApplied = new Map(candidates.map(({ id, status }) => [id, status.appliedLsn]));
    return stuck?.id ?? null;
  }

  private serving(able: (status: ConnectedPeer['status']) => boolean): ConnectedPeer[] {
    return this.peers()
      .connected.filter(({ status: s }) => {
        const serves = s.voter && s.state !== 'draining' && s.damaged.length === 0;
        return serves && s.appliedLsn > 0 && s.appliedLsn <= s.commitLsn && able(s);
      })
      .sort((a, b) => {
        const [first, second] = [Number(a.id === this.peer), Number(b.id === this.peer)];
        return second - first || b.status.appliedLsn - a.status.appliedLsn;
      });
  }

  /**
   * A healthy peer whose WAL continues from `at`, and is committed there; null if there is none. Of those, one that
   * has the most of the WAL from `wanted` on.
   */
  withLog(at: Lsn, wanted: Lsn): ConnectedPeer | null {
    const able = ({ status }: ConnectedPeer): boolean => status.appliedLsn >= at && status.logStart <= at;
    const begin = ({ status }: ConnectedPeer): number => Math.max(status.logStart, wanted);
    return (
      this.candidates()
        .filter(able)
        .sort((a, b) => begin(a) - begin(b))[0] ?? null
    );
  }

  /** Whether a healthy peer has applied `at`. A peer that has not may still get the missing WAL later. */
  hasReached(at: Lsn): boolean {
    return this.candidates().some(({ status }) => status.appliedLsn >= at);
  }

  /**
   * Fetches everything except pages from the first peer that can provide it. Throws if none can at present.
   */
  async begin(): Promise<{ peer: string; at: Lsn; rows: BaseRow[]; control: ControlState }> {
    const candidates = this.candidates();
    // Damaged peers may not get any further. At an LSN that all have applied, each can fill in for another.
    const applied = candidates.map(({ status }) => status.appliedLsn);
    const limping = candidates.some(({ status }) => status.rebuild !== null);
    let lastError: unknown = noPeer(INVALID_LSN);
    for (const peer of keepingClients(candidates)) {
      const at = limping ? lsn(Math.min(...applied)) : peer.status.appliedLsn;
      try {
        await this.hold(peer, at);
        const [rows, control] = await Promise.all([
          peer.client.baseRows({ lsn: at }, 0),
          peer.client.controlState({ lsn: at }),
        ]);
        return { peer: peer.id, at, rows, control };
      } catch (err) {
        lastError = err;
        this.logger.warn({ peer: peer.id, err }, `rebuild: node ${peer.id}: ${errorMessage(err)}`);
      }
    }
    throw lastError;
  }

  /** Uses `peer`, and takes a lease there from `at` on. Throws the peer's error. */
  async hold(peer: ConnectedPeer, at: Lsn): Promise<void> {
    const { horizon, ttlMs } = await peer.client.renewLease({ name: this.leaseName, lsn: at });
    if (horizon > at)
      throw new DbError(
        'REBUILD_GONE',
        `node ${peer.id} keeps history only from ${formatLsn(horizon)} on, not from ${formatLsn(at)}`,
      );
    this.peer = peer.id;
    this.leaseTtlMs = ttlMs;
    this.leasedAtMs = performance.now();
  }

  /**
   * Fetches the step's pages, except those whose version is in `known` (PageRebuild.known). Null if peers are
   * connected but none has that LSN any more; throws if a retry may help.
   */
  async fetch(step: RebuildStep, at: Lsn, known: readonly Lsn[] = []): Promise<BaseImage[] | null> {
    await this.renew(at);
    try {
      return await this.fetchWhole(step, at, known);
    } catch (err) {
      if (step.count === 1 || !isOfOnePage(err)) throw err;
    }
    // A page that one peer has damaged, or does not hold, may be good on another, so the step is split.
    const half = Math.floor(step.count / 2);
    const first = await this.fetch({ ...step, count: half }, at, known.slice(0, half));
    const rest = { ...step, first: step.first + half, count: step.count - half };
    const second = first && (await this.fetch(rest, at, known.slice(half)));
    return second && [...first, ...second];
  }

  private async fetchWhole(step: RebuildStep, at: Lsn, known: readonly Lsn[]): Promise<BaseImage[] | null> {
    const able = this.candidates().filter(({ status }) => status.appliedLsn >= at);
    let lastError: unknown = null;
    let pageError: unknown = null;
    let gone = 0;
    let withoutGroup = 0;
    for (const peer of keepingClients(able)) {
      try {
        const images = await fetchFrom(peer, step, at, known);
        this.peer = peer.id;
        return images;
      } catch (err) {
        if (isOfOnePage(err)) pageError ??= err;
        if (isDbError(err, 'PAGE_NOT_HERE')) {
          lastError ??= err;
          withoutGroup += 1;
          continue;
        }
        lastError = err;
        if (isDbError(err, 'PAGE_GONE_BY_GC') || isDbError(err, 'PAGE_NO_RELATION')) gone += 1;
        this.logger.warn({ peer: peer.id, err }, `rebuild: node ${peer.id}: ${errorMessage(err)}`);
      }
    }
    // That peer may have the other pages, whatever the rest have said.
    if (step.count > 1 && pageError !== null) throw pageError;
    if (gone > 0 && gone + withoutGroup === able.length) return null;
    throw lastError ?? noPeer(at);
  }

  /** Releases the leases on the peers. */
  async release(): Promise<void> {
    if (this.leaseTtlMs === 0) return;
    this.leaseTtlMs = 0;
    this.peer = '';
    await Promise.allSettled(this.peers().connected.map(({ client }) => client.releaseLease(this.leaseName)));
  }

  private async renew(at: Lsn): Promise<void> {
    if (performance.now() - this.leasedAtMs < this.leaseTtlMs / 4) return;
    const asked = this.peers().connected.map(({ client }) =>
      client.renewLease({ name: this.leaseName, lsn: at }),
    );
    const held = (await Promise.allSettled(asked)).flatMap((r) =>
      r.status === 'fulfilled' ? [r.value] : [],
    );
    if (held.length === 0) return;
    this.leaseTtlMs = Math.min(...held.map(({ ttlMs }) => ttlMs));
    this.leasedAtMs = performance.now();
  }
}

function isOfOnePage(err: unknown): boolean {
  return isDbError(err, 'PAGE_STORE_DAMAGED') || isDbError(err, 'PAGE_NOT_HERE');
}

function fetchFrom(
  { client }: ConnectedPeer,
  step: RebuildStep,
  at: Lsn,
  known: readonly Lsn[],
): Promise<BaseImage[]> {
  const { first, count } = step;
  // Only a branch shares pages.
  const isShared = known.some((version) => version !== INVALID_LSN);
  if (step.kind === 'slru') {
    const run = { slru: step.slru, blkno: first, count, lsn: at };
    return isShared
      ? client.changedSlruPages(run, known, FETCH_TIMEOUT_MS)
      : client.baseSlruPages(run, FETCH_TIMEOUT_MS);
  }
  const { spcOid, dbOid, relNumber, fork } = step.rel;
  const run = { spcOid, dbOid, relNumber, fork, blkno: first, count, lsn: at };
  return isShared
    ? client.changedPages(run, known, FETCH_TIMEOUT_MS)
    : client.basePages(run, FETCH_TIMEOUT_MS);
}

export function noPeer(at: Lsn): DbError {
  const far = at === INVALID_LSN ? '' : ` that has applied ${formatLsn(at)}`;
  return new DbError('REBUILD_NO_PEER', `no healthy peer${far} is connected to rebuild this node from`);
}
