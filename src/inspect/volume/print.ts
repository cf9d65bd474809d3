/**
 * `aurora inspect volume` and `inspect leases` as text of at most 80 columns where there is no wider
 * terminal.
 */
import type { LeaseReport, VolumeNodeReport, VolumeReport } from './report.js';
import { paintLines, piece, tableLines, type Column, type ToneLine } from '../../terminal/table.js';
import { shortAge, shortBytes } from '../../terminal/units.js';

/** WAL files shown for a node; --json has all. */
const FILES_SHOWN = 8;

const LEASES: readonly Column<LeaseReport>[] = [
  { title: 'node', cell: ({ node }) => node },
  { title: 'lease', cell: ({ name }) => name },
  { title: 'from LSN', cell: ({ lsn }) => lsn },
  { title: 'holds', align: 'right', cell: ({ holdsBytes }) => shortBytes(holdsBytes) },
  { title: 'renewed before', align: 'right', cell: ({ ageMs }) => shortAge(ageMs) },
];
/** Columns that are shown only if a point-in-time lease exists. */
const PAST: readonly Column<LeaseReport>[] = [
  { title: 'for', cell: ({ purpose }) => purpose ?? '' },
  { title: 'ends in', align: 'right', cell: ({ endsInMs }) => (endsInMs === null ? '' : shortAge(endsInMs)) },
];

function leaseColumns(leases: readonly LeaseReport[]): readonly Column<LeaseReport>[] {
  if (leases.every(({ purpose }) => purpose === null)) return LEASES;
  // In a narrow terminal the lease's purpose matters more than its age.
  return [...LEASES.slice(0, -1), { ...LEASES.at(-1)!, rank: 2 }, ...PAST];
}

export function volumeText(report: VolumeReport, width: number): string {
  const { copies, writeQuorum, readQuorum } = report;
  const isSpread = report.nodes.some(({ pageNode }) => pageNode !== undefined);
  return paintLines([
    [piece(`volume ${report.id}`, 'strong')],
    [piece(`in ${report.directory}, made ${report.createdAt}`)],
    [piece(`system identifier ${report.systemIdentifier}`)],
    [
      piece(
        `${copies} ${isSpread ? 'voters' : 'copies'}, write quorum ${writeQuorum}, read quorum ${readQuorum}`,
      ),
    ],
    ...report.nodes.flatMap((node) => [[], ...nodeLines(node, width)]),
  ]);
}

export function leasesText(report: VolumeReport, width: number): string {
  const leases = report.nodes.flatMap((node) => node.leases);
  const silent = report.nodes.filter(({ problem }) => problem !== null);
  return paintLines([
    ...(leases.length === 0
      ? [[piece('no lease holds history')]]
      : tableLines(leaseColumns(leases), leases, width)),
    ...silent.map(({ id, problem }): ToneLine => [piece(`node ${id} does not answer: ${problem}`, 'bad')]),
  ]);
}

function nodeLines(node: VolumeNodeReport, width: number): ToneLine[] {
  const title = piece(`node ${node.id}`, 'strong');
  if (node.problem !== null) return [[title, piece(` does not answer: ${node.problem}`, 'bad')]];
  const role = !node.voter ? 'learner' : node.pageNode ? 'page node' : 'voter';
  const { retention, vacuum } = node;
  const lines: ToneLine[] = [
    [title, piece(` (${node.address}), ${role}, epoch ${node.epoch}`)],
    fact('WAL', `${node.logStart} to ${node.scl}, committed to ${node.commit}`),
    fact('epochs', node.history.map(({ epoch, startLsn }) => `${epoch} from ${startLsn}`).join(', ')),
    fact('pages', `applied to ${node.applied}, any LSN from ${node.horizon} on`),
    ...(node.groups ? [fact('groups', `${node.groups.held} of ${node.groups.all}`)] : []),
    fact(
      'disk',
      `WAL ${shortBytes(node.logBytes)}, pages ${shortBytes(node.pagesBytes)}, free ${shortBytes(node.freeBytes)}`,
    ),
  ];
  if (retention)
    lines.push(
      fact('retention', `${shortAge(retention.timeMs)}, at most ${shortBytes(retention.bytes)} of WAL`),
    );
  if (vacuum)
    lines.push(
      fact(
        'GC',
        `${vacuum.state}, ${vacuum.passes} passes${vacuum.lastError ? `; ${vacuum.lastError}` : ''}`,
      ),
    );
  for (const { begin, end, file } of node.damaged)
    lines.push([piece(`  damaged   [${begin}, ${end}) in ${file}`, 'bad')]);
  if (node.leases.length > 0)
    lines.push(...indented(tableLines(leaseColumns(node.leases).slice(1), node.leases, width - 2)));
  if (node.logFiles) lines.push(...fileLines(node.logFiles, node.scl, width));
  return lines;
}

function fileLines(
  files: NonNullable<VolumeNodeReport['logFiles']>,
  scl: string | null,
  width: number,
): ToneLine[] {
  const rows = files.map((file, i) => ({ ...file, endLsn: files[i + 1]?.startLsn ?? scl ?? '-' }));
  const shown = rows.slice(-FILES_SHOWN);
  const lines = tableLines(
    [
      { title: 'WAL file', cell: ({ file }) => file },
      { title: 'from', cell: ({ startLsn }) => startLsn },
      { title: 'to', cell: ({ endLsn }) => endLsn },
      { title: 'size', align: 'right', cell: ({ bytes }) => shortBytes(bytes) },
    ],
    shown,
    width - 2,
  );
  const older = rows.length - shown.length;
  return [
    ...indented(lines),
    ...(older > 0 ? [[piece(`  and ${older} older ones (--json shows all)`, 'faint')]] : []),
  ];
}

function fact(name: string, text: string): ToneLine {
  return [piece(`  ${name.padEnd(10)}`, 'faint'), piece(text)];
}

function indented(lines: readonly ToneLine[]): ToneLine[] {
  return lines.map((line) => [piece('  '), ...line]);
}
