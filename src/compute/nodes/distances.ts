/** Simulated distances to storage nodes: see `roundTripUs` and `bytesPerSecond` in engine/lab/switches.ts. */
import { cached } from '../../base/cached.js';
import type { ComputeSwitches } from '../../engine/lab/switches.js';
import { Bandwidth, DelayLine } from '../../base/time/delay-line.js';

export class Distances {
  /** Delay lines by their delay: nodes that are equally far share one. */
  private readonly lines = new Map<number, DelayLine>();
  private readonly bandwidth: Bandwidth | null;

  constructor(
    private readonly roundTripUs: ComputeSwitches['roundTripUs'],
    bytesPerSecond: number | null = null,
  ) {
    this.bandwidth = bytesPerSecond === null ? null : new Bandwidth(bytesPerSecond);
  }

  /** The time that is added to each round trip to a node. */
  extraUs(nodeId: string): number {
    const { roundTripUs } = this;
    return typeof roundTripUs === 'number' ? roundTripUs : (roundTripUs[nodeId] ?? 0);
  }

  /** Returns the delay line to a node; null: no distance is simulated. */
  to(nodeId: string): DelayLine | null {
    const us = this.extraUs(nodeId);
    if (us === 0 && this.bandwidth === null) return null;
    return cached(this.lines, us, () => new DelayLine(us / 2, this.bandwidth));
  }

  /** The time by which recent round trips exceeded their setting; 0 when none is simulated. */
  get lateSeconds(): number {
    const late = [...this.lines.values()].map(({ lateUs }) => (2 * lateUs) / 1e6);
    return late.length === 0 ? 0 : late.reduce((sum, one) => sum + one, 0) / late.length;
  }
}
