/** The default choice among storage nodes that can all serve a read. */
import { refuseOthers } from './parameters.js';
import type { NodeView, RoutingPolicy } from './types.js';

/** The time in which the latency of an unused node decays to 1/e, since it may have become faster. */
const FADING_MS = 2000;
/** The preferred holder is asked unless its wait exceeds this many times the shortest, plus SLACK_MS. */
const TOLERANCE = 2;
const SLACK_MS = 0.1;
/** A request in flight delays a short read by this share of its latency, most of which is not spent on the node. */
const SHORT_QUEUEING = 0.25;
/** The share of its reads that a slow preferred holder still gets, so that its recovery is noticed. */
const PROBE_SHARE = 1 / 16;

export interface RoutingParameters {
  /** Whether the pages of a group are read from one of its holders if possible. Default true. */
  readonly prefersHolders?: boolean;
  /** In [0, 1). Default Math.random. */
  readonly random?: () => number;
}

export function defaultRouting({
  prefersHolders = true,
  random = Math.random,
  ...others
}: RoutingParameters = {}): RoutingPolicy {
  refuseOthers('defaultRouting', others, 'prefersHolders, random');
  return {
    choose: (nodes, { group, isShort }) =>
      (group !== null && prefersHolders
        ? preferredHolder(nodes, group, isShort, random)
        : quickerOfTwo(nodes, random)
      ).id,
  };
}

/** The hashes of nodes' ids. */
const seeds = new Map<string, number>();

/** Rendezvous hashing: the holder with the highest affinity is preferred. All computes get the same numbers. */
export function affinity(nodeId: string, group: number): number {
  let seed = seeds.get(nodeId);
  if (seed === undefined)
    seeds.set(nodeId, (seed = Buffer.from(nodeId).reduce((hash, byte) => mix(hash ^ byte), 1)));
  return mix(seed ^ mix(group + 1));
}

function expectedWait({ latencyMs, latencyAgeMs, inFlight, load }: NodeView): number {
  return latencyMs * Math.exp(-latencyAgeMs / FADING_MS) * (inFlight + 1) * (1 + load);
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
function quickerOfTwo(nodes: readonly NodeView[], random: () => number): NodeView {
  const first = Math.floor(random() * nodes.length);
  const second = (first + 1 + Math.floor(random() * (nodes.length - 1))) % nodes.length;
  const a = nodes[first]!;
  const b = nodes[second]!;
  const forA = expectedWait(b) ** 2;
  const forB = expectedWait(a) ** 2;
  // Neither has a latency yet.
  if (forA + forB === 0) return b.load < a.load ? b : a;
  return random() * (forA + forB) < forA ? a : b;
}

/**
 * Chooses among the holders of a group so that its pages are cached on one node only: the first in the order of
 * their affinity that is not much slower than the quickest. A holder that comes or goes changes the choice only for
 * the groups in which it is the first.
 */
function preferredHolder(
  holders: readonly NodeView[],
  group: number,
  isShort: boolean,

  random: () => number,
): NodeView {
  const ordered = [...holders].sort((a, b) => affinity(b.id, group) - affinity(a.id, group));
  const quickestMs = Math.min(...ordered.map(({ usualMs }) => usualMs ?? Infinity));
  // A node without a record is assumed to be as near as any.
  const unknownMs = quickestMs === Infinity ? 1 : quickestMs;
  const queueing = isShort ? SHORT_QUEUEING : 1;
  const waits = ordered.map(
    (node) => (node.usualMs ?? unknownMs) * (1 + queueing * node.inFlight) * (1 + node.load),
  );
  const limitMs = TOLERANCE * Math.min(...waits) + SLACK_MS;
  const isProbe = (node: NodeView): boolean => isShort && node.inFlight === 0 && random() < PROBE_SHARE;
  return ordered.find((node, i) => waits[i]! <= limitMs || isProbe(node))!;
}
