/** The figures of measured points as numbers, for tables and comparisons. */
import type { Distribution, Round, Timeline } from '../../src/experiment/index.js';
import type { MeasuredPoint } from '../results/results.js';
import { kindOf } from '../results/shapes.js';
import { cumulative, extremes, sum } from '../statistics.js';
import { spreadOf, spreadText, type Spread } from './spread.js';

/** A distribution counts as its median and its 99th percentile, and a timeline as its mean and its extremes. */
function numbersOf(name: string, value: Round[string]): [name: string, value: number][] {
  if (typeof value === 'number') return [[name, value]];
  if (kindOf(value) === 'distribution') {
    const steps = cumulative([value as Distribution]);
    return [50, 99].flatMap((percent): [string, number][] => {
      const step = steps.find(({ share }) => share > percent / 100);
      return step ? [[`${name} (p${percent})`, step.value]] : [];
    });
  }
  const seconds = value as Timeline;
  if (seconds.length === 0) return [];
  const [low, high] = extremes(seconds);
  return [
    [`${name} (mean)`, sum(seconds) / seconds.length],
    [`${name} (min)`, low],
    [`${name} (max)`, high],
  ];
}

/** A table asks for each of its cells, and a distribution may be long. */
const known = new WeakMap<MeasuredPoint, ReadonlyMap<string, Spread>>();

/** The spread of each figure of a point over its rounds, by name. */
export function spreadsOf(point: MeasuredPoint): ReadonlyMap<string, Spread> {
  if (!known.has(point)) {
    const values = new Map<string, number[]>();
    for (const figure of point.rounds.flatMap((round) => Object.entries(round)))
      for (const [name, value] of numbersOf(...figure))
        values.set(name, [...(values.get(name) ?? []), value]);
    known.set(point, new Map([...values].map(([name, all]) => [name, spreadOf(all)])));
  }
  return known.get(point)!;
}

/** Lists the names of the figures of all points. */
export function figuresOf(points: readonly MeasuredPoint[]): string[] {
  return [...new Set(points.flatMap((point) => [...spreadsOf(point).keys()]))];
}

export function figureText(point: MeasuredPoint, name: string): string {
  const spread = spreadsOf(point).get(name);
  return spread ? spreadText(spread) : '-';
}

/** Points with the same figures together: each such group is a table without holes. */
export function alike(points: readonly MeasuredPoint[]): MeasuredPoint[][] {
  const groups = new Map<string, MeasuredPoint[]>();
  for (const point of points) {
    const key = JSON.stringify(figuresOf([point]));
    groups.set(key, [...(groups.get(key) ?? []), point]);
  }
  return [...groups.values()];
}
