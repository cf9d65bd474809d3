/** Sends each read to a storage node that can serve it, and to another one when the first is slow or fails. */
import { isDbError } from '../../base/errors.js';
import { LOAD_MAX, type GossipView } from '../../engine/gossip/types.js';
import { isStriped, stripesOf, type Striping } from '../../engine/placement/striping.js';
import { RELSEG_SIZE } from '../../engine/page/constants.js';
import { affinity, defaultRouting } from '../../engine/policies/routing.js';
import type { RoutingPolicy } from '../../engine/policies/types.js';
import type { PageRun, StorageClient } from '../../net/storage-client.js';
import { Deadline } from '../../base/time/deadline.js';
import { Hedging, type ReadSize } from './hedging.js';
import { Holders } from './holders.js';
import { Candidate } from './candidate.js';
import type { ReadTiming } from './read-timing.js';
import { groupUnreadable, noneReadable, type Failure } from './read-errors.js';

/** A read of more pages than this is a long one. */
const SHORT_READ_PAGES = 16;
/** Two holders of a group may hang while commits go on, so a hedged read tries a further one after this time. */
const NEXT_HOLDER_MS = 250;
/** While there are reads, one node is asked this often for its gossip about all of them. */
const GOSSIP_EVERY_MS = 1000;
/** Gossip that is older than this does not count. */
const GOSSIP_VALID_MS = 5000;

/** One node's part in a read. */
interface Attempt {
  readonly node: Candidate;
  readonly begunMs: number;
  isRunning: boolean;
}

/** The group of the pages that a read asks for, and their LSN. */
interface Stripe {
  readonly group: number;
  readonly lsn: number;
}

/** A read, from its first request to its answer. */
interface Read<T> {
  readonly what: string;
  readonly ask: (client: StorageClient) => Promise<T>;
  /** Null: its cost is unknown, so it is not hedged. */
  readonly size: ReadSize | null;
  /** Null: every node with pages can answer. */
  readonly stripe: Stripe | null;
  /** Null unless it reads pages of a relation. `what` then names their file. */
  readonly pages: PageRun | null;
  readonly begunMs: number;
  /** At most one for each node. */
  readonly attempts: Attempt[];
  /** Without the nodes that do not hold the group. */
  readonly failures: Failure[];
  readonly hedge: Deadline;
  readonly resolve: (value: T) => void;
  readonly reject: (err: unknown) => void;
  /** The nodes have been asked for their groups on its behalf. */
  hasSearched: boolean;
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
  /** The number of voters, connected or not. Default: the nodes that are connected. */
  copies?: () => number;
  /** Default: the router's own, which it fills when a node first refuses a page. */
  holders?: Holders;
  /** Whether each group is read from one of its holders if possible. Default true. */
  prefersHolders?: boolean;
  /** Replaces the default policy, which `random` and `prefersHolders` belong to. */
  policy?: (fallback: RoutingPolicy) => RoutingPolicy;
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
 * A read specifies its LSN, so every node that has the page and has applied the WAL that far returns the same bytes.
 * The router finds the nodes that can serve a read and are in the least trouble; its RoutingPolicy picks one of them.
 * A slow page read is hedged: it is also sent to a second node, and the first answer wins. So a stalled node costs
 * its readers no more than that wait.
 */
export class ReadRouter {
  /** Treats pages that are not spread as group 0, so that they fill the one pool which is read as remote memory. */
  prefersOneNode = false;
  private readonly nodes = new Map<string, Candidate>();
  private readonly holders: Holders;
  private readonly hedging: Hedging | null;
  private readonly policy: RoutingPolicy;
  private readonly now: () => number;
  private readonly copies: () => number;
  private gossipDueMs: number;
  private gossipTurn = 0;

  constructor(options: ReadRouterOptions = {}) {
    const { random = Math.random, prefersHolders = true } = options;
    const fallback = defaultRouting({ random, prefersHolders });
    this.policy = options.policy?.(fallback) ?? fallback;
    this.now = options.now ?? ((): number => performance.now());
    this.holders = options.holders ?? new Holders(this.now);
    this.hedging = (options.hedges ?? true) ? new Hedging() : null;
    this.copies = options.copies ?? ((): number => this.nodes.size);
    this.gossipDueMs = options.gossip ? -Infinity : Infinity;
  }

  /** Adds a connected node. Call it again when the node's vote changes. */
  add(client: StorageClient, isVoter = true): void {
    const node = this.nodes.get(client.nodeId) ?? new Candidate(client, isVoter);
    node.isVoter = isVoter;
    if (node.client !== client) node.reconnected(client);
    this.nodes.set(client.nodeId, node);
    this.holders.add(client);
  }

  remove(client: StorageClient): void {
    if (this.nodes.get(client.nodeId)?.client === client) this.nodes.delete(client.nodeId);
    this.holders.remove(client);
  }

  /** Among the holders of a group, that with the highest number is preferred. */
  affinity(nodeId: string, group: number): number {
    return this.nodes.has(nodeId) ? affinity(nodeId, group) : 0;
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
   * Runs a read of unknown cost on one node after the other, until one answers. Like the next, it is for data that
   * all nodes have. Throws NODE_NONE_READABLE.
   */
  read<T>(what: string, read: (client: StorageClient) => Promise<T>): Promise<T> {
    return this.run(what, read, null, null);
  }

  /**
   * Runs a hedged read of `count` pages, whose cost is predictable. Throws NODE_NONE_READABLE with the last
   * node's reason.
   */
  readPages<T>(what: string, read: (client: StorageClient) => Promise<T>, count = 1): Promise<T> {
    return this.run(what, read, sizeOf(count), null);
  }

  /** Like readPages(), for pages of a relation: each stripe is read from a node that holds it. */
  getPages(what: string, run: PageRun, timing?: ReadTiming): Promise<Buffer> {
    const { holders } = this;
    if (holders.striping && isStriped(run.fork)) return this.getStripes(what, run, holders.striping, timing);
    return this.getRun(what, run, null, timing).catch(async (err: unknown) => {
      if (!isDbError(err, 'PAGE_NOT_HERE')) throw err;
      // The cluster is spread, perhaps only since a moment ago.
      if (!holders.striping) await holders.refresh(() => holders.striping !== null);
      if (holders.striping) return this.getStripes(what, run, holders.striping, timing);
      throw noneReadable(what, [{ nodeId: '', error: err }], this.copies());
    });
  }

  private getStripes(what: string, run: PageRun, striping: Striping, timing?: ReadTiming): Promise<Buffer> {
    const parts: Promise<Buffer>[] = [];
    for (const { first, count, group } of stripesOf(striping, run.relNumber, run.blkno, run.count)) {
      const part = count === run.count ? run : { ...run, blkno: first, count };
      parts.push(this.getRun(what, part, { group, lsn: run.lsn }, timing));
    }
    return parts.length === 1 ? parts[0]! : Promise.all(parts).then((pages) => Buffer.concat(pages));
  }

  private getRun(what: string, run: PageRun, stripe: Stripe | null, timing?: ReadTiming): Promise<Buffer> {
    const plain = (node: StorageClient): Promise<Buffer> => node.getPages(run);
    const ask = timing?.asking({ ...run, first: run.blkno % RELSEG_SIZE }, (node) => node.getTimedPages(run));
    return this.run(what, ask ?? plain, sizeOf(run.count), stripe, run);
  }

  private run<T>(
    what: string,
    ask: Read<T>['ask'],
    size: ReadSize | null,
    stripe: Stripe | null,
    pages: PageRun | null = null,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const begunMs = this.now();
      const hedge = new Deadline(() => this.hedge(read));
      const read: Read<T> = {
        what,
        ask,
        size,
        stripe,
        pages,
        begunMs,
        attempts: [],
        failures: [],
        hedge,
        resolve,
        reject,
        hasSearched: false,
        isOver: false,
      };
      if (begunMs >= this.gossipDueMs) void this.fetchGossip();
      this.holders.keepFresh(begunMs);
      if (size) this.hedging?.begun();
      this.askNext(read);
    });
  }

  /** Continues a read that has no request running. */
  private askNext<T>(read: Read<T>): void {
    const node = this.pick(read);
    if (node) {
      this.planHedge(read);
      return void this.attempt(read, node);
    }
    read.hedge.clear();
    const { what, stripe, failures, attempts } = read;
    // A holder that we do not know yet has less history than those that we have asked.
    const isTooOld = failures.length === attempts.length && failures.some(({ error }) => isGoneHere(error));
    if (stripe && !read.hasSearched && !isTooOld) {
      read.hasSearched = true;
      const found = this.holders.refresh(() => this.candidates(read).length > 0);
      return void found.then(() => this.askNext(read), read.reject);
    }
    this.end(read);
    read.reject(
      stripe
        ? groupUnreadable(what, stripe.group, failures, this.holders)
        : noneReadable(what, failures, this.copies()),
    );
  }

  private planHedge<T>({ size, hedge }: Read<T>): void {
    if (size && this.hedging && this.nodes.size > 1) hedge.set(this.hedging.delayMs(size));
  }

  /** Asks a second node. The first request stays in the race: the first answer wins. */
  private hedge<T>(read: Read<T>): void {
    const hedging = this.hedging!;
    if (!hedging.allows(this.now() - read.begunMs)) return this.planHedge(read);
    if (read.stripe) {
      read.hedge.set(NEXT_HOLDER_MS);
      this.holders.keepFresh(this.now());
    }
    const node = this.pick(read);
    if (!node) return;
    node.hedges++;
    hedging.sent();
    void this.attempt(read, node);
  }

  /** Never rejects: a loser's result only goes into the node's record. */
  private async attempt<T>(read: Read<T>, node: Candidate): Promise<void> {
    const { client, nodeId } = node;
    const { stripe, size } = read;
    const attempt: Attempt = { node, begunMs: this.now(), isRunning: true };
    read.attempts.push(attempt);
    node.reads++;
    node.inFlight++;
    if (stripe && !this.holders.hasApplied(nodeId, stripe.lsn)) this.holders.emit('wanted', stripe.lsn);
    try {
      const value = await read.ask(client);
      this.policy.onAnswer?.({ node: nodeId, ms: this.now() - attempt.begunMs, hasFailed: false });
      if (stripe) this.holders.reached(nodeId, stripe.lsn);
      if (read.isOver) return;
      if (size) this.hedging?.answered(size, this.now() - attempt.begunMs);
      this.end(read);
      read.resolve(value);
    } catch (error) {
      attempt.isRunning = false;
      this.policy.onAnswer?.({ node: nodeId, ms: this.now() - attempt.begunMs, hasFailed: true });
      this.failed(read, node, error);
    } finally {
      if (node.client === client) node.inFlight--;
    }
  }

  private failed<T>(read: Read<T>, node: Candidate, error: unknown): void {
    const { stripe } = read;
    const isNotHere = isDbError(error, 'PAGE_NOT_HERE');
    // The caller's own mistake would fail on every node alike. And only getPages() can split a read.
    const isForCaller = (isDbError(error) && error.reaction === 'usage') || (isNotHere && !stripe);
    if (isNotHere && stripe) this.holders.refused(node.nodeId, stripe.group);
    // A new holder lacks the older history of some groups, which says nothing against its other reads.
    else if (!isForCaller && !(stripe && isGoneHere(error))) node.failed(this.now());
    if (read.isOver) return;
    if (isForCaller) {
      this.end(read);
      return read.reject(error);
    }
    if (!isNotHere) read.failures.push({ nodeId: node.nodeId, error });
    if (read.attempts.some(({ isRunning }) => isRunning)) this.planHedge(read);
    else this.askNext(read);
  }

  /** Records the winner's time, and the time so far of a node that it overtook, whose answer may never come. */
  private end<T>(read: Read<T>): void {
    read.isOver = true;
    read.hedge.clear();
    const nowMs = this.now();
    for (const { node, begunMs, isRunning } of read.attempts)
      if (isRunning) node.sample(nowMs - begunMs, read.size === 'short', nowMs);
  }

  /**
   * Asks the nodes in turn, so that the view of one that is cut off from its peers does not last. No read
   * waits for it.
   */
  private async fetchGossip(): Promise<void> {
    this.gossipDueMs = this.now() + GOSSIP_EVERY_MS;
    const open = [...this.nodes.values()].filter((node) => node.client.isOpen && this.hasPages(node));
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

  private pick<T>(read: Read<T>): Candidate | null {
    const nodes = this.candidates(read);
    if (nodes.length <= 1) return nodes[0] ?? null;
    const { what: file, pages, stripe, size } = read;
    const nowMs = this.now();
    const id = this.policy.choose(
      nodes.map((node) => node.view(nowMs)),
      {
        blocks: pages && { file, first: pages.blkno % RELSEG_SIZE, count: pages.count },
        group: stripe?.group ?? (this.prefersOneNode ? 0 : null),
        isShort: size === 'short',
      },
    );
    return this.nodes.get(id)!;
  }

  /** The nodes of the lowest rank among those that can serve a read and have not been asked. */
  private candidates<T>({ attempts, stripe }: Read<T>): Candidate[] {
    const nowMs = this.now();
    const holders = stripe && this.holders.of(stripe.group);
    let choice: Candidate[] = [];
    let best = Infinity;
    for (const node of this.nodes.values()) {
      if (!node.client.isOpen || !(holders ? holders.includes(node.nodeId) : this.hasPages(node))) continue;
      if (attempts.length > 0 && attempts.some((attempt) => attempt.node === node)) continue;
      const rank = 3 * node.trouble(nowMs) + this.lateness(node, stripe);
      if (rank < best) choice = [node];
      else if (rank === best) choice.push(node);
      best = Math.min(best, rank);
    }
    return choice;
  }

  /** From 0 to 2: how long a read may have to wait for the WAL. Page nodes get it later than voters. */
  private lateness({ nodeId, isVoter }: Candidate, stripe: Stripe | null): number {
    if (stripe && this.holders.hasApplied(nodeId, stripe.lsn)) return 0;
    return isVoter ? 1 : 2;
  }

  /** Without a placement, a member without a vote is still joining. */
  private hasPages({ nodeId, isVoter }: Candidate): boolean {
    return isVoter || (this.holders.isSpread && this.holders.hasPages(nodeId));
  }
}

function sizeOf(pages: number): ReadSize {
  return pages > SHORT_READ_PAGES ? 'long' : 'short';
}

function isGoneHere(error: unknown): boolean {
  return isDbError(error, 'PAGE_GONE_BY_GC');
}
