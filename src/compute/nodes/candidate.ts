/** What a reader has observed of a storage node. */
import type { NodeView } from '../../engine/policies/types.js';
import type { StorageClient } from '../../net/storage-client.js';

/** Weight of the newest sample in a node's latency average. */
const EWMA_ALPHA = 0.2;
/** How long a node that failed is asked last. */
const FAILURE_PENALTY_MS = 2000;
/** Heartbeats are answered at least once a second, so a node that is silent this long may be cut off. */
const SILENT_MS = 1500;
/** The most that one read raises or lowers a node's usual latency. */
const USUAL_UP = 1.05;
const USUAL_DOWN = 0.7;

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
  private sampledAtMs = 0;
  private shunnedUntilMs = 0;

  constructor(
    public client: StorageClient,
    public isVoter: boolean,
  ) {
    this.nodeId = client.nodeId;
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

  view(nowMs: number): NodeView {
    const { nodeId: id, inFlight, latencyMs, usualMs } = this;
    return {
      id,
      inFlight,
      latencyMs,
      latencyAgeMs: nowMs - this.sampledAtMs,
      usualMs,
      load: this.load(nowMs),
    };
  }
}
