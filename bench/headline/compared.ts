/** A row that sets OpenAurora beside PostgreSQL, and says which of them is ahead. */
import { areApart, spreadOf, type Spread } from '../../lab/report/spread.js';
import { OURS } from './results.js';
import { digits } from './text.js';

export interface Row {
  readonly title: string;
  readonly unit?: 's' | 'ms';
  readonly isRate?: true;
  /** The values of each round. */
  readonly ours: readonly number[];
  readonly theirs?: readonly number[] | undefined;
}

/** Selects rows by their titles. */
export type Selection = (title: string) => boolean;

/** A difference counts only if the rounds of the two systems do not overlap. */
function aheadText(ours: Spread, theirs: Spread, isRate: boolean): string {
  if (!areApart(ours, theirs)) return 'neither';
  const gain = isRate ? ours.median / theirs.median : theirs.median / ours.median;
  return gain > 1 ? `${OURS}, ${digits(gain)} times` : `PostgreSQL, ${digits(1 / gain)} times`;
}

export function cellsOf(
  { title, unit, isRate, ours, theirs }: Row,
  { hasRanges }: { hasRanges: boolean },
): string[] {
  const cell = (rounds: readonly number[]): string => {
    const { median, low, high } = spreadOf(rounds);
    const range = hasRanges && rounds.length > 1 ? ` (${digits(low)}–${digits(high)})` : '';
    return `${digits(median)}${unit ? ` ${unit}` : ''}${range}`;
  };
  if (!theirs) return [title, cell(ours), '', ''];
  return [title, cell(ours), cell(theirs), aheadText(spreadOf(ours), spreadOf(theirs), isRate ?? false)];
}
