/** The pause before work that has failed is tried again. */

/** It begins at `minMs`, and doubles with each failure. */
export function backoffMs(failures: number, minMs: number, maxMs: number): number {
  // Without the limit, a minimum of 0 would be multiplied by Infinity.
  return Math.min(maxMs, minMs * 2 ** Math.min(failures, 32));
}
