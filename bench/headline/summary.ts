/** The README's table: the main gains and losses with default settings. PERFORMANCE has the other rows of these runs. */
import { table } from '../../lab/markdown.js';
import { cellsOf, type Row, type Selection } from './compared.js';
import { GB, largeRows } from './large-table.js';
import { ALONE, OURS, type EverydayResults, type Results } from './results.js';
import { digits, UNPUBLISHED } from './text.js';

/** In the order of the README. */
const TITLES = [
  /^a test with a template of (30 small tables|[\d,]+ rows)$/,
  /^one client's commit$/,
  /^creating [\d,]+ tables$/,
  /^random updates a second$/,
  /^bytes of WAL/,
  /^making a copy/,
  /^random reads a second/,
  /^a new replica's first scan of the table$/,
  /^loading the table$/,
];

export const isInSummary: Selection = (title) => TITLES.some((pattern) => pattern.test(title));

const everydayRows = ({ figures }: EverydayResults): Row[] =>
  Object.entries(figures).map(([title, row]) => ({
    title,
    unit: 'ms',
    ours: row[OURS]!,
    theirs: row[ALONE],
  }));

const group = (heading: string, rows: readonly Row[]): string[][] => [
  [`**${heading}**`, '', '', ''],
  ...TITLES.flatMap((pattern) => rows.filter(({ title }) => pattern.test(title))).map((row) =>
    cellsOf(row, { hasRanges: false }),
  ),
];

export function summaryBlock({ everyday, large }: Results): string {
  if (!everyday || !large) return UNPUBLISHED;
  const nodes = everyday.size.nodes === 1 ? 'One storage node' : `${everyday.size.nodes} storage nodes`;
  const rows = [
    ...group(
      `${nodes}, beside PostgreSQL alone (${everyday.machine.processors} processors)`,
      everydayRows(everyday),
    ),
    ...group(
      `Three nodes and a table of ${digits(large.bytes / GB)} GB, beside PostgreSQL with two standbys (${large.machine.processors} processors)`,
      largeRows(large),
    ),
  ];
  const ofTies = rows.some((row) => row.includes('neither'))
    ? '; "neither" means that repeated measurements overlap'
    : '';
  const ofOneRound = [everyday.size.rounds, large.starts.failover.length].includes(1)
    ? ' Some were measured once, and may vary by a factor of two.'
    : '';
  const releases = new Set([everyday, large].map(({ release }) => release.split('+')[0]));
  return [
    table(['', OURS, 'PostgreSQL', 'Ahead'], rows),
    '',
    `These figures are of release ${[...releases].join(' and ')}. The two groups are separate runs, each with all servers on one machine${ofTies}.${ofOneRound}`,
  ].join('\n');
}
