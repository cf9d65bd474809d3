/** Medians and quantiles, as all experiments and benchmarks compute them. */
import type { Distribution } from '../src/experiment/index.js';

const ascending = (values: readonly number[]): number[] => values.toSorted((a, b) => a - b);

/** The mean of the two middle values when their number is even; NaN without values. */
export function median(values: readonly number[]): number {
  const sorted = ascending(values);
  return ((sorted[(sorted.length - 1) >> 1] ?? NaN) + (sorted[sorted.length >> 1] ?? NaN)) / 2;
}

/** The smallest value that is above this share of all (0.99 for p99, 1 for the largest); NaN without values. */
export function quantile(values: readonly number[], share: number): number {
  return ascending(values)[Math.min(values.length - 1, Math.floor(values.length * share))] ?? NaN;
}

export const sum = (values: readonly number[]): number => values.reduce((all, one) => all + one, 0);

/** The lowest and the highest value. Math.min() would overflow the stack with a long list. */
export function extremes(values: readonly number[]): [low: number, high: number] {
  return [
    values.reduce((a, b) => Math.min(a, b), Infinity),
    values.reduce((a, b) => Math.max(a, b), -Infinity),
  ];
}

/** For each value that was measured in any of the distributions, the share of all measurements up to it. */
export function cumulative(distributions: readonly Distribution[]): { value: number; share: number }[] {
  const merged = new Map<number, number>();
  for (const { values, counts } of distributions)
    for (const [i, value] of values.entries())
      if (counts[i]! > 0) merged.set(value, (merged.get(value) ?? 0) + counts[i]!);
  const values = ascending([...merged.keys()]);
  const total = sum(values.map((value) => merged.get(value)!));
  let seen = 0;
  return values.map((value) => ({ value, share: (seen += merged.get(value)!) / total }));
}
