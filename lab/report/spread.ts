/** Summaries of rounds: their median and their spread. */
import { median } from '../statistics.js';

export interface Spread {
  readonly median: number;
  /** The values of the lowest and of the highest round. */
  readonly low: number;
  readonly high: number;
}

export function spreadOf(values: readonly number[]): Spread {
  return { median: median(values), low: Math.min(...values), high: Math.max(...values) };
}

/** Whether the ranges of their rounds do not overlap. */
export function areApart(a: Spread, b: Spread): boolean {
  return a.high < b.low || b.high < a.low;
}

/**
 * The probability that the rounds of two equal things lie apart by chance: of all possible orders, two put
 * all rounds of one before those of the other.
 */
export function chanceOfApart(a: number, b: number): number {
  let orders = 1;
  for (let i = 1; i <= b; i++) orders = (orders * (a + i)) / i;
  return Math.min(1, 2 / orders);
}

/** `0.42`, `7.3`, `180`, `1 860`, `31 000`: no measurement is more exact than three digits. */
export function shortNumber(value: number): string {
  if (value === 0) return '0';
  const rounded = Number(value.toPrecision(3));
  const size = Math.abs(rounded);
  if (size < 0.001 || size >= 1e15) return rounded.toExponential();
  const decimals = Math.max(0, 2 - Math.floor(Math.log10(size)));
  const [whole, part] = rounded.toFixed(decimals).split('.');
  const grouped = size >= 1000 ? whole!.replace(/\B(?=(\d{3})+$)/g, ' ') : whole!;
  return part === undefined ? grouped : `${grouped}.${part}`;
}

/** `180 (174 to 191)`. */
export function spreadText({ median, low, high }: Spread): string {
  return `${shortNumber(median)} (${shortNumber(low)} to ${shortNumber(high)})`;
}

/** For axes, and never rounded: `7`, `0.5`, `2 500`, `1e-9`. */
export function plainNumber(value: number): string {
  const size = Math.abs(value);
  if (size !== 0 && (size < 1e-4 || size >= 1e9)) return value.toExponential().replace('+', '');
  return String(value).replace(/\d+/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, ' '));
}
