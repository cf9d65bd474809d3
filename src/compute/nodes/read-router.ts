/** The choice of a storage node for each read, and of a second one when the first is slow or fails. */
import { DbError, isDbError } from '../../engine/errors.js';
import { LOAD_MAX, type GossipView } from '../../engine/gossip/types.js';
import { isStriped, stripesOf } from '../../engine/placement/striping.js';
import type { PageRun, StorageClient } from '../../net/storage-client.js';
import { Deadline } from '../../net/time/deadline.js';
import { Holders } from './holders.js';

/** Weight of the newest sample in a node's latency average. */
const EWMA_ALPHA = 0.2;
/** The time in which the latency of an unused node decays to 1/e, since it may have become faster. */
const FADING_MS = 2000;
/** How long a node that failed is asked last. */
const FAILURE_PENALTY_MS = 2000;
/** Heartbeats are answered at least once a second, so a node that is silent this long may be cut off. */
const SILENT_MS = 1500;
/** No second request before this: below it, a timer's own inaccuracy would send many. */
const HEDGE_MS_MIN = 5;
/** Wait before a second request, until there are enough samples for a percentile. */
const HEDGE_MS_UNKNOWN = 50;
/**
 * Second requests are limited to a share of all reads: under load, more of them would slow everything
 * further. HEDGES_SAVED may come at once, when a node stalls.
 */
const HEDGE_SHARE = 0.05;
const HEDGES_SAVED = 32;
/** A read that has waited this long gets a second request in any case. */
const HEDGE_MS_MAX = 250;
/**
 * Reads of more pages than this are compared with each other, not with short ones. Repeating one costs more, so
 * it must take this many times their 95th percentile.
 */
const SHORT_READ_PAGES = 16;
const LONG_READ_PATIENCE = 2;
/** While there are reads, one node is asked this often for its gossip about all of them. */
const GOSSIP_EVERY_MS = 1000;
/** Gossip that is older than this does not count. */
const GOSSIP_VALID_MS = 5000;

interface Candidate {
  readonly nodeId: string;
  client: StorageClient;
  /** A member without a vote may still be empty, so it is asked only for groups that it reports to hold. */
  isVoter: boolean;
  latencyMs: number;
  sampledAtMs: number;
  /** Requests without an answer. */
  inFlight: number;
  reads: number;
  hedges: number;
  failures: number;
  /** The node is asked last until then. */
  shunnedUntilMs: number;
  /** `load`: from 0 to 1. `isDoubtful`: its peers suspect it, or it reports a full disk or damage. */
  gossip: { readonly load: number; readonly isDoubtful: boolean; readonly untilMs: number } | null;
}

/** One node's part in a read. */
interface Attempt {
  readonly node: Candidate;
  readonly begunMs: number;
  isRunning: boolean;
}

/** A read, from its first request to its answer. */
interface Read<T> {
  readonly what: string;
  /** Null: every node with pages can answer. */
  readonly group: number | null;
  readonly ask: (client: StorageClient) => Promise<T>;
  /** The latencies of reads like it; null: it is not hedged. */
  readonly recent: RecentLatencies | null;
  readonly begunMs: number;
  /** At most one for each node. */
  readonly attempts: Attempt[];
  readonly failures: unknown[];
  readonly hedge: Deadline;
  readonly resolve: (value: T) => void;
  readonly reject: (err: unknown) => void;
  isOver: boolean;
}

export interface ReadRouterOptions {
  /** In [0, 1). Default Math.random. */
  random?: () => number;
  /** Milliseconds that only grow. Default performance.now. */
  now?: () => number;
  /** Whether a second node is asked when the first is slow. Default true. */
  hedges?: boolean;
  /** Whether the storage nodes' gossip is fetched and counts in the choice. Default false. */
  gossip?: boolean;
  /** The number of nodes that have pages, connected or not. Default: those that are connected. */
  copies?: () => number;
}

export interface ReadShare {
  nodeId: string;
  reads: number;
  /** The reads that were second requests, because another node was slow. */
  hedges: number;
  failures: number;
  latencyMs: number;
}

/**
 * Sends each read to a storage node, and to another one if that fails. A read specifies its LSN, so every
 * node that has applied the WAL that far returns the same bytes.
 *
 * Two nodes are picked at random, and one of them is chosen with odds that are the inverse square of its
 * expected wait: the EWMA of its latency x its requests in flight, up to doubled by the load that gossip
 * reports. That comes close to the best choice without sending all computes to the same node. A node that was
 * slow once is still asked occasionally, which corrects its record.
 *
 * A page read that takes longer than 95% of recent ones is hedged: it is also sent to a second node, and the
 * first answer wins. So a stalled node costs its readers no more than that wait.
 */
export class ReadRouter {
  private readonly nodes = new Map<string, Candidate>();
  private readonly holders = new Holders();
  private readonly shortReads = new RecentLatencies();
  private readonly longReads = new RecentLatencies();
  private hedgesLeft = HEDGES_SAVED;
  private readonly random: () => number;
  private readonly now: () => number;
  private readonly hedges: boolean;
  private readonly copies: () => number;
  private gossipDueMs: number;
  private gossipTurn = 0;

  constructor(options: ReadRouterOptions = {}) {
    this.random = options.random ?? Math.random;
    this.now = options.now ?? ((): number => performance.now());
    this.hedges = options.hedges ?? true;
    this.copies = options.copies ?? ((): number => this.nodes.size);
    this.gossipDueMs = options.gossip ? -Infinity : Infinity;
  }

  /** Adds a connected node. */
  add(client: StorageClient, isVoter = true): void {
    const known = this.nodes.get(client.nodeId);
    if (known) known.isVoter = isVoter;
    if (known?.client === client) return;
    if (!isVoter || this.holders.striping) void this.holders.refresh(client);
    if (known) {
      Object.assign(known, { client, inFlight: 0, shunnedUntilMs: 0, gossip: null });
      return;
    }
    this.nodes.set(client.nodeId, {
      nodeId: client.nodeId,
      client,
      isVoter,
      latencyMs: 0,
      sampledAtMs: 0,
      inFlight: 0,
      reads: 0,
      hedges: 0,
      failures: 0,
      shunnedUntilMs: 0,
      gossip: null,
    });
  }

  remove(client: StorageClient): void {
    if (this.nodes.get(client.nodeId)?.client === client) this.nodes.delete(client.nodeId);
  }

  /** Reads per node, for metrics. */
  shares(): ReadShare[] {
    return [...this.nodes.values()].map(({ nodeId, reads, hedges, failures, latencyMs }) => ({
      nodeId,
      reads,
      hedges,
      failures,
      latencyMs,
    }));
  }

  /**
   * Runs a read of unknown cost on one node after the other, until one answers. Throws NODE_NONE_READABLE.
   */
  read<T>(what: string, read: (client: StorageClient) => Promise<T>): Promise<T> {
    return this.run(what, read, null, null);
  }

  /**
   * Runs a hedged read of `count` pages, whose cost is predictable. Throws NODE_NONE_READABLE with the last
   * node's reason.
   */
  readPages<T>(
    what: string,
    read: (client: StorageClient) => Promise<T>,
    count = 1,
    group: number | null = null,
  ): Promise<T> {
    const recent = count > SHORT_READ_PAGES ? this.longReads : this.shortReads;
    return this.run(what, read, this.hedges ? recent : null, group);
  }

  /** Like readPages(), for pages of a relation: each stripe is read from a node that holds it. */
  async getPages(what: string, run: PageRun): Promise<Buffer> {
    const { striping } = this.holders;
    const read = (part: PageRun, group: number | null): Promise<Buffer> =>
      this.readPages(what, (node) => node.getPages(part), part.count, group);
    if (striping && isStriped(run.fork)) {
      const stripes = [...stripesOf(striping, run.relNumber, run.blkno, run.count)];
      const parts = await Promise.all(
        stripes.map(({ first, count, group }) => read({ ...run, blkno: first, count }, group)),
      );
      return parts.length === 1 ? parts[0]! : Buffer.concat(parts);
    }
    try {
      return await read(run, null);
    } catch (err) {
      if (striping || !answeredWith(err, 'PAGE_NOT_HERE')) throw err;
      await this.refreshHolders();
      if (!this.holders.striping) throw err;
      return this.getPages(what, run);
    }
  }

  private async refreshHolders(): Promise<void> {
    await Promise.all([...this.nodes.values()].map(({ client }) => this.holders.refresh(client)));
  }

  private run<T>(
    what: string,
    ask: Read<T>['ask'],
    recent: RecentLatencies | null,
    group: number | null,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const begunMs = this.now();
      const hedge = new Deadline(() => this.hedge(read));
      const read: Read<T> = {
        what,
        group,
        ask,
        recent,
        begunMs,
        attempts: [],
        failures: [],
        hedge,
        resolve,
        reject,
        isOver: false,
      };
      if (begunMs >= this.gossipDueMs) void this.fetchGossip();
      if (recent) this.hedgesLeft = Math.min(HEDGES_SAVED, this.hedgesLeft + HEDGE_SHARE);
      this.askNext(read);
    });
  }

  /** Continues a read that has no request running. */
  private askNext<T>(read: Read<T>): void {
    const node = this.pick(read);
    if (!node) {
      this.end(read);
      return read.reject(noneReadable(read.what, read.failures, this.copies()));
    }
    this.planHedge(read);
    void this.attempt(read, node);
  }

  private planHedge<T>({ recent, hedge }: Read<T>): void {
    if (!recent || this.nodes.size < 2) return;
    const p95 = recent.p95();
    if (recent === this.shortReads) hedge.set(Math.max(HEDGE_MS_MIN, p95 ?? HEDGE_MS_UNKNOWN));
    else hedge.set(p95 === null ? HEDGE_MS_MAX : Math.max(HEDGE_MS_MIN, LONG_READ_PATIENCE * p95));
  }

  /** Asks a second node. The first request stays in the race: the first answer wins. */
  private hedge<T>(read: Read<T>): void {
    if (this.hedgesLeft < 1 && this.now() - read.begunMs < HEDGE_MS_MAX) return this.planHedge(read);
    const node = this.pick(read);
    if (!node) return;
    node.hedges++;
    this.hedgesLeft = Math.max(0, this.hedgesLeft - 1);
    void this.attempt(read, node);
  }

  /** Never rejects: a loser's result only goes into the node's record. */
  private async attempt<T>(read: Read<T>, node: Candidate): Promise<void> {
    const { client } = node;
    const attempt: Attempt = { node, begunMs: this.now(), isRunning: true };
    read.attempts.push(attempt);
    node.reads++;
    node.inFlight++;
    try {
      const value = await read.ask(client);
      if (read.isOver) return;
      attempt.isRunning = false;
      const tookMs = this.now() - attempt.begunMs;
      this.sample(node, tookMs);
      read.recent?.add(tookMs);
      this.end(read);
      read.resolve(value);
    } catch (error) {
      attempt.isRunning = false;
      this.failed(read, node, error);
    } finally {
      if (node.client === client) node.inFlight--;
    }
  }

  private failed<T>(read: Read<T>, node: Candidate, error: unknown): void {
    // The caller's own mistake would fail on every node alike.
    const isMistake = isDbError(error) && error.reaction === 'usage';
    if (isDbError(error, 'PAGE_NOT_HERE')) void this.refreshHolders();
    else if (!isMistake) {
      node.failures++;
      node.shunnedUntilMs = this.now() + FAILURE_PENALTY_MS;
    }
    if (read.isOver) return;
    if (isMistake) {
      this.end(read);
      return read.reject(error);
    }
    read.failures.push(error);
    if (read.attempts.some(({ isRunning }) => isRunning)) this.planHedge(read);
    else this.askNext(read);
  }

  /** The time so far of a node that was overtaken becomes a sample now, because its answer may never come. */
  private end<T>(read: Read<T>): void {
    read.isOver = true;
    read.hedge.clear();
    for (const { node, begunMs, isRunning } of read.attempts)
      if (isRunning) this.sample(node, this.now() - begunMs);
  }

  private sample(node: Candidate, tookMs: number): void {
    node.latencyMs += EWMA_ALPHA * (tookMs - node.latencyMs);
    node.sampledAtMs = this.now();
  }

  /**
   * Asks the nodes in turn, so that the view of one that is cut off from its peers does not last. No read
   * waits for it.
   */
  private async fetchGossip(): Promise<void> {
    this.gossipDueMs = this.now() + GOSSIP_EVERY_MS;
    const open = [...this.nodes.values()].filter(({ client }) => client.isOpen);
    if (open.length < 2) return; // there is no choice to make
    let view: GossipView;
    try {
      view = await open[this.gossipTurn++ % open.length]!.client.gossipView(GOSSIP_EVERY_MS);
    } catch (err) {
      if (isDbError(err)) return; // gossip is only advice, and the next node may have it
      throw err;
    }
    const untilMs = this.now() + GOSSIP_VALID_MS;
    for (const { id, state, condition, load } of view.members) {
      const node = this.nodes.get(id);
      const isDoubtful = state !== 'alive' || condition !== 'ok';
      if (node && state !== 'unknown') node.gossip = { load: load / LOAD_MAX, isDoubtful, untilMs };
    }
  }

  /**
   * Picks one of two nodes. Nodes that gossip doubts come after the others, and those that just failed come
   * last.
   */
  private pick({ attempts: tried, group }: Pick<Read<unknown>, 'attempts' | 'group'>): Candidate | null {
    const now = this.now();
    let choice: Candidate[] = [];
    let best = Infinity;
    for (const node of this.nodes.values()) {
      if (!node.client.isOpen || (tried.length > 0 && tried.some((attempt) => attempt.node === node)))
        continue;
      if (group === null && !node.isVoter) continue;
      const lacks = group !== null && !(this.holders.holds(node.nodeId, group) ?? node.isVoter);
      const rank = lacks ? 3 : rankOf(node, now);
      if (rank < best) choice = [node];
      else if (rank === best) choice.push(node);
      best = Math.min(best, rank);
    }
    if (choice.length <= 1) return choice[0] ?? null;
    const first = Math.floor(this.random() * choice.length);
    const second = (first + 1 + Math.floor(this.random() * (choice.length - 1))) % choice.length;
    const a = choice[first]!;
    const b = choice[second]!;
    const forA = expectedWait(b, now) ** 2;
    const forB = expectedWait(a, now) ** 2;
    // Neither has a latency yet.
    if (forA + forB === 0) return loadOf(b, now) < loadOf(a, now) ? b : a;
    return this.random() * (forA + forB) < forA ? a : b;
  }
}

/** Only the nodes of the lowest rank are candidates. */
function rankOf(node: Candidate, now: number): number {
  if (node.shunnedUntilMs > now || node.client.silentMs > SILENT_MS) return 2;
  return gossipOf(node, now)?.isDoubtful ? 1 : 0;
}

function expectedWait(node: Candidate, now: number): number {
  const latencyMs = node.latencyMs * Math.exp((node.sampledAtMs - now) / FADING_MS);
  return latencyMs * (node.inFlight + 1) * (1 + loadOf(node, now));
}

function gossipOf({ gossip }: Candidate, now: number): Candidate['gossip'] {
  return gossip && now < gossip.untilMs ? gossip : null;
}

function loadOf(node: Candidate, now: number): number {
  return gossipOf(node, now)?.load ?? 0;
}

/** Errors that a node will repeat: the history is gone, or the WAL cannot be replayed. */
const LASTING = /^(PAGE_GONE_BY_GC$|INGEST_STOPPED$|REDO_|PAGE_BAD_)/;

function noneReadable(what: string, failures: readonly unknown[], copies: number): DbError {
  const last = failures.at(-1);
  const codes = failures.map((err) => (isDbError(err) ? err.code : ''));
  // One node's answer is not enough while most are unavailable: they may have what it lacks.
  const isLasting = codes.length > copies / 2 && codes.every((code) => LASTING.test(code));
  return new DbError(
    'NODE_NONE_READABLE',
    `no storage node could serve ${what}${last instanceof Error ? `: ${last.message}` : ': none is connected'}`,
    { cause: last, hint: 'Check the storage nodes with: aurora status', details: { codes, isLasting } },
  );
}

const KEPT = 256;
/** Samples needed for an answer: fewer say nothing about the slow end. */
const NEEDED = 32;
/** New samples between two sorts: sorting a few hundred numbers is cheap, but too much for each read. */
const STRIDE = 32;

/** The last few hundred latencies in milliseconds, and their 95th percentile. */
export class RecentLatencies {
  private readonly ring = new Float64Array(KEPT);
  private count = 0;
  private known: number | null = null;

  add(ms: number): void {
    this.ring[this.count++ % KEPT] = ms;
    if (this.count < NEEDED || this.count % STRIDE !== 0) return;
    const sorted = this.ring.slice(0, Math.min(this.count, KEPT)).sort();
    this.known = sorted[Math.floor(sorted.length * 0.95)]!;
  }

  /** Null while too few are known. A few dozen samples old at most. */
  p95(): number | null {
    return this.known;
  }
}

/** Whether a read failed permanently, because the storage nodes no longer keep the history that it needs. */
export function isGone(err: unknown): err is DbError {
  return isDbError(err) && (err.code === 'PAGE_GONE_BY_GC' || (err.cause !== undefined && isGone(err.cause)));
}

/** Whether a read failed on every node, and on one of them with this code. */
export function answeredWith(err: unknown, code: string): boolean {
  const codes = isDbError(err, 'NODE_NONE_READABLE') ? err.details?.['codes'] : undefined;
  return Array.isArray(codes) && codes.includes(code);
}

/** Whether a read failed in a way that waiting cannot fix. */
export function isLasting(err: unknown): err is DbError {
  return isDbError(err, 'NODE_NONE_READABLE') && err.details?.['isLasting'] === true;
}
