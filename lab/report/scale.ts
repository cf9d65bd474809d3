/**
 * Numeric axes: their range, and their ticks. Each tick is a short decimal number, so its label is exact and never
 * rounded.
 */
import { extremes } from '../statistics.js';

export interface Scale {
  readonly ticks: readonly number[];
  /** Where a value lies: 0 at the start of the axis, and 1 at its end. */
  share(value: number): number;
}

/** Leaves room to round the range of an axis outwards within the range of a double. */
export const fitsAxis = (value: number): boolean =>
  value === 0 || (Math.abs(value) >= 1e-200 && Math.abs(value) <= 1e200);

/** Parsing is exact where arithmetic is not: 3 * 0.1 is 0.30000000000000004. */
const decimal = (digits: number, exponent: number): number => Number(`${digits}e${exponent}`);
const exponentOf = (value: number): number => Number(value.toExponential().split('e')[1]);
const range = (from: number, to: number): number[] =>
  Array.from({ length: to - from + 1 }, (_, i) => from + i);

/** An axis with all values and at most `steps` intervals, which must be 2 or more. */
export function linearScale(values: readonly number[], steps: number): Scale {
  let [low, high] = extremes(values);
  // Ticks between values that are nearly equal would need labels of many digits.
  if (high - low <= 1e-6 * Math.abs(high)) [low, high] = [Math.min(0, low), Math.max(0, high)];
  if (low === high) high = 1;
  for (let exponent = exponentOf((high - low) / steps) - 1; ; exponent++)
    for (const digit of [1, 2, 5]) {
      const tick = (i: number): number => decimal(i * digit, exponent);
      let [first, last] = [Math.round(low / tick(1)), Math.round(high / tick(1))];
      if (tick(first) > low) first--;
      if (tick(last) < high) last++;
      const [from, to] = [tick(first), tick(last)];
      if (last - first <= steps)
        return { ticks: range(first, last).map(tick), share: (value) => (value - from) / (to - from) };
    }
}

/** Like linearScale(), for values above zero. It has ticks at 1, 2 and 5, or at powers of ten if those are too many. */
export function logScale(values: readonly number[], steps: number): Scale {
  const [low, high] = extremes(values);
  const [bottom, top] = [exponentOf(low), exponentOf(high) + 1];
  const around = (candidates: readonly number[]): number[] => {
    const first = candidates.findLastIndex((tick) => tick <= low);
    return candidates.slice(
      first,
      Math.max(
        first + 1,
        candidates.findIndex((tick) => tick >= high),
      ) + 1,
    );
  };
  let ticks = around(
    range(bottom, top).flatMap((exponent) => [1, 2, 5].map((digit) => decimal(digit, exponent))),
  );
  for (let stride = 1; ticks.length - 1 > steps; stride++)
    ticks = around(range(0, Math.ceil((top - bottom) / stride)).map((i) => decimal(1, bottom + i * stride)));
  return logBetween(ticks);
}

/**
 * A logarithmic axis whose ticks are the values themselves, since powers of ten are seldom what was measured. Null
 * unless they are few and short.
 */
export function measuredScale(values: readonly number[]): Scale | null {
  const ticks = [...new Set(values)].sort((a, b) => a - b);
  const isShort = ticks.every((tick) => Number(tick.toPrecision(5)) === tick);
  return ticks.length >= 2 && ticks.length <= 12 && isShort ? logBetween(ticks) : null;
}

function logBetween(ticks: readonly number[]): Scale {
  const [from, to] = [Math.log10(ticks[0]!), Math.log10(ticks.at(-1)!)];
  return { ticks, share: (value) => (Math.log10(value) - from) / (to - from) };
}
