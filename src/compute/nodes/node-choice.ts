/** What a reader has observed of each storage node, and its choice among nodes that can all serve a read. */
import type { StorageClient } from '../../net/storage-client.js';

/** Weight of the newest sample in a node's latency average. */
const EWMA_ALPHA = 0.2;
/** The time in which the latency of an unused node decays to 1/e, since it may have become faster. */
const FADING_MS = 2000;
/** How long a node that failed is asked last. */
const FAILURE_PENALTY_MS = 2000;
/** Heartbeats are answered at least once a second, so a node that is silent this long may be cut off. */
const SILENT_MS = 1500;
/** The most that one read raises or lowers a node's usual latency. */
const USUAL_UP = 1.05;
const USUAL_DOWN = 0.7;
/** The preferred holder is asked unless its wait exceeds this many times the shortest, plus SLACK_MS. */
const TOLERANCE = 2;
const SLACK_MS = 0.1;
/** A request in flight delays a short read by this share of its latency, most of which is not spent on the node. */
const SHORT_QUEUEING = 0.25;
/** The share of its reads that a slow preferred holder still gets, so that its recovery is noticed. */
const PROBE_SHARE = 1 / 16;

/** A connected storage node. */
export class Candidate {
  readonly nodeId: string;
  /** Requests without an answer. */
  inFlight = 0;
  reads = 0;
  hedges = 0;
  failures = 0;
  /** The average over recent reads. */
  latencyMs = 0;
  /**
   * The latency of its quicker short reads, which reflects its distance and any lasting slowness, but not single
   * pauses or cache misses. Null before the first.
   */
  usualMs: number | null = null;
  /** `load`: from 0 to 1. `isDoubtful`: its peers suspect it, or it reports a full disk or damage. */
  gossip: { readonly load: number; readonly isDoubtful: boolean; readonly untilMs: number } | null = null;
  private readonly seed: number;
  private sampledAtMs = 0;
  private shunnedUntilMs = 0;

  constructor(
    public client: StorageClient,
    public isVoter: boolean,
  ) {
    this.nodeId = client.nodeId;
    this.seed = Buffer.from(this.nodeId).reduce((hash, byte) => mix(hash ^ byte), 1);
  }

  reconnected(client: StorageClient): void {
    this.client = client;
    this.inFlight = this.shunnedUntilMs = 0;
    this.gossip = null;
  }

  sample(tookMs: number, isShort: boolean, nowMs: number): void {
    this.latencyMs += EWMA_ALPHA * (tookMs - this.latencyMs);
    this.sampledAtMs = nowMs;
    if (!isShort) return;
    const usualMs = this.usualMs || tookMs;
    this.usualMs = Math.min(usualMs * USUAL_UP, Math.max(usualMs * USUAL_DOWN, tookMs));
  }

  failed(nowMs: number): void {
    this.failures++;
    this.shunnedUntilMs = nowMs + FAILURE_PENALTY_MS;
  }

  /** 0: nothing is wrong; 1: gossip doubts it; 2: it has just failed, or is silent. */
  trouble(nowMs: number): number {
    if (this.shunnedUntilMs > nowMs || this.client.silentMs > SILENT_MS) return 2;
    return this.gossip?.isDoubtful && nowMs < this.gossip.untilMs ? 1 : 0;
  }

  load(nowMs: number): number {
    return this.gossip && nowMs < this.gossip.untilMs ? this.gossip.load : 0;
  }

  expectedWait(nowMs: number): number {
    const latencyMs = this.latencyMs * Math.exp((this.sampledAtMs - nowMs) / FADING_MS);
    return latencyMs * (this.inFlight + 1) * (1 + this.load(nowMs));
  }

  /** Rendezvous hashing: the holder with the highest affinity is preferred. All computes get the same numbers. */
  affinity(group: number): number {
    return mix(this.seed ^ mix(group + 1));
  }
}

/** Scatters the bits of a 32-bit number. */
function mix(value: number): number {
  let bits = Math.imul(value ^ (value >>> 16), 0x9e37_79b1);
  bits = Math.imul(bits ^ (bits >>> 15), 0x9e37_79b1);
  return (bits ^ (bits >>> 16)) >>> 0;
}

/**
 * Draws two of at least two nodes, and chooses one with odds that are the inverse square of its expected wait: its
 * average latency x its requests in flight, up to doubled by the load that gossip reports. That comes close to the
 * best choice without sending all computes to the same node. A node that was slow once is still asked occasionally,
 * which corrects its record.
 */
export function quickerOfTwo(nodes: readonly Candidate[], nowMs: number, random: () => number): Candidate {
  const first = Math.floor(random() * nodes.length);
  const second = (first + 1 + Math.floor(random() * (nodes.length - 1))) % nodes.length;
  const a = nodes[first]!;
  const b = nodes[second]!;
  const forA = b.expectedWait(nowMs) ** 2;
  const forB = a.expectedWait(nowMs) ** 2;
  // Neither has a latency yet.
  if (forA + forB === 0) return b.load(nowMs) < a.load(nowMs) ? b : a;
  return random() * (forA + forB) < forA ? a : b;
}

/**
 * Chooses among the holders of a group so that its pages are cached on one node only: the first in the order of
 * their affinity that is not much slower than the quickest. A holder that comes or goes changes the choice only for
 * the groups in which it is the first.
 */
export function preferredHolder(
  holders: readonly Candidate[],
  group: number,
  isShort: boolean,
  nowMs: number,
  random: () => number,
): Candidate {
  const ordered = [...holders].sort((a, b) => b.affinity(group) - a.affinity(group));
  const quickestMs = Math.min(...ordered.map(({ usualMs }) => usualMs ?? Infinity));
  // A node without a record is assumed to be as near as any.
  const unknownMs = quickestMs === Infinity ? 1 : quickestMs;
  const queueing = isShort ? SHORT_QUEUEING : 1;
  const waits = ordered.map(
    (node) => (node.usualMs ?? unknownMs) * (1 + queueing * node.inFlight) * (1 + node.load(nowMs)),
  );
  const limitMs = TOLERANCE * Math.min(...waits) + SLACK_MS;
  const isProbe = (node: Candidate): boolean => isShort && node.inFlight === 0 && random() < PROBE_SHARE;
  return ordered.find((node, i) => waits[i]! <= limitMs || isProbe(node))!;
}
