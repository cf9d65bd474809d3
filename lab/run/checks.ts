/** Checks an experiment, which may be a user's, and what it has measured. */
import { DbError } from '../../src/engine/errors.js';
import type { Experiment, Point, Round } from '../../src/experiment/index.js';
import { pictureOf } from '../report/report.js';
import type { MeasuredPoint } from '../results/results.js';

/** The name of a point in messages. */
export const pointName = ({ series, x }: Pick<Point, 'series' | 'x'>): string => `${series}, ${x}`;

function contradiction(name: string, why: string): DbError {
  return new DbError('LAB_EXPERIMENT', `experiment ${name}: ${why}`, { reaction: 'usage' });
}

/** Returns the figures. Throws unless they have the first round's names, and all are finite. */
export function checkedRound(figures: Round, first: Round | undefined): Round {
  const names = Object.keys(figures).sort().join(', ');
  const wanted = Object.keys(first ?? figures)
    .sort()
    .join(', ');
  if (names !== wanted) throw new Error(`it gave the figures ${names}, and ${wanted} in the first round`);
  for (const [name, value] of Object.entries(figures))
    if (!Number.isFinite(value)) throw new Error(`its figure "${name}" is ${value}`);
  return figures;
}

/** Checks points and charts before anything is set up: the experiment may be a user's. */
export function checkPoints({ name, charts }: Experiment, points: readonly Point[]): void {
  const bad = (why: string): DbError => contradiction(name, why);
  if (points.length === 0) throw bad('it has no points');
  const names = new Set<string>();
  for (const point of points) {
    if (names.has(pointName(point))) throw bad(`it has two points "${pointName(point)}"`);
    names.add(pointName(point));
  }
  for (const { kind, title, series } of charts) {
    const shown = points.filter((point) => series?.includes(point.series) ?? true);
    if (kind === 'lines' && shown.some(({ x }) => typeof x !== 'number'))
      throw bad(`chart "${title}" needs numbers as x`);
  }
}

/** Throws LAB_EXPERIMENT for a chart that cannot show these points. */
export function checkCharts({ name, charts }: Experiment, points: readonly MeasuredPoint[]): void {
  for (const chart of charts)
    if (pictureOf(chart, points).series.length === 0)
      throw contradiction(name, `no point has the figure of chart "${chart.title}"`);
}
