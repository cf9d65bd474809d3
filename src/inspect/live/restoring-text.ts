/** An instant restore, as `aurora status` and `aurora top` show it. */
import type { RestoringReport } from '../../cluster/status/restoring.js';

export function restoringLines(report: RestoringReport): string[] {
  const { url, nodes, pagesDone, pagesTotal, problem, pinProblem } = report;
  const progress =
    pagesDone === null
      ? `storage nodes ${nodes.join(', ')} continue when they run`
      : `${Math.floor((100 * pagesDone) / Math.max(1, pagesTotal))} % of ${pagesTotal} pages are here`;
  return [
    `instant restore: ${progress}`,
    `  the cluster still depends on the backups in ${url}`,
    ...(problem === null
      ? []
      : [
          `  the fill waits: ${problem}`,
          '  hint: It continues by itself. For a new location or new credentials: aurora restore URL --resume',
        ]),
    ...(pinProblem === null || problem !== null
      ? []
      : [`  the retention of those backups may remove the base backup: ${pinProblem}`]),
  ];
}
