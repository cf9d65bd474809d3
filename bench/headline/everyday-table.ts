/** The part of the manual that comes from the benchmark of everyday jobs. */
import { table } from '../../lab/markdown.js';
import { spreadOf } from '../../lab/report/spread.js';
import { median } from '../../lab/statistics.js';
import type { Selection } from './compared.js';
import { ALONE, EARLIER, OURS, type EverydayResults } from './results.js';
import { count, digits, machineText, UNPUBLISHED } from './text.js';

function cell(rounds: readonly number[] | undefined): string {
  if (!rounds) return '';
  const spread = spreadOf(rounds);
  return `${digits(spread.median)} (${digits(spread.low)}–${digits(spread.high)})`;
}

export function everydayBlock(results: EverydayResults | undefined, isShown: Selection = () => true): string {
  if (!results) return UNPUBLISHED;
  const { date, release, earlier, postgres, machine, size, tookSeconds, figures } = results;
  const others = earlier ? [ALONE, EARLIER] : [ALONE];
  const rows = Object.entries(figures)
    .filter(([title]) => isShown(title))
    .map(([title, row]) => [
      title,
      cell(row[OURS]),
      ...others.flatMap((other) => {
        const [ours, theirs] = [row[OURS], row[other]];
        return [cell(theirs), ours && theirs ? digits(median(ours) / median(theirs)) : ''];
      }),
    ]);
  const head = others.flatMap((other) => [other === EARLIER ? `${OURS} ${earlier}` : other, 'Ratio']);
  return [
    table(['Milliseconds', OURS, ...head], rows),
    '',
    `- **Run:** ${date}, OpenAurora ${release}, PostgreSQL ${postgres}, Node.js ${machine.node}; ${Math.ceil(tookSeconds / 60)} minutes.`,
    `- **Machine:** ${machineText(machine)}`,
    `- **Size:** pgbench's scale is ${size.scale}, and the bulk jobs have ${count(size.rows)} rows. Storage nodes: ${size.nodes}. Rounds: ${size.rounds}.`,
  ].join('\n');
}
