/** Figures of several systems side by side, as a Markdown table with ratios. */
import { median } from '../lab/statistics.js';
import { table } from './benchmark.js';

/** Three significant digits, or a whole number. */
const numberText = (value: number): string =>
  value >= 100 || Number.isInteger(value) ? value.toFixed(0) : value.toPrecision(3);

export const figuresText = (figures: Readonly<Record<string, number>>): string =>
  Object.entries(figures)
    .map(([title, value]) => `${title} = ${numberText(value)}`)
    .join('; ');

/** The figures of several systems over the rounds. The first system is compared with each of the others. */
export class Comparison {
  /** By the figure's title, then by the system's name. */
  private readonly values = new Map<string, Map<string, number[]>>();

  constructor(private readonly systems: readonly string[]) {}

  add(system: string, title: string, value: number): void {
    const row = this.values.get(title) ?? new Map<string, number[]>();
    this.values.set(title, row.set(system, [...(row.get(system) ?? []), value]));
  }

  /** The values of all rounds, by the figure's title and the system's name. */
  rounds(): Record<string, Record<string, number[]>> {
    return Object.fromEntries([...this.values].map(([title, row]) => [title, Object.fromEntries(row)]));
  }

  /** The first system's median, divided by that of `other`; NaN if either has no such figure. */
  ratio(title: string, other: string): number {
    const [ours, theirs] = [this.systems[0]!, other].map(
      (system) => this.values.get(title)?.get(system) ?? [],
    );
    return median(ours!) / median(theirs!);
  }

  /** Medians with the range of the rounds, and ratios of the medians. Systems without figures are left out. */
  table(heading: string): string {
    const rows = [...this.values];
    const [first, ...others] = this.systems.filter((system) => rows.some(([, row]) => row.has(system)));
    const cell = (values: readonly number[] = []): string => {
      if (values.length <= 1) return values.map(numberText).join();
      const [middle, low, high] = [median(values), Math.min(...values), Math.max(...values)].map(numberText);
      return `${middle} (${low} to ${high})`;
    };
    return table(
      [heading, first!, ...others.flatMap((system) => [system, 'ratio'])],
      rows.map(([title, row]) => [
        title,
        cell(row.get(first!)),
        ...others.flatMap((system) => {
          const ratio = median(row.get(first!) ?? []) / median(row.get(system) ?? []);
          return [cell(row.get(system)), Number.isFinite(ratio) ? ratio.toFixed(2) : ''];
        }),
      ]),
    );
  }
}
