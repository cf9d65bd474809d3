/** Measurements as CSV (RFC 4180), for other programs to plot. Numbers are not rounded. */
import type { Distribution, Round, Timeline } from '../../src/experiment/index.js';
import { markedName, type Results } from '../results/results.js';
import { kindOf, SHOWS } from '../results/shapes.js';
import type { Picture } from './picture.js';

type Row = readonly (string | number)[];

function field(value: string | number): string {
  if (typeof value === 'number') return String(value);
  // A spreadsheet would run such a text as a formula.
  const text = /^\s*[=+\-@]/.test(value) ? `'${value}` : value;
  return /[",;\t\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

const csv = (rows: readonly Row[]): string => rows.map((row) => `${row.map(field).join(',')}\n`).join('');

/** The values that a chart shows, a row for each point. */
export function chartCsv({ kind, series }: Picture): string {
  const hasShares = SHOWS[kind] === 'distribution';
  const rows = series.flatMap(({ name, points }) =>
    points.map(({ x, median, low, high }) => (hasShares ? [name, x, median] : [name, x, median, low, high])),
  );
  return csv([['series', 'x', ...(hasShares ? ['share'] : ['median', 'low', 'high'])], ...rows]);
}

/** Every measurement of a run, a row for each number. */
export function resultsCsv({ experiments }: Results): string {
  const rows = experiments.flatMap((measured) =>
    measured.points.flatMap(({ series, x, rounds }) =>
      rounds.flatMap((round, i) =>
        Object.entries(round).flatMap(([figure, value]) =>
          valueRows(value).map((row) => [markedName(measured), series, x, i + 1, figure, ...row]),
        ),
      ),
    ),
  );
  return csv([['experiment', 'series', 'x', 'round', 'figure', 'value', 'count', 'second'], ...rows]);
}

function valueRows(value: Round[string]): Row[] {
  if (typeof value === 'number') return [[value, '', '']];
  if (kindOf(value) === 'timeline') return (value as Timeline).map((one, i) => [one, '', i + 1]);
  const { values, counts } = value as Distribution;
  return values.map((one, i) => [one, counts[i]!, '']);
}
