/** Text output of `aurora lab`: the progress of a run, its results, and a comparison of two runs. */
import chalk from 'chalk';
import { printable } from '../../src/base/printable.js';
import type { LabOptions } from './lab.js';
import { alike, figuresOf, figureText } from '../report/figures.js';
import { outcomeOf } from '../report/picture.js';
import { remarksOn } from '../report/report.js';
import { ratioText, type Difference } from '../report/compare.js';
import { spreadText } from '../report/spread.js';
import { markedName, type Measured, type MeasuredPoint } from '../results/results.js';
import { terminalProgress } from '../../src/terminal/progress.js';
import { tableText, type Column } from '../../src/terminal/table.js';

/** `say` gets plain lines. */
export function labWatcher(say: (line: string) => void): LabOptions['watcher'] & { end(): void } {
  const progress = terminalProgress(say);
  const line = (text: string): void => {
    progress.end();
    say(printable(text, '\n'));
  };
  let name = '';
  return {
    begins: (experiment) => {
      name = experiment.name;
      line(`${chalk.bold(name)}: ${experiment.question}`);
    },
    progress: (done, total, next) =>
      progress.report({ what: name, done, total, unit: `measurements, now ${printable(next)}` }),
    say: line,
    ends: ({ tookMs, charts, points }) => {
      for (const chart of charts)
        for (const remark of remarksOn(chart.title, outcomeOf(chart, points))) line(`warning: ${remark}`);
      line(`${name}: ${(tookMs / 1000).toFixed(0)} s`);
    },
    end: () => progress.end(),
  };
}

/** All figures of an experiment: the median of its rounds, and the lowest and highest. */
export function measuredText(measured: Measured): string {
  const tables = alike(measured.points).map((some) => {
    const columns: Column<MeasuredPoint>[] = [
      { title: markedName(measured), cell: ({ series }) => printable(series) },
      { title: '', cell: ({ x }) => printable(String(x)) },
      ...figuresOf(some).map((figure): Column<MeasuredPoint> => ({
        title: printable(figure),
        align: 'right',
        cell: (point) => figureText(point, figure),
      })),
    ];
    return tableText(columns, some);
  });
  return tables.join('\n\n');
}

export function differencesText(differences: readonly Difference[]): string {
  const columns: readonly Column<Difference>[] = [
    { title: 'experiment', cell: ({ experiment }) => printable(experiment) },
    { title: '', cell: ({ series, x }) => printable(`${series}, ${x}`) },
    { title: 'figure', cell: (one) => printable(one.figure) },
    { title: 'A', align: 'right', cell: (one) => spreadText(one.a) },
    { title: 'B', align: 'right', cell: (one) => spreadText(one.b) },
    { title: 'B to A', align: 'right', cell: ratioText },
    { title: 'apart', cell: ({ isApart }) => (isApart ? 'yes' : 'no') },
  ];
  return tableText(columns, differences);
}
