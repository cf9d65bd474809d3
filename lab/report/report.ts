/** report.html: the questions, the answers as charts, and the method and figures to check them by. */
import { longAge, shortBytes } from '../../src/terminal/units.js';
import type { Axis, Chart } from '../../src/experiment/index.js';
import type { Machine } from '../results/machine.js';
import type { Measured, MeasuredPoint, Results } from '../results/results.js';
import { drawChart, type Picture, type PicturePoint } from './draw.js';
import { Html, html, page, table, type HtmlColumn } from './html.js';
import { spreadIn, spreadText } from './spread.js';

/** File names of the charts of an experiment, and the charts. */
export function chartFiles(measured: Measured): [string, string][] {
  return picturesOf(measured).map((picture, i) => [`${measured.name}-${i + 1}.svg`, drawChart(picture)]);
}

export function reportPage({ experiments, failed, plan, machine, openaurora, begunAt }: Results): string {
  return page('OpenAurora laboratory', [
    html`<p>${machineText(machine)} OpenAurora ${openaurora}, ${begunAt}.</p>`,
    html`<p class="note">${roundsText(plan)}</p>`,
    ...failed.map(
      ({ name, reason }) =>
        html`<h2>${name}</h2>
          <p class="failed">Failed, and so not shown: ${reason}</p>`,
    ),
    ...experiments.map(section),
  ]);
}

export function machineText(of: Machine): string {
  return `${of.processors} x ${of.processor}, ${shortBytes(of.memoryBytes)} of memory, ${of.system}, Node.js ${of.node}. Files in ${of.folder} (${of.fileSystem}), where a sync of 8 kB takes ${of.syncMs.toFixed(2)} ms. Load average at the beginning ${of.load.toFixed(1)}.`;
}

export function roundsText({ rounds, seconds, quick }: Results['plan']): string {
  return `Each point is the median of ${rounds} rounds in which all points took turns; bars go from the lowest round to the highest. A load was measured for ${seconds} s at a time.${quick ? ' This was a quick run: small data and short loads show directions, not sizes.' : ''}`;
}

function section(measured: Measured): Html {
  const { name, question, paper, method, expect, points, tookMs } = measured;
  return html`<h2 id="${name}">${question}</h2>
    <dl>
      <dt>Asked by</dt>
      <dd>${paper}</dd>
      <dt>Measured</dt>
      <dd>${method}</dd>
      <dt>Expected</dt>
      <dd>${expect}</dd>
    </dl>
    ${chartFiles(measured).map(([, svg]) => figure(svg))}
    <details>
      <summary>All figures: median (lowest to highest)</summary>
      ${alike(points).map(pointsTable)}
      <p class="note">
        aurora lab run ${name}; it took ${longAge(Math.max(1, Math.round(tookMs / 1000)) * 1000)}.
      </p>
    </details>`;
}

/** Embeds a chart as it is: ECharts has escaped all text in it. */
export const figure = (svg: string): Html => html`<figure>${new Html(svg)}</figure>`;

/** A column for each figure, in the order in which they come. */
function pointsTable(points: readonly MeasuredPoint[]): Html {
  return table<MeasuredPoint>(
    [
      { title: '', cell: ({ series }) => series },
      { title: '', cell: ({ x }) => String(x) },
      ...figuresOf(points).map((name): HtmlColumn<MeasuredPoint> => ({
        title: name,
        isNumber: true,
        cell: (point) => figureText(point, name),
      })),
    ],
    points,
  );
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

/** Lists the names of the figures of all points. */
export function figuresOf(points: readonly MeasuredPoint[]): string[] {
  return [...new Set(points.flatMap(({ rounds }) => Object.keys(rounds[0] ?? {})))];
}

export function figureText({ rounds }: MeasuredPoint, name: string): string {
  const spread = spreadIn(rounds, name);
  return spread === null ? '-' : spreadText(spread);
}

// Measurements as pictures: which points a chart shows, and where they lie.

type Points = readonly MeasuredPoint[];

function picturesOf({ charts, points }: Pick<Measured, 'charts' | 'points'>): Picture[] {
  return charts.map((chart) => pictureOf(chart, points));
}

export function pictureOf(chart: Chart, points: Points): Picture {
  const wanted = chart.series ?? [...new Set(points.map(({ series }) => series))];
  const figures = typeof chart.value === 'string' ? { '': chart.value } : chart.value;
  const all = wanted.flatMap((name) =>
    Object.entries(figures).map(([words, figure]) => ({
      words,
      name,
      points: points.flatMap(({ series, x, rounds }): PicturePoint[] => {
        const spread = series === name ? spreadIn(rounds, figure) : null;
        return spread === null ? [] : [{ x, ...spread }];
      }),
    })),
  );
  const shown = all.filter((one) => one.points.length > 0);
  const isOne = new Set(shown.map(({ name }) => name)).size === 1;
  const series = shown.map(({ words, name, points: own }) => ({
    name: words === '' ? name : isOne ? words : `${name}, ${words}`,
    points: own,
  }));
  return { title: chart.title, kind: chart.kind, x: axis(chart.x), y: axis(chart.y), series };
}

/** The title of an axis: "Latency, ms". */
const withUnit = ({ title, unit }: Pick<Axis, 'title' | 'unit'>): string =>
  unit === '' ? title : `${title}, ${unit}`;

const axis = (of: Axis): Picture['x'] => ({ title: withUnit(of), isLog: of.scale === 'log' });

export const REPORT = 'report.html';

/** The files that show a whole run, by their names. */
export function runFiles(results: Results): Map<string, string> {
  return new Map([[REPORT, reportPage(results)]]);
}
