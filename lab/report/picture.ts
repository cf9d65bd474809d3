/** Measurements as pictures: which points a chart shows and with which values, or why it cannot show them. */
import type { Axis, Chart } from '../../src/experiment/index.js';
import type { MeasuredPoint } from '../results/results.js';
import { kindOf, SHOWS, type Values } from '../results/shapes.js';
import { cumulative, extremes, median, sum } from '../statistics.js';
import { STYLES } from './marks.js';
import { fitsAxis } from './scale.js';
import { spreadOf, type Spread } from './spread.js';

/** A chart with its data. */
export interface Picture {
  readonly title: string;
  readonly kind: Chart['kind'];
  readonly x: PictureAxis;
  readonly y: PictureAxis;
  /** In a stacked chart, each is a part of the bars. */
  readonly series: readonly Series[];
  /** In a stacked chart, the sum of each bar. */
  readonly totals?: readonly PicturePoint[];
  /** The values are ratios, so a line marks 1. */
  readonly isRelative?: boolean;
}

export interface PictureAxis {
  /** With its unit. */
  readonly title: string;
  readonly isLog: boolean;
}

export interface Series {
  readonly name: string;
  /** In the order of the x axis. */
  readonly points: readonly PicturePoint[];
}

export interface PicturePoint extends Spread {
  readonly x: number | string;
}

/** What has become of a chart. */
export interface Outcome {
  /** Null if the chart has no values. */
  readonly picture: Picture | null;
  /** Why it cannot be drawn; null if it can. */
  readonly refusal: string | null;
  /** What the chart asks for and does not show. */
  readonly warnings: readonly string[];
}

class Refusal extends Error {}

/** One figure of one point, with its value in each round. */
interface Cell<Value> {
  readonly point: MeasuredPoint;
  readonly label: string;
  readonly figure: string;
  readonly rounds: readonly Value[];
}

const unique = <T>(all: readonly T[]): T[] => [...new Set(all)];
const nameOf = ({ series, x }: MeasuredPoint): string => `${series}, ${x}`;
const labelled = ({ value }: Chart): [label: string, figure: string][] =>
  typeof value === 'string' ? [['', value]] : Object.entries(value);

const figureNames = (chart: Chart): string[] => labelled(chart).map(([, figure]) => figure);
export const hasBars = ({ kind }: Pick<Picture, 'kind'>): boolean => kind === 'bars' || kind === 'stacked';

export function outcomeOf(chart: Chart, points: readonly MeasuredPoint[]): Outcome {
  try {
    const picture = pictureOf(chart, points);
    return { picture, refusal: axisRefusal(picture), warnings: warningsOf(chart, points, picture) };
  } catch (err) {
    if (!(err instanceof Refusal)) throw err;
    return { picture: null, refusal: err.message, warnings: [] };
  }
}

function pictureOf(chart: Chart, points: readonly MeasuredPoint[]): Picture {
  const { title, kind, baseline } = chart;
  const shown = unique(chart.series ?? points.map(({ series }) => series)).flatMap((name) =>
    points.filter(({ series }) => series === name),
  );
  const data = DATA[kind](chart, shown, points);
  if (data.series.length === 0) {
    const measured = unique(shown.flatMap(({ rounds }) => Object.keys(rounds[0] ?? {})));
    throw new Refusal(`no point has the figure ${quoted(figureNames(chart))}; they have ${quoted(measured)}`);
  }
  const x = kind === 'timeline' ? { ...chart.x, unit: 's' } : chart.x;
  const y = baseline === undefined ? chart.y : { ...chart.y, unit: `relative to ${baseline}` };
  return { title, kind, x: axisOf(x), y: axisOf(y), isRelative: baseline !== undefined, ...data };
}

const quoted = (names: readonly string[]): string => names.map((name) => `"${name}"`).join(', ') || 'none';

/** The title of an axis is like "Latency, ms". */
const axisOf = ({ title, unit, scale }: Axis): PictureAxis => ({
  title: [title, unit].filter((part) => part !== '').join(', '),
  isLog: scale === 'log',
});

function cellsOf<Kind extends keyof Values>(
  chart: Chart,
  points: readonly MeasuredPoint[],
  kind: Kind,
): Cell<Values[Kind]>[] {
  return points.flatMap((point) =>
    labelled(chart).flatMap(([label, figure]) => {
      const rounds = point.rounds
        .filter((round) => Object.hasOwn(round, figure))
        .map((round) => round[figure]!);
      const other = rounds.map(kindOf).find((one) => one !== kind);
      if (other)
        throw new Refusal(
          `figure "${figure}" of point "${nameOf(point)}" is a ${other}, and kind "${chart.kind}" shows a ${kind}`,
        );
      return rounds.length === 0 ? [] : [{ point, label, figure, rounds: rounds as Values[Kind][] }];
    }),
  );
}

type Data = (
  chart: Chart,
  shown: readonly MeasuredPoint[],
  all: readonly MeasuredPoint[],
) => Pick<Picture, 'series' | 'totals'>;

/** Lines and bars: a series for each series and figure. */
const plain: Data = (chart, shown, all) => {
  const cells = cellsOf(chart, shown, 'number');
  const names = unique(cells.map(({ point }) => point.series));
  const series = names.flatMap((name) =>
    labelled(chart).map(([label]) => {
      const points = cells
        .filter((cell) => cell.point.series === name && cell.label === label)
        .map(({ point, figure, rounds }) => placed(point.x, rounds, divisor(chart, all, point, [figure])));
      if (chart.kind === 'lines') points.sort((a, b) => Number(a.x) - Number(b.x));
      return { name: label === '' ? name : names.length === 1 ? label : `${name}, ${label}`, points };
    }),
  );
  return { series: series.filter(({ points }) => points.length > 0) };
};

const stacked: Data = (chart, shown, all) => {
  const cells = cellsOf(chart, shown, 'number');
  const negative = cells.find(({ rounds }) => rounds.some((value) => value < 0));
  if (negative)
    throw new Refusal(
      `figure "${negative.figure}" of point "${nameOf(negative.point)}" is negative, and cannot be stacked`,
    );
  // Bars with the same x are neighbours, since those are compared.
  const present = unique(cells.map(({ point }) => point));
  const bars = unique(present.map(({ x }) => x)).flatMap((at) => present.filter(({ x }) => x === at));
  // Even a single x must be shown if it is what the title of the axis names.
  const name = namer(bars, chart.x.title !== '' && bars[0]?.x !== '');
  const place = (point: MeasuredPoint, rounds: readonly number[]): PicturePoint =>
    placed(name(point), rounds, divisor(chart, all, point, figureNames(chart)));
  const series = labelled(chart).map(([label, figure]) => ({
    name: label || figure,
    points: cells.filter((cell) => cell.label === label).map(({ point, rounds }) => place(point, rounds)),
  }));
  const totals = bars.map((bar) => {
    const parts = cells.filter(({ point }) => point === bar);
    return place(
      bar,
      bar.rounds.map((_, i) => sum(parts.map(({ rounds }) => rounds[i] ?? 0))),
    );
  });
  return { series: series.filter(({ points }) => points.length > 0), totals };
};

/** A curve for each point and figure. */
function curves<Value>(
  cells: readonly Cell<Value>[],
  curve: (rounds: readonly Value[]) => PicturePoint[],
): Series[] {
  const shown = unique(cells.map(({ point }) => point));
  const name = namer(shown);
  return cells.map(({ point, label, figure, rounds }) => {
    const points = curve(rounds);
    if (points.length === 0)
      throw new Refusal(`figure "${figure}" of point "${nameOf(point)}" is empty in all rounds`);
    return {
      name: label === '' ? name(point) : shown.length === 1 ? label : `${name(point)}, ${label}`,
      points,
    };
  });
}

/** All rounds are counted together: a median of rounds would hide the tail of one. */
const cdf: Data = (chart, shown) => ({
  series: curves(cellsOf(chart, shown, SHOWS.cdf), (rounds) =>
    cumulative(rounds).map(({ value, share }) => placed(value, [chart.y.unit === '%' ? 100 * share : share])),
  ),
});

/** A value counts for its own share, so that the largest has a place on a logarithmic axis. */
const tail: Data = (chart, shown) => ({
  series: curves(cellsOf(chart, shown, SHOWS.tail), (rounds) =>
    cumulative(rounds.map(({ values, counts }) => ({ values: values.map((one) => -one), counts })))
      .map(({ value, share }) => placed(-value, [chart.y.unit === '%' ? 100 * share : share]))
      .reverse(),
  ),
});

const timeline: Data = (chart, shown) => ({
  series: curves(cellsOf(chart, shown, SHOWS.timeline), (rounds) =>
    Array.from({ length: extremes(rounds.map(({ length }) => length))[1] }, (_, i) =>
      placed(
        i + 1,
        rounds.flatMap((round) => round[i] ?? []),
      ),
    ),
  ),
});

const DATA: Readonly<Record<Chart['kind'], Data>> = {
  lines: plain,
  bars: plain,
  stacked,
  cdf,
  tail,
  timeline,
};

function placed(x: number | string, rounds: readonly number[], by = 1): PicturePoint {
  return { x, ...spreadOf(rounds.map((value) => value / by)) };
}

/** Names points by what tells them apart: their series, their x, or both. */
function namer(points: readonly MeasuredPoint[], needsX = false): (point: MeasuredPoint) => string {
  if (!needsX && unique(points.map(({ x }) => x)).length === 1) return ({ series }) => series;
  return unique(points.map(({ series }) => series)).length === 1 ? ({ x }) => String(x) : nameOf;
}

/** What the values of a point are divided by: the sum of the baseline's medians of these figures, at the same x. */
function divisor(
  chart: Chart,
  all: readonly MeasuredPoint[],
  of: MeasuredPoint,
  figures: readonly string[],
): number {
  const { baseline } = chart;
  if (baseline === undefined) return 1;
  const same = all.filter(({ series, x }) => series === baseline && String(x) === String(of.x));
  const cells = cellsOf(chart, same, 'number');
  const found = figures.flatMap((name) => cells.find(({ figure }) => figure === name) ?? []);
  const what = `${quoted(figures)} of the baseline "${baseline}" at x = ${of.x}`;
  if (found.length === 0) throw new Refusal(`${what} was not measured`);
  const value = sum(found.map(({ rounds }) => median(rounds)));
  if (value > 0 && Number.isFinite(value)) return value;
  throw new Refusal(`${what} is ${value}, and a baseline must be above zero`);
}

/** Names the first value that has no place on its axis, or returns null. */
function axisRefusal(picture: Picture): string | null {
  for (const { name, points } of [...picture.series, { name: 'the sum', points: picture.totals ?? [] }])
    for (const { x, low, median: middle, high } of points)
      for (const [axis, values] of [
        ['x', hasBars(picture) ? [] : [Number(x)]],
        ['y', [low, middle, high]],
      ] as const)
        for (const value of values) {
          const where = `"${name}" has ${axis === 'x' ? '' : `y = ${value} at `}x = ${x}`;
          if (picture[axis].isLog && value <= 0)
            return `${where}, which has no place on a logarithmic axis; make the ${axis} axis linear`;
          if (!fitsAxis(value)) return `${where}, which is beyond the range of an axis; use another unit`;
        }
  return null;
}

/** These are not refused, because the series and the figures of an experiment may depend on its plan. */
function warningsOf(chart: Chart, points: readonly MeasuredPoint[], { series }: Picture): string[] {
  const cells = cellsOf(
    chart,
    points.filter((point) => chart.series?.includes(point.series) ?? true),
    SHOWS[chart.kind],
  );
  return [
    ...(chart.series ?? [])
      .filter((name) => !cells.some(({ point }) => point.series === name))
      .map((name) => `series "${name}" has no point with its figure`),
    ...figureNames(chart)
      .filter((name) => !cells.some(({ figure }) => figure === name))
      .map((name) => `no point has the figure "${name}"`),
    ...(hasBars(chart) && chart.x.scale === 'log'
      ? ['bars are evenly spaced, so x.scale has no effect']
      : []),
    ...(series.length > STYLES
      ? [`it has ${series.length} series, and only ${STYLES} differ in their looks`]
      : []),
  ];
}
