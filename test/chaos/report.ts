/** Results of the fault matrix as Markdown. */
import type { RoundResult } from './one-round.js';
import type { Round } from './all-rounds.js';

export const MATRIX_LEGEND = `How to read the table:

- **Time to detect** runs from the fault to its first report in \`aurora status\`, in a node's gossip or in the
  compute's status. The source of the report is in brackets.
- **Time to heal** runs from the end of the fault (process restarted, link restored, disk emptied) until every
  node votes, has applied all commits and reports no problem.
- "Two nodes in turn" and "all at once" show the slowest.
- "Not named" need not be a fault of the product. A clock jump and a slow or half-cut network are tolerated
  without a report, and a flipped bit of the log may be healed before the next check of the status.
- The quorum tolerates a slow disk, too. \`aurora status\` names it once half of the last syncs of the log took
  more than 150 ms.`;

export interface Row {
  readonly name: string;
  readonly skip: string | null;
  readonly result: RoundResult | null;
  readonly failure: string | null;
}

export function rowOf({ name, skip }: Round, result: RoundResult | null, failure: string | null = null): Row {
  return { name, skip, result, failure };
}

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;

/** A row for each round; combinations that do not exist are listed below it. */
export function matrixTable(rows: readonly Row[]): { table: string; notes: string } {
  const lines = [
    '| fault | target | acknowledged | lost | client errors | longest commit | time to detect | time to heal |',
    '|---|---|---|---|---|---|---|---|',
  ];
  const notes: string[] = [];
  for (const { name, skip, result, failure } of rows) {
    const [fault, target] = name.split('/') as [string, string];
    if (skip !== null) notes.push(`- ${fault}, ${target}: not run, because ${skip}.`);
    else if (result) lines.push(`| ${[fault, target, ...cells(result)].join(' | ')} |`);
    else
      lines.push(
        `| ${fault} | ${target} | failed: ${(failure ?? '').split('\n')[0]!.replaceAll('|', '/')} | | | | | |`,
      );
  }
  return { table: lines.join('\n'), notes: notes.join('\n') };
}

function cells(result: RoundResult): (string | number)[] {
  const { detection, errors, excusedErrors } = result;
  return [
    result.acknowledged,
    result.lost,
    excusedErrors > 0 ? `${errors} (${excusedErrors} while the compute was away)` : errors,
    result.longestWaitMs > 0 ? seconds(result.longestWaitMs) : '-',
    detection ? `${seconds(detection.afterMs)} (${detection.by})` : 'not named',
    seconds(result.healMs),
  ];
}
