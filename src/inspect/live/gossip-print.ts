/** Gossip views as lines of text, the same for the terminal's live view and for plain output. */
import { formatLsn } from '../../engine/lsn.js';
import type { MemberView } from '../../engine/gossip/types.js';
import type { NodeGossip } from './gossip.js';
import {
  outputWidth,
  paintLines,
  piece,
  tableLines,
  type Column,
  type Tone,
  type ToneLine,
  type TonePiece,
} from '../../terminal/table.js';
import { shortAge } from '../../terminal/units.js';

const TONES: Readonly<Record<MemberView['state'], Tone>> = {
  alive: 'good',
  suspect: 'doubtful',
  unknown: 'doubtful',
  left: 'plain',
  dead: 'bad',
};
/** Updates older than this many rounds are highlighted. */
const STALE_ROUNDS = 10;

export function gossipLines(nodes: readonly NodeGossip[], width: number): ToneLine[] {
  return nodes.flatMap(({ id, address, view, problem }, i) => {
    const title: ToneLine[] = i > 0 ? [[]] : [];
    if (!view) {
      title.push([piece(`node ${id} (${address}) does not answer: ${problem ?? 'unknown'}`, 'bad')]);
      return title;
    }
    const round = `a round every ${view.intervalMs} ms, ${view.rounds} so far`;
    title.push([
      { text: `view of node ${id}`, tone: 'strong' },
      { text: `  ${round}`, tone: 'plain' },
    ]);
    return [...title, ...tableLines(memberColumns(view.intervalMs), view.members, width)];
  });
}

export function gossipText(nodes: readonly NodeGossip[]): string {
  return paintLines(gossipLines(nodes, outputWidth()));
}

function memberColumns(intervalMs: number): Column<MemberView>[] {
  const ifHeard = (text: (member: MemberView) => string) => (member: MemberView) =>
    member.version > 0 ? text(member) : '-';
  return [
    { title: 'member', cell: ({ id, self }) => (self ? `${id} (itself)` : id) },
    { title: 'state', cell: statePiece },
    { title: 'incarnation', rank: 5, cell: ({ incarnation }) => String(incarnation) },
    { title: 'epoch', cell: ifHeard(({ epoch }) => String(epoch)) },
    { title: 'SCL', cell: ifHeard(({ scl }) => formatLsn(scl)) },
    { title: 'applied', cell: ifHeard(({ appliedLsn }) => formatLsn(appliedLsn)) },
    { title: 'commit', rank: 2, cell: ifHeard(({ commitLsn }) => formatLsn(commitLsn)) },
    { title: 'horizon', rank: 3, cell: ifHeard(({ gcLsn }) => formatLsn(gcLsn)) },
    { title: 'load', rank: 2, cell: ifHeard(({ load }) => `${(load / 10).toFixed(0)}%`) },
    {
      title: 'last heard',
      cell: ({ self, newsAgeMs }) =>
        piece(
          self ? '-' : shortAge(newsAgeMs),
          (newsAgeMs ?? 0) > STALE_ROUNDS * intervalMs ? 'doubtful' : 'plain',
        ),
    },
    { title: 'address', rank: 4, cell: ({ address }) => address },
  ];
}

function statePiece({ state, condition }: MemberView): TonePiece {
  if (condition === 'ok') return piece(state, TONES[state]);
  return piece(`${state}, ${condition}`, state === 'alive' ? 'doubtful' : TONES[state]);
}
