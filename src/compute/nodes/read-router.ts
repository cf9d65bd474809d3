/** The choice of a storage node for each read, and of a second one when the first is slow or fails. */
import { DbError, isDbError } from '../../engine/errors.js';
import { LOAD_MAX, type GossipView } from '../../engine/gossip/types.js';
import type { StorageClient } from '../../net/storage-client.js';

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
/** While there are reads, one node is asked this often for its gossip about all of them. */
const GOSSIP_EVERY_MS = 1000;
/** Gossip that is older than this does not count. */
const GOSSIP_VALID_MS = 5000;

interface Candidate {
  readonly nodeId: string;
  client: StorageClient;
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

type Outcome<T> = { ok: true; value: T } | { ok: false; error: unknown; attempt: Attempt };

/** One node's part in a read. */
interface Attempt {
  readonly node: Candidate;
  readonly begunMs: number;
  state: 'running' | 'ended' | 'beaten';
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
  private readonly recent = new RecentLatencies();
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
  add(client: StorageClient): void {
    const known = this.nodes.get(client.nodeId);
    if (known?.client === client) return;
    if (known) {
      Object.assign(known, { client, inFlight: 0, shunnedUntilMs: 0, gossip: null });
      return;
    }
    this.nodes.set(client.nodeId, {
      nodeId: client.nodeId,
      client,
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
    return this.run(what, read, false);
  }

  /**
   * Runs a hedged read of a few pages, whose cost is predictable. Throws NODE_NONE_READABLE with the last
   * node's reason.
   */
  readPages<T>(what: string, read: (client: StorageClient) => Promise<T>): Promise<T> {
    return this.run(what, read, this.hedges);
  }

  private async run<T>(
    what: string,
    read: (client: StorageClient) => Promise<T>,
    hedged: boolean,
  ): Promise<T> {
    const tried = new Set<Candidate>();
    const running = new Map<Attempt, Promise<Outcome<T>>>();
    let timer: NodeJS.Timeout | undefined;
    const failures: unknown[] = [];
    const begunMs = this.now();
    if (begunMs >= this.gossipDueMs) void this.fetchGossip();
    if (hedged) this.hedgesLeft = Math.min(HEDGES_SAVED, this.hedgesLeft + HEDGE_SHARE);
    const ask = (hedge: boolean): boolean => {
      const node = this.pick(tried);
      if (!node) return false;
      tried.add(node);
      if (hedge) node.hedges++;
      const attempt: Attempt = { node, begunMs: this.now(), state: 'running' };
      running.set(attempt, this.attempt(attempt, read, hedged));
      return true;
    };
    try {
      for (;;) {
        if (running.size === 0 && !ask(false)) throw noneReadable(what, failures, this.copies());
        const contenders: Promise<Outcome<T> | null>[] = [...running.values()];
        if (hedged && running.size === 1 && this.hasOther(tried)) {
          const afterMs = this.hedgeAfterMs();
          clearTimeout(timer);
          // No abort signal: creating and discarding an error for each page read costs more than the request
          // itself.
          contenders.push(new Promise((resolve) => (timer = setTimeout(resolve, afterMs, null))));
        }
        const outcome = await Promise.race(contenders);
        if (outcome === null) {
          // The first request stays in the race: the first answer wins.
          if (this.hedgesLeft < 1 && this.now() - begunMs < HEDGE_MS_MAX) continue;
          if (ask(true)) this.hedgesLeft = Math.max(0, this.hedgesLeft - 1);
        } else if (outcome.ok) {
          return outcome.value;
        } else {
          // The caller's own mistake would fail on every node alike.
          if (isDbError(outcome.error) && outcome.error.reaction === 'usage') throw outcome.error;
          running.delete(outcome.attempt);
          failures.push(outcome.error);
        }
      }
    } finally {
      clearTimeout(timer);
      for (const attempt of running.keys()) this.recordOvertaken(attempt);
    }
  }

  /** Never rejects: a loser's result only goes into the node's record. */
  private async attempt<T>(
    attempt: Attempt,
    read: (client: StorageClient) => Promise<T>,
    counts: boolean,
  ): Promise<Outcome<T>> {
    const { node, begunMs } = attempt;
    const { client } = node;
    node.reads++;
    node.inFlight++;
    try {
      const value = await read(client);
      if (attempt.state === 'running') {
        const tookMs = this.now() - begunMs;
        this.sample(node, tookMs);
        if (counts) this.recent.add(tookMs);
      }
      return { ok: true, value };
    } catch (error) {
      if (!(isDbError(error) && error.reaction === 'usage')) {
        node.failures++;
        node.shunnedUntilMs = this.now() + FAILURE_PENALTY_MS;
      }
      return { ok: false, error, attempt };
    } finally {
      if (attempt.state === 'running') attempt.state = 'ended';
      if (node.client === client) node.inFlight--;
    }
  }

  /**
   * Records that another node was faster. The time so far becomes a sample now, because the answer may never
   * come.
   */
  private recordOvertaken(attempt: Attempt): void {
    if (attempt.state !== 'running') return;
    attempt.state = 'beaten';
    this.sample(attempt.node, this.now() - attempt.begunMs);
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

  private hedgeAfterMs(): number {
    return Math.max(HEDGE_MS_MIN, this.recent.p95() ?? HEDGE_MS_UNKNOWN);
  }

  private hasOther(tried: ReadonlySet<Candidate>): boolean {
    for (const node of this.nodes.values()) if (node.client.isOpen && !tried.has(node)) return true;
    return false;
  }

  /**
   * Picks one of two nodes. Nodes that gossip doubts come after the others, and those that just failed come
   * last.
   */
  private pick(tried: ReadonlySet<Candidate>): Candidate | null {
    const now = this.now();
    const open = [...this.nodes.values()].filter((node) => node.client.isOpen && !tried.has(node));
    const good = open.filter((node) => node.shunnedUntilMs <= now && !(node.client.silentMs > SILENT_MS));
    const trusted = good.filter((node) => !gossipOf(node, now)?.isDoubtful);
    const choice = trusted.length > 0 ? trusted : good.length > 0 ? good : open;
    if (choice.length <= 1) return choice[0] ?? null;
    const first = Math.floor(this.random() * choice.length);
    const second = (first + 1 + Math.floor(this.random() * (choice.length - 1))) % choice.length;
    const [a, b] = [choice[first]!, choice[second]!];
    const [forA, forB] = [expectedWait(b, now) ** 2, expectedWait(a, now) ** 2];
    // Neither has a latency yet.
    if (forA + forB === 0) return loadOf(b, now) < loadOf(a, now) ? b : a;
    return this.random() * (forA + forB) < forA ? a : b;
  }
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
