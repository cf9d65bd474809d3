/** Two runs side by side: which figures differ by more than their own rounds do. */
import type { Chart } from '../../src/experiment/index.js';
import type { MeasuredPoint, Measured, Results } from '../results/results.js';
import { spreadsOf } from './figures.js';
import { html, page, table, type Html } from './html.js';
import { outcomeOf, type Outcome, type Picture, type PicturePoint } from './picture.js';
import { siteHtml } from './provenance.js';
import { figure, roundsText } from './report.js';
import { areApart, chanceOfApart, shortNumber, spreadText, type Spread } from './spread.js';
import { unlikeRuns, unlikeServers, type Unlike } from './unlike.js';

export interface Difference {
  readonly experiment: string;
  readonly series: string;
  readonly x: number | string;
  readonly figure: string;
  readonly a: Spread;
  readonly b: Spread;
  /** The ratio of the medians, b to a. */
  readonly ratio: number;
  /** The ranges of the two runs' rounds do not overlap. */
  readonly isApart: boolean;
}

/** A point, or one of its figures, that only one run has. */
export interface UnmatchedPoint {
  readonly experiment: string;
  readonly series: string;
  readonly x: number | string;
  /** Absent if the other run lacks the whole point. */
  readonly figure?: string;
  readonly onlyIn: 'A' | 'B';
}

export interface Comparison {
  readonly differences: readonly Difference[];
  /** Experiments that only one of them has. */
  readonly unmatched: readonly string[];
  readonly unmatchedPoints: readonly UnmatchedPoint[];
  /** How the conditions of the runs differ. */
  readonly unlike: readonly Unlike[];
  /** The probability that two equal figures lie apart by chance, given their numbers of rounds. */
  readonly chance: number;
}

export function compareResults(a: Results, b: Results): Comparison {
  const both = pairs(a, b);
  const matched = both.flatMap(([one, other]) =>
    one.points.flatMap((point) => {
      const same = sameIn(other, point);
      return same ? [{ experiment: one.name, a: point, b: same }] : [];
    }),
  );
  const names = (of: Results): string[] => of.experiments.map(({ name }) => name);
  const unmatched = [...names(a), ...names(b)].filter(
    (name) => !names(a).includes(name) || !names(b).includes(name),
  );
  return {
    differences: matched.flatMap((pair) => pointDifferences(pair.experiment, pair.a, pair.b)),
    unmatched,
    unmatchedPoints: both.flatMap(([one, other]) => [...onlyIn('A', one, other), ...onlyIn('B', other, one)]),
    unlike: [...unlikeRuns(a, b, both), ...unlikeServers(matched)],
    chance: chanceOfApart(a.plan.rounds, b.plan.rounds),
  };
}

const sameIn = ({ points }: Measured, point: MeasuredPoint): MeasuredPoint | undefined =>
  points.find(({ series, x }) => series === point.series && x === point.x);

function onlyIn(run: UnmatchedPoint['onlyIn'], one: Measured, other: Measured): UnmatchedPoint[] {
  return one.points.flatMap((point) => {
    const found = { experiment: one.name, series: point.series, x: point.x, onlyIn: run };
    const same = sameIn(other, point);
    if (!same) return [found];
    const lacking = [...spreadsOf(point).keys()].filter((name) => !spreadsOf(same).has(name));
    return lacking.map((name) => ({ ...found, figure: name }));
  });
}

/** Says how the runs are unlike, and what only one of them has: a line for each. */
export function caveats({ unlike, unmatched, unmatchedPoints }: Comparison): string[] {
  return [
    ...unlike.map(
      ({ subject, what, a, b }) => `the runs differ in their ${subject}: ${what} is ${a} in A, and ${b} in B`,
    ),
    ...(unmatched.length > 0 ? [`only in one of them: ${unmatched.join(', ')}`] : []),
    ...unmatchedPoints.map(
      ({ experiment, series, x, figure: name, onlyIn: run }) =>
        `only in ${run}: ${name === undefined ? '' : `figure "${name}" of `}point "${series}, ${x}" of ${experiment}`,
    ),
  ];
}

function pairs(a: Results, b: Results): [Measured, Measured][] {
  return a.experiments.flatMap((one): [Measured, Measured][] => {
    const other = b.experiments.find(({ name }) => name === one.name);
    return other ? [[one, other]] : [];
  });
}

function pointDifferences(experiment: string, a: MeasuredPoint, b: MeasuredPoint): Difference[] {
  return [...spreadsOf(a)].flatMap(([name, ofA]) => {
    const ofB = spreadsOf(b).get(name);
    if (!ofB) return [];
    const ratio = ofA.median === ofB.median ? 1 : ofB.median / ofA.median;
    return [
      {
        experiment,
        series: a.series,
        x: a.x,
        figure: name,
        a: ofA,
        b: ofB,
        ratio,
        isApart: areApart(ofA, ofB),
      },
    ];
  });
}

/** `x 1.52`; "-" for a figure that was 0. */
export const ratioText = ({ ratio }: Difference): string =>
  Number.isFinite(ratio) ? `x ${shortNumber(ratio)}` : '-';

/** Says how many figures lie apart, and how many would by chance. */
export function chanceText({ differences, chance }: Comparison): string {
  const apart = differences.filter(({ isApart }) => isApart).length;
  const expected = shortNumber(Number((differences.length * chance).toFixed(1)));
  return `${apart} of ${differences.length} figures lie apart: no round of one run is within those of the other. With so few rounds chance alone would set about ${expected} apart if nothing had changed.`;
}

/** Makes the page that compares two runs, which it calls `names`. */
export function comparePage(a: Results, b: Results, names: readonly [string, string]): string {
  const comparison = compareResults(a, b);
  const apart = comparison.differences.filter(({ isApart }) => isApart);
  return page('OpenAurora laboratory: two runs', [
    ...([a, b] as const).map(
      (run, i) =>
        html`<p><b>${'AB'[i]!}</b> is ${names[i]!}.</p>
          ${siteHtml(run)}
          <p class="note">${roundsText(run.plan)}</p>`,
    ),
    ...caveats(comparison).map((caveat) => html`<p class="failed">${caveat}</p>`),
    html`<p>${chanceText(comparison)}</p>`,
    apart.length === 0 ? html`` : differencesTable(apart),
    ...pairs(a, b).map(
      ([one, other]) =>
        html`<h2>${one.question}</h2>
          ${one.charts.map((chart) => figure(chart.title, ofBoth(chart, one, other)))}`,
    ),
  ]);
}

function differencesTable(differences: readonly Difference[]): Html {
  return table<Difference>(
    [
      { title: 'Experiment', cell: ({ experiment }) => experiment },
      { title: '', cell: ({ series, x }) => `${series}, ${x}` },
      { title: 'Figure', cell: (one) => one.figure },
      { title: 'A', isNumber: true, cell: (one) => spreadText(one.a) },
      { title: 'B', isNumber: true, cell: (one) => spreadText(one.b) },
      { title: 'B to A', isNumber: true, cell: ratioText },
    ],
    differences,
  );
}

/** One chart with the points of both runs, or of the one whose points it can show. */
function ofBoth(chart: Chart, ...runs: [Measured, Measured]): Outcome {
  const outcomes = runs.map(({ points }) => outcomeOf(chart, points));
  const pictures = outcomes.map(({ picture, refusal }) => (refusal === null ? picture : null));
  if (pictures.every((picture) => picture === null)) return outcomes[0]!;
  const warnings = outcomes.flatMap(({ refusal, warnings: own }, i) =>
    (refusal === null ? own : [`not shown: ${refusal}`]).map((text) => `in ${'AB'[i]!}, ${text}`),
  );
  return { picture: together(pictures), refusal: null, warnings };
}

/** Puts each series of one picture beside the same series of the other; in stacked charts, each bar. */
function together(pictures: readonly (Picture | null)[]): Picture {
  const first = pictures.find((picture) => picture !== null)!;
  const marked = (name: number | string, run: number): string => `${name} (${'AB'[run]!})`;
  /** The items of both pictures, with those of the same name next to each other. */
  const paired = <T>(
    itemsOf: (picture: Picture) => readonly T[],
    nameOf: (item: T) => number | string,
  ): [T, number][] => {
    const all = pictures.flatMap((picture, run) =>
      (picture ? itemsOf(picture) : []).map((item): [T, number] => [item, run]),
    );
    return [...new Set(all.map(([item]) => nameOf(item)))].flatMap((name) =>
      all.filter(([item]) => nameOf(item) === name),
    );
  };
  const all = paired(
    ({ series }) => series,
    ({ name }) => name,
  );
  if (first.kind !== 'stacked')
    return { ...first, series: all.map(([one, run]) => ({ ...one, name: marked(one.name, run) })) };
  const bars = (pointsOf: (picture: Picture) => readonly PicturePoint[]): PicturePoint[] =>
    paired(pointsOf, ({ x }) => x).map(([point, run]) => ({ ...point, x: marked(point.x, run) }));
  const series = [...new Set(all.map(([{ name }]) => name))].map((name) => ({
    name,
    points: bars((picture) => picture.series.find((one) => one.name === name)?.points ?? []),
  }));
  return { ...first, series, totals: bars(({ totals = [] }) => totals) };
}
