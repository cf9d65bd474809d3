/** The files of a run: its charts, and report.html with the questions, the answers, and the method to check them by. */
import { longAge } from '../../src/terminal/units.js';
import type { Measured, MeasuredPoint, Results } from '../results/results.js';
import { chartCsv, resultsCsv } from './csv.js';
import { drawChart } from './draw.js';
import { alike, figuresOf, figureText } from './figures.js';
import { Html, html, page, table, type HtmlColumn } from './html.js';
import { outcomeOf, type Outcome } from './picture.js';
import { settingsHtml, siteHtml, sourcesHtml } from './provenance.js';

export { machineText } from './provenance.js';

/** The names and the texts of the files of an experiment's charts. A chart that cannot be drawn has no SVG. */
export function chartFiles({ name, charts, points }: Measured): [string, string][] {
  return charts.flatMap((chart, i): [string, string][] => {
    const { picture, refusal } = outcomeOf(chart, points);
    if (picture === null) return [];
    const stem = `${name}-${i + 1}`;
    const values: [string, string] = [`${stem}.csv`, chartCsv(picture)];
    if (refusal !== null) return [values];
    return [
      [`${stem}.svg`, drawChart(picture)],
      [`${stem}-column.svg`, drawChart(picture, 'column')],
      values,
    ];
  });
}

/** Says why a chart is not drawn, and what it lacks. */
export function remarksOn(title: string, { refusal, warnings }: Outcome): string[] {
  return [
    ...(refusal === null ? [] : [`chart "${title}" is not drawn: ${refusal}`]),
    ...warnings.map((warning) => `chart "${title}": ${warning}`),
  ];
}

/** A chart in a page, with the remarks on it. drawChart() has escaped all text. */
export function figure(title: string, outcome: Outcome): Html {
  const { picture, refusal } = outcome;
  return html`${picture && refusal === null ? html`<figure>${new Html(drawChart(picture))}</figure>` : ''}
  ${remarksOn(title, outcome).map((remark) => html`<p class="failed">${remark}</p>`)}`;
}

export function reportPage(results: Results): string {
  const { experiments, failed, plan } = results;
  return page('OpenAurora laboratory', [
    siteHtml(results),
    html`<p class="note">${roundsText(plan)}</p>`,
    ...failed.map(
      ({ name, reason }) =>
        html`<h2>${name}</h2>
          <p class="failed">Failed, and so not shown: ${reason}</p>`,
    ),
    ...experiments.map(section),
    ...sourcesHtml(results),
  ]);
}

export function roundsText({ rounds, seconds, quick }: Results['plan']): string {
  return `Each point is the median of ${rounds} rounds in which all points took turns; error bars and bands go from the lowest round to the highest. A distribution counts all rounds together. A load was measured for ${seconds} s at a time.${quick ? ' This was a quick run: small data and short loads show directions, not sizes.' : ''}`;
}

function section(measured: Measured): Html {
  const { name, question, paper, method, expect, charts, points, tookMs } = measured;
  return html`<h2 id="${name}">${question}</h2>
    <dl>
      <dt>Asked by</dt>
      <dd>${paper}</dd>
      <dt>Measured</dt>
      <dd>${method}</dd>
      <dt>Expected</dt>
      <dd>${expect}</dd>
    </dl>
    ${
      measured.isPartial
        ? html`<p class="failed">
            This is a partial run: only the groups below have finished, so no chart is drawn.
          </p>`
        : charts.map((chart) => figure(chart.title, outcomeOf(chart, points)))
    }
    ${points.flatMap(({ series, x, warnings = [] }) => warnings.map((text) => html`<p class="failed">${`${series}, ${x}, ${text}`}</p>`))}
    <details>
      <summary>All figures: median (lowest to highest)</summary>
      ${alike(points).map(pointsTable)}
      <p class="note">
        aurora lab run ${name}; it took ${longAge(Math.max(1, Math.round(tookMs / 1000)) * 1000)}.
      </p>
    </details>
    ${settingsHtml(points)}`;
}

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

export const REPORT = 'report.html';

/** The files that show a whole run, by their names. */
export function runFiles(results: Results): Map<string, string> {
  return new Map([
    ['results.csv', resultsCsv(results)],
    [REPORT, reportPage(results)],
  ]);
}
