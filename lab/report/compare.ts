/** Two runs side by side: which figures differ by more than their own rounds do. */
import type { MeasuredPoint, Measured, Results } from '../results/results.js';
import { drawChart, type Picture } from './draw.js';
import { html, page, table, type Html } from './html.js';
import { figure, figuresOf, machineText, pictureOf, roundsText } from './report.js';
import { areApart, chanceOfApart, shortNumber, spreadIn, spreadText, type Spread } from './spread.js';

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

export interface Comparison {
  readonly differences: readonly Difference[];
  /** Experiments that only one of them has. */
  readonly unmatched: readonly string[];
  /** The probability that two equal figures lie apart by chance, given their numbers of rounds. */
  readonly chance: number;
}

const keyOf = ({ series, x }: MeasuredPoint): string => JSON.stringify([series, x]);

export function compareResults(a: Results, b: Results): Comparison {
  const differences = pairs(a, b).flatMap(([one, other]) => {
    const others = new Map(other.points.map((point) => [keyOf(point), point]));
    return one.points.flatMap((point) => {
      const same = others.get(keyOf(point));
      return same ? pointDifferences(one.name, point, same) : [];
    });
  });
  const names = (of: Results): string[] => of.experiments.map(({ name }) => name);
  const unmatched = [...names(a), ...names(b)].filter(
    (name) => !names(a).includes(name) || !names(b).includes(name),
  );
  return { differences, unmatched, chance: chanceOfApart(a.plan.rounds, b.plan.rounds) };
}

function pairs(a: Results, b: Results): [Measured, Measured][] {
  return a.experiments.flatMap((one): [Measured, Measured][] => {
    const other = b.experiments.find(({ name }) => name === one.name);
    return other ? [[one, other]] : [];
  });
}

function pointDifferences(experiment: string, a: MeasuredPoint, b: MeasuredPoint): Difference[] {
  return figuresOf([a]).flatMap((name) => {
    const [ofA, ofB] = [spreadIn(a.rounds, name), spreadIn(b.rounds, name)];
    if (ofA === null || ofB === null) return [];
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
      ({ machine, plan, openaurora, begunAt }, i) =>
        html`<p>
          <b>${'AB'[i]!}</b> is ${names[i]!}: OpenAurora ${openaurora}, ${begunAt}. ${machineText(machine)}
          <span class="note">${roundsText(plan)}</span>
        </p>`,
    ),
    html`<p>${chanceText(comparison)}</p>`,
    apart.length === 0 ? html`` : differencesTable(apart),
    ...pairs(a, b).map(
      ([one, other]) =>
        html`<h2>${one.question}</h2>
          ${one.charts.map((chart) => figure(drawChart(together(pictureOf(chart, one.points), pictureOf(chart, other.points)))))}`,
    ),
    comparison.unmatched.length === 0
      ? html``
      : html`<p class="note">Only in one of them: ${comparison.unmatched.join(', ')}.</p>`,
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

/** Puts each series of one picture beside the same series of the other. */
function together(a: Picture, b: Picture): Picture {
  const names = [...new Set([...a.series, ...b.series].map(({ name }) => name))];
  const series = names.flatMap((name) =>
    [a, b].flatMap((picture, i) =>
      picture.series
        .filter((one) => one.name === name)
        .map((one) => ({ ...one, name: `${name} (${'AB'[i]!})` })),
    ),
  );
  return { ...a, series };
}
