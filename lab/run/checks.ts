/** Checks an experiment, which may be a user's, and what it has measured. */
import { isObject } from '../../src/base/rules.js';
import { DbError } from '../../src/base/errors.js';
import type { Chart, Experiment, Point, Round } from '../../src/experiment/index.js';
import { outcomeOf } from '../report/picture.js';
import type { Measured } from '../results/results.js';
import { chartFlaw, isText, kindOf, valueFlaw } from '../results/shapes.js';

/** The name of a point in messages. */
export const pointName = ({ series, x }: Pick<Point, 'series' | 'x'>): string => `${series}, ${x}`;

function contradiction(name: string, why: string): DbError {
  return new DbError('LAB_EXPERIMENT', `experiment ${name}: ${why}`, { reaction: 'usage' });
}

/**
 * Returns a copy of the figures, since an experiment may reuse its arrays. Throws unless they have the first round's
 * names and kinds, and all numbers are finite.
 */
export function checkedRound(figures: Round, first: Round | undefined): Round {
  if (!isObject(figures)) throw new Error('measure() must return an object of figures, such as { tps: 100 }');
  const names = Object.keys(figures).sort().join(', ');
  const wanted = Object.keys(first ?? figures)
    .sort()
    .join(', ');
  if (names !== wanted) throw new Error(`it gave the figures ${names}, and ${wanted} in the first round`);
  for (const [name, value] of Object.entries(figures)) {
    const flaw = valueFlaw(value);
    if (flaw !== null) throw new Error(`its figure "${name}" ${flaw}`);
    const [kind, before] = [kindOf(value), kindOf(first?.[name] ?? value)];
    if (kind !== before)
      throw new Error(`its figure "${name}" is a ${kind}, and was a ${before} in the first round`);
  }
  return structuredClone({ ...figures });
}

/** Checks points and charts before anything is set up: the experiment may be a user's. */
export function checkPoints({ name, charts }: Experiment, points: readonly Point[]): void {
  const bad = (why: string): DbError => contradiction(name, why);
  if (points.length === 0) throw bad('it has no points');
  const names = new Set<string>();
  for (const point of points) {
    if (!isText(point.series) || !(isText(point.x) || Number.isFinite(point.x)))
      throw bad(`point "${pointName(point)}" needs a text as series, and a text or a finite number as x`);
    if (names.has(pointName(point))) throw bad(`it has two points "${pointName(point)}"`);
    names.add(pointName(point));
  }
  for (const [i, chart] of charts.entries()) {
    const flaw = chartFlaw(chart) ?? pointsFlaw(chart, points);
    const called = isObject(chart) && isText(chart.title) ? `"${chart.title}"` : i + 1;
    if (flaw !== null) throw bad(`chart ${called} ${flaw}`);
  }
}

/** Says why a chart cannot show these points, whatever they will measure, or returns null. */
function pointsFlaw({ kind, x: axis, series, baseline }: Chart, points: readonly Point[]): string | null {
  const known = `the series are ${[...new Set(points.map((point) => `"${point.series}"`))].join(', ')}`;
  const shown = points.filter((point) => series?.includes(point.series) ?? true);
  if (shown.length === 0) return `has no point in its "series"; ${known}`;
  if (kind === 'lines' && shown.some(({ x }) => typeof x !== 'number')) return 'needs numbers as x';
  const outside = kind === 'lines' && axis.scale === 'log' && shown.find(({ x }) => Number(x) <= 0);
  if (outside) return `has a logarithmic x axis, which has no place for point "${pointName(outside)}"`;
  if (baseline === undefined) return null;
  const xs = new Set(points.filter((point) => point.series === baseline).map(({ x }) => String(x)));
  if (xs.size === 0) return `has the unknown baseline "${baseline}"; ${known}`;
  const alone = shown.find(({ x }) => !xs.has(String(x)));
  return alone
    ? `has the baseline "${baseline}", which has no point at the x of "${pointName(alone)}"`
    : null;
}

/** Throws LAB_EXPERIMENT for the first chart that was not drawn. Call it when the measurements have been written. */
export function checkCharts({ name, charts, points }: Measured): void {
  for (const chart of charts) {
    const { refusal } = outcomeOf(chart, points);
    if (refusal !== null)
      throw contradiction(
        name,
        `its measurements are saved, but chart "${chart.title}" is not drawn: ${refusal}`,
      );
  }
}
