/** The part of the manual that comes from the headline benchmark's second size. */
import { table } from '../../lab/markdown.js';
import { spreadOf } from '../../lab/report/spread.js';
import { cellsOf, type Row, type Selection } from './compared.js';
import { FAULTS, OURS, STANDBYS, type Fault, type LargeFigure, type LargeResults } from './results.js';
import { count, digits, machineText, UNPUBLISHED } from './text.js';

export const GB = 1e9;

type Unmeasured = Omit<Row, 'ours'> & { readonly ours: Row['ours'] | undefined };

export function largeRows({ figures, size }: LargeResults): Row[] {
  const both = (figure: LargeFigure): Pick<Unmeasured, 'ours' | 'theirs'> => ({
    ours: figures[figure]?.[OURS],
    theirs: figures[figure]?.[STANDBYS],
  });
  const first = `the first ${size.seconds} s`;
  const ofFault = (fault: Fault, name: string): Unmeasured[] => {
    const [before, after] = [both(`before ${fault}`).ours, both(`after ${fault}`).ours];
    return [
      {
        title: `updates in ${first} after ${name}, as a multiple of the rate before`,
        ours: before && after?.map((rate, round) => rate / before[round]!),
      },
      { title: `${name}, until the first commit`, unit: 's', ...both(fault) },
    ];
  };
  const rows: Unmeasured[] = [
    { title: 'random updates a second', isRate: true, ...both('updates') },
    { title: 'bytes of WAL for each update', ...both('wal') },
    { title: 'making a copy: a branch, or `pg_basebackup`', unit: 's', ...both('branch') },
    { title: `random reads a second in ${first} of a new branch`, isRate: true, ...both('branch reads') },
    { title: 'a new replica, or `pg_basebackup`', unit: 's', ...both('replica') },
    { title: "a new replica's first scan of the table", unit: 's', ...both('replica scan') },
    {
      title: "a new replica's first scan without borrowing, as on another host",
      unit: 's',
      ours: both('distant scan').ours,
    },
    { title: 'loading the table', unit: 's', ...both('load') },
    ...ofFault('failover', 'a failover'),
    ...ofFault('crash', 'a crash of PostgreSQL'),
  ];
  return rows.filter((row): row is Row => row.ours !== undefined);
}

function conditions({ size, settings, starts }: LargeResults): string {
  const named = Object.entries(settings).map(([name, value]) => `\`${name}\` ${value}`);
  return [
    `One table of ${count(size.rows)} rows, ${size.clients} clients, and all servers on one machine; ${named.join(', ')}.`,
    `Each figure is the median of the rounds (${starts.failover.length}), which share one load; "neither" means that the rounds overlap. PostgreSQL's updates come soon after a checkpoint, when it writes the most WAL.`,
    `The branch's parent takes ${size.parentRate} updates a second, as does PostgreSQL's primary, which serves its reads. The replica that takes over has read the table.`,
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

export function largeBlock(results: LargeResults | undefined, isShown: Selection = () => true): string {
  if (!results) return UNPUBLISHED;
  const heading = `${digits(results.bytes / GB)} GB, ${results.machine.processors} processors`;
  const rows = largeRows(results)
    .filter(({ title }) => isShown(title))
    .map((row) => cellsOf(row, { hasRanges: true }));
  return [table([heading, OURS, STANDBYS, 'Ahead'], rows), conditions(results), runText(results)].join(
    '\n\n',
  );
}
