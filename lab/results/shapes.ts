/** The shapes that charts and measured values must have, whether an experiment or a results.json gives them. */
import { isObject } from '../../src/base/rules.js';
import type { Chart, Distribution, Round, Timeline } from '../../src/experiment/index.js';

export type Fields = Readonly<Record<string, unknown>>;
export const isText = (value: unknown): value is string => typeof value === 'string';
export const isList = (value: unknown, of: (item: unknown) => boolean): boolean =>
  Array.isArray(value) && Array.from(value).every(of);

/** The values of each kind, by the names that messages use. */
export interface Values {
  readonly number: number;
  readonly distribution: Distribution;
  readonly timeline: Timeline;
}

export const kindOf = (value: Round[string]): keyof Values =>
  typeof value === 'number' ? 'number' : Array.isArray(value) ? 'timeline' : 'distribution';

/** The kind of value that each kind of chart shows. */
export const SHOWS = {
  lines: 'number',
  bars: 'number',
  stacked: 'number',
  cdf: 'distribution',
  tail: 'distribution',
  timeline: 'timeline',
} as const satisfies Record<Chart['kind'], keyof Values>;

export const isChartKind = (value: unknown): value is Chart['kind'] =>
  isText(value) && Object.hasOwn(SHOWS, value);

/** The most numbers of a distribution or a timeline. results.json has a line for each. */
const LENGTH_MAX = 100_000;

/** Says what is wrong with a measured value, as the rest of a sentence about it, or returns null. */
export function valueFlaw(value: unknown): string | null {
  if (Array.isArray(value)) return listFlaw(value, 'a timeline');
  if (typeof value !== 'object' || value === null)
    return Number.isFinite(value) ? null : `is ${isText(value) ? `the text "${value}"` : String(value)}`;
  const { values, counts, ...others } = value as Fields;
  if (!Array.isArray(values) || !Array.isArray(counts) || Object.keys(others).length > 0)
    return 'is not a number, an array of numbers, or a distribution { values, counts }';
  const flaw = listFlaw(values, 'a distribution') ?? listFlaw(counts, 'a distribution');
  if (flaw !== null) return flaw;
  if (values.length !== counts.length) return `has ${values.length} values and ${counts.length} counts`;
  if (values.some((one: number, i) => i > 0 && one < values[i - 1])) return 'has values that do not ascend';
  return counts.some((count: number) => count < 0) ? 'has a negative count' : null;
}

function listFlaw(list: readonly unknown[], what: string): string | null {
  if (list.length > LENGTH_MAX) return `is ${what} of ${list.length} numbers, and the limit is ${LENGTH_MAX}`;
  const at = list.findIndex((one) => !Number.isFinite(one));
  return at < 0 ? null : `is ${what} with ${String(list[at])} at index ${at}`;
}

const CHART_FIELDS: readonly (keyof Chart)[] = ['title', 'value', 'kind', 'x', 'y', 'series', 'baseline'];
const AXIS_FIELDS: readonly (keyof Chart['x'])[] = ['title', 'unit', 'scale'];

/** Says what is wrong with a chart, whatever its points are, as the rest of a sentence about it, or returns null. */
export function chartFlaw(chart: unknown): string | null {
  if (!isObject(chart)) return 'is not an object';
  const { title, value, kind, series, baseline } = chart;
  const flaw = unknownField(chart, CHART_FIELDS, '') ?? axisFlaw(chart, 'x') ?? axisFlaw(chart, 'y');
  if (flaw !== null) return flaw;
  if (!isText(title)) return 'needs a text as "title"';
  if (!isChartKind(kind))
    return `has the unknown kind "${String(kind)}"; the kinds are ${Object.keys(SHOWS).join(', ')}`;
  const figures = isObject(value) ? Object.values(value) : [value];
  if (figures.length === 0 || !figures.every(isText))
    return 'needs as "value" the name of a figure, or an object of labels and such names';
  if (series !== undefined && !isList(series, isText)) return 'needs a list of names as "series"';
  if (baseline !== undefined && !isText(baseline)) return 'needs the name of a series as "baseline"';
  if (baseline !== undefined && SHOWS[kind] !== 'number') return `is a ${kind}, which cannot have a baseline`;
  const y = chart['y'] as Chart['y'];
  if (kind === 'stacked' && y.scale === 'log')
    return 'is stacked, and the parts of a bar do not add up on a logarithmic axis';
  if (SHOWS[kind] === 'distribution' && y.unit !== '' && y.unit !== '%')
    return `is a ${kind}, whose y is a share: its unit must be "" or "%", not "${y.unit}"`;
  const x = chart['x'] as Chart['x'];
  if (kind === 'timeline' && x.unit !== '' && x.unit !== 's')
    return `is a timeline, whose x is in seconds: its unit must be "" or "s", not "${x.unit}"`;
  return null;
}

function axisFlaw(chart: Fields, name: 'x' | 'y'): string | null {
  const axis = chart[name];
  if (!isObject(axis)) return `needs an object as "${name}"`;
  const { title, unit, scale } = axis;
  const flaw = unknownField(axis, AXIS_FIELDS, `${name}.`);
  if (flaw !== null) return flaw;
  if (!isText(title) || !isText(unit))
    return `needs texts as "${name}.title" and "${name}.unit", even if empty`;
  return scale === undefined || scale === 'linear' || scale === 'log'
    ? null
    : `has the unknown ${name}.scale "${String(scale)}"; the scales are linear, log`;
}

function unknownField(object: Fields, known: readonly string[], prefix: string): string | null {
  const found = Object.keys(object).find((field) => !known.includes(field));
  return found === undefined
    ? null
    : `has the unknown field "${prefix}${found}"; the fields are ${known.join(', ')}`;
}
