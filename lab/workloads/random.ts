/** Random numbers that a seed determines. They are for workloads, not for secrets. */
import { createHash } from 'node:crypto';

/** Returns a number from 0 to below 1. */
export type Random = () => number;

/** Each `stream` of a seed has an independent sequence. The generator is Marsaglia's xorshift128. */
export function seeded(seed: number, stream: string): Random {
  const digest = createHash('sha256').update(`${seed} ${stream}`).digest();
  const state = Int32Array.from([0, 4, 8, 12], (offset) => digest.readInt32LE(offset));
  return () => {
    const oldest = state[0]! ^ (state[0]! << 11);
    const newest = state[3]!;
    state[0] = state[1]!;
    state[1] = state[2]!;
    state[2] = newest;
    state[3] = newest ^ (newest >>> 19) ^ oldest ^ (oldest >>> 8);
    // The multiplication hides that each number is a linear function of earlier ones.
    return (Math.imul(state[3], 0x9e3779bb) >>> 0) / 2 ** 32;
  };
}

/** An integer; both limits are included. */
export const between = (random: Random, least: number, most: number): number =>
  least + Math.floor(random() * (most - least + 1));

export const exponential = (random: Random, mean: number): number => -Math.log(1 - random()) * mean;

export function shuffled<T>(random: Random, values: readonly T[]): T[] {
  const result = [...values];
  for (let last = result.length - 1; last > 0; last--) {
    const other = between(random, 0, last);
    [result[last], result[other]] = [result[other]!, result[last]!];
  }
  return result;
}
