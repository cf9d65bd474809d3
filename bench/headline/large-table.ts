/** The parts of the manual that come from the headline benchmark's second size. */
import { table } from '../../lab/markdown.js';
import { areApart, spreadOf, type Spread } from '../../lab/report/spread.js';
import { FAULTS, OURS, STANDBYS, type Fault, type LargeFigure, type LargeResults } from './results.js';
import { count, digits, machineText, UNPUBLISHED } from './text.js';

export const GB = 1e9;

interface Row {
  readonly title: string;
  readonly unit?: 's';
  readonly isRate?: true;
  /** The README has only the rows with this. */
  readonly isInSummary?: true;
  readonly ours: readonly number[] | undefined;
  readonly theirs?: readonly number[] | undefined;
}

function rowsOf({ figures, size }: LargeResults): Row[] {
  const both = (figure: LargeFigure): Pick<Row, 'ours' | 'theirs'> => ({
    ours: figures[figure]?.[OURS],
    theirs: figures[figure]?.[STANDBYS],
  });
  const first = `the first ${size.seconds} s`;
  const ofFault = (fault: Fault, name: string): Row[] => {
    const [before, after] = [both(`before ${fault}`).ours, both(`after ${fault}`).ours];
    return [
      {
        title: `updates in ${first} after ${name}, as a multiple of the rate before`,
        ours: before && after?.map((rate, round) => rate / before[round]!),
      },
      { title: `${name}, until the first commit`, unit: 's', ...both(fault) },
    ];
  };
  return [
    { title: 'random updates a second', isRate: true, isInSummary: true, ...both('updates') },
    { title: 'bytes of WAL for each update', isInSummary: true, ...both('wal') },
    { title: 'making a copy: a branch, or `pg_basebackup`', unit: 's', isInSummary: true, ...both('branch') },
    { title: 'a new replica, or `pg_basebackup`', unit: 's', ...both('replica') },
    {
      title: `random reads a second in ${first} of a new branch`,
      isRate: true,
      isInSummary: true,
      ...both('branch reads'),
    },
    {
      title: "a new replica's first scan, through storage",
      unit: 's',
      isInSummary: true,
      ...both('replica scan'),
    },
    { title: 'loading the table', unit: 's', isInSummary: true, ...both('load') },
    ...ofFault('failover', 'a failover'),
    ...ofFault('crash', 'a crash of PostgreSQL'),
  ];
}

/** A difference counts only if the rounds of the two systems do not overlap. */
function aheadText(ours: Spread, theirs: Spread, isRate: boolean): string {
  if (!areApart(ours, theirs)) return 'neither';
  const gain = isRate ? ours.median / theirs.median : theirs.median / ours.median;
  return gain > 1 ? `${OURS}, ${digits(gain)} times` : `PostgreSQL, ${digits(1 / gain)} times`;
}

function tableOf(results: LargeResults, isWhole: boolean): string {
  const rows = rowsOf(results).flatMap(({ title, unit, isRate = false, isInSummary, ours, theirs }) => {
    if (!ours || !(isWhole || isInSummary)) return [];
    const cell = (rounds: readonly number[]): string => {
      const { median, low, high } = spreadOf(rounds);
      const range = isWhole && rounds.length > 1 ? ` (${digits(low)}–${digits(high)})` : '';
      return `${digits(median)}${unit ? ` ${unit}` : ''}${range}`;
    };
    const compared = theirs ? [cell(theirs), aheadText(spreadOf(ours), spreadOf(theirs), isRate)] : ['', ''];
    return [[title, cell(ours), ...compared]];
  });
  const heading = `${digits(results.bytes / GB)} GB, ${results.machine.processors} processors`;
  return table([heading, OURS, STANDBYS, 'Ahead'], rows);
}

function conditions({ size, settings, starts }: LargeResults): string {
  const named = Object.entries(settings).map(([name, value]) => `\`${name}\` ${value}`);
  return [
    `One table of ${count(size.rows)} rows, ${size.clients} clients, and all servers on one machine; ${named.join(', ')}.`,
    `Each figure is the median of the rounds (${starts.failover.length}), which share one load; "neither" means that the rounds overlap. PostgreSQL's updates come soon after a checkpoint, when it writes the most WAL.`,
    `The branch's parent takes ${size.parentRate} updates a second, as does PostgreSQL's primary, which serves its reads. The replica that takes over has read the table.`,
  ].join('\n');
}

function shortConditions({ release, starts }: LargeResults, shownTable: string): string {
  const ofTies = shownTable.includes('| neither |')
    ? '; "neither" means that repeated measurements overlap'
    : '';
  return [
    `These figures are of release ${release.split('+')[0]}, with all servers on one machine${starts.failover.length > 1 ? ofTies : '; each was measured once, and may vary by a factor of two'}.`,
    "PostgreSQL's reads were measured on its primary, and not on a new copy. Its updates were measured soon after a checkpoint, when it writes the most WAL.",
  ].join('\n');
}

function runText({ date, release, postgres, machine, tookSeconds, figures, starts }: LargeResults): string {
  const startsAfter = (fault: Fault): string =>
    `after a ${fault}: ${starts[fault].map((start) => (start === 'warm' ? start : `cold (${start})`)).join(', ')}`;
  const background = figures.background?.[OURS];
  return [
    `- **Run:** ${date}, OpenAurora ${release}, PostgreSQL ${postgres}, Node.js ${machine.node}; ${Math.ceil(tookSeconds / 60)} minutes.`,
    `- **Machine:** ${machineText(machine)}`,
    `- **Starts** ${FAULTS.map(startsAfter).join('; ')}.`,
    ...(background
      ? [
          `- **Background work:** during PostgreSQL's updates, the storage nodes took ${spreadOf(background).median.toFixed(2)} processors.`,
        ]
      : []),
  ].join('\n');
}

export function largeBlocks(results: LargeResults | undefined): Record<'largeSummary' | 'large', string> {
  if (!results) return { largeSummary: UNPUBLISHED, large: UNPUBLISHED };
  const summary = tableOf(results, false);
  return {
    largeSummary: [summary, shortConditions(results, summary)].join('\n\n'),
    large: [tableOf(results, true), conditions(results), runText(results)].join('\n\n'),
  };
}
