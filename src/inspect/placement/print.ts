/** `aurora inspect placement` as text. Its tables leave out their least important columns to fit. */
import { shellWord } from '../../base/shell-word.js';
import { BLCKSZ } from '../../engine/page/constants.js';
import {
  paintLines,
  piece,
  tableLines,
  type Column,
  type Tone,
  type ToneLine,
} from '../../terminal/table.js';
import { longAge, shortAge, shortBytes } from '../../terminal/units.js';
import type {
  GroupReport,
  MoveReport,
  PlacedNode,
  PlacementFacts,
  PlacementReport,
  StripeReport,
} from './report.js';
import type { BalancerReport } from './balancer.js';
import { groupsText } from './summary-text.js';

/** Stripes shown for a relation; --json has all. */
const STRIPES_SHOWN = 40;

const NODES: readonly Column<PlacedNode>[] = [
  { title: 'node', cell: ({ id }) => id },
  { title: 'zone', rank: 2, cell: ({ zone }) => zone || '-' },
  { title: 'member', cell: ({ voter }) => (voter ? 'voter' : 'page node') },
  {
    title: 'state',
    cell: ({ state, draining }) =>
      piece(
        draining ? (state === 'running' ? 'draining' : `${state}, draining`) : state,
        state === 'running' ? 'good' : state === 'down' ? 'bad' : 'doubtful',
      ),
  },
  {
    title: 'groups',
    align: 'right',
    cell: ({ heldGroups: held, namedGroups: named, draining }) => groupsText({ held, named, draining }),
  },
  { title: 'holds', align: 'right', cell: ({ heldBytes }) => shortBytes(heldBytes) },
  { title: 'share', align: 'right', cell: ({ namedBytes }) => shortBytes(namedBytes) },
  { title: 'on disk', rank: 3, align: 'right', cell: ({ pagesBytes }) => shortBytes(pagesBytes) },
  { title: 'free', rank: 4, align: 'right', cell: ({ freeBytes }) => shortBytes(freeBytes) },
];

const GROUP_TONES: Readonly<Record<GroupReport['state'], Tone>> = {
  ok: 'plain',
  moving: 'plain',
  'lacks copies': 'doubtful',
  unavailable: 'bad',
};

const GROUPS: readonly Column<GroupReport>[] = [
  { title: 'group', align: 'right', cell: ({ group }) => String(group) },
  { title: 'size', align: 'right', cell: ({ bytes }) => shortBytes(bytes) },
  { title: 'held by', cell: ({ holders }) => namesText(holders) },
  { title: 'should be on', cell: ({ named }) => namesText(named) },
  { title: 'state', cell: ({ state }) => piece(state, GROUP_TONES[state]) },
];

const STRIPES: readonly Column<StripeReport>[] = [
  { title: 'blocks', cell: ({ firstBlock, blocks }) => `${firstBlock} to ${firstBlock + blocks - 1}` },
  { title: 'group', align: 'right', cell: ({ group }) => String(group) },
  { title: 'held by', cell: ({ holders }) => namesText(holders) },
];

/** `home`: the cluster's directory, for the hint. */
export function placementText(report: PlacementReport, home: string, width: number): string {
  const { placement, nodes, groups, relation } = report;
  if (placement === null)
    return paintLines([
      [piece('Every storage node holds every page.')],
      [piece('To keep each page on only three nodes, so that more nodes add capacity:')],
      [piece(`  aurora storage configure --copies 3 -D ${shellWord(home)}`)],
    ]);
  const sections = [
    headLines(placement, report.balancer!),
    tableLines(NODES, nodes, width),
    nodes.flatMap(nodeLines),
    groups ? tableLines(GROUPS, groups, width) : [],
    relation ? relationLines(relation, width) : [],
    verdictLines(placement, report.unsettled),
  ];
  return sections
    .filter((lines) => lines.length > 0)
    .map(paintLines)
    .join('\n\n');
}

function headLines(placement: PlacementFacts, { node, problems }: BalancerReport): ToneLine[] {
  const { copies, bytes, groups, stripeBlocks, paused, replaceAfterMs } = placement;
  const stripe = shortBytes(stripeBlocks * BLCKSZ);
  const size = bytes === null ? 'each page' : `${shortBytes(bytes)} of pages`;
  return [
    [piece(`${copies} copies of ${size}`, 'strong'), piece(`, in ${groups} groups of ${stripe} stripes`)],
    paused
      ? [piece('balancer: paused, so no dead node is replaced', 'doubtful')]
      : node === null
        ? [piece('balancer: no voter runs it at the moment', 'doubtful')]
        : [piece(`balancer: runs on node ${node}, replaces a dead node after ${longAge(replaceAfterMs)}`)],
    ...problems.map((problem): ToneLine => [piece(`  ${problem}`, 'doubtful')]),
  ];
}

function nodeLines({ id, move, problem }: PlacedNode): ToneLine[] {
  const lines: ToneLine[] = [];
  if (move) lines.push([piece(`node ${id}: ${moveText(move)}`)]);
  if (move?.lastError) lines.push([piece(`node ${id}: last error: ${move.lastError}`, 'doubtful')]);
  if (problem !== null) lines.push([piece(`node ${id}: ${problem}`, 'doubtful')]);
  return lines;
}

function moveText({ state, bytesLeft, bytesPerSecond, secondsLeft, waitingFor }: MoveReport): string {
  const left = bytesLeft > 0 ? `, ${shortBytes(bytesLeft)} left to copy` : '';
  if (state === 'deleting') return `deleting the pages that it has handed over${left}`;
  if (state === 'keeping') return `keeping groups that it has handed over, and waiting for ${waitingFor}`;
  if (state !== 'copying') return `${state}${waitingFor === null ? '' : ` for ${waitingFor}`}${left}`;
  if (secondsLeft === null) return `copying, ${shortBytes(bytesLeft)} left`;
  const time = secondsLeft < 100 ? `${secondsLeft} s` : shortAge(1000 * secondsLeft);
  return `copying at ${shortBytes(bytesPerSecond)}/s, ${shortBytes(bytesLeft)} left, about ${time}`;
}

function relationLines(relation: NonNullable<PlacementReport['relation']>, width: number): ToneLine[] {
  const { name, spcOid, dbOid, relNumber, stripes } = relation;
  const numbers = `${spcOid}/${dbOid}/${relNumber}`;
  const title = piece(`relation ${name === null ? numbers : `${name} (${numbers})`}`, 'strong');
  if (stripes.length === 0) return [[title, piece(' is empty')]];
  const more = stripes.length - STRIPES_SHOWN;
  return [
    [title],
    ...tableLines(STRIPES, stripes.slice(0, STRIPES_SHOWN), width),
    ...(more > 0 ? [[piece(`and ${more} more (--json shows all)`, 'faint')]] : []),
  ];
}

function verdictLines(
  { problem, hint, groupsUnavailable }: PlacementFacts,
  unsettled: string | null,
): ToneLine[] {
  if (problem !== null)
    return [[piece(problem, groupsUnavailable > 0 ? 'bad' : 'doubtful')], [piece(`  hint: ${hint}`)]];
  return [[piece(`every group has its copies; ${unsettled ?? 'nothing is moving'}`)]];
}

function namesText(ids: readonly string[]): string {
  return ids.join(', ') || '-';
}
