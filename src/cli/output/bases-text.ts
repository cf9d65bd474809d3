/** Formats a list of base backups as a table and as JSON. */
import { timeOf } from '../../archive/catalog.js';
import {
  brokenJson,
  brokenText,
  gapsBetween,
  shortfall,
  type BrokenJson,
  type Restorable,
  type Survey,
} from '../../archive/survey.js';
import { formatLsn } from '../../engine/lsn.js';
import { formatMicros, microsOf } from '../../engine/moment.js';
import { tableText, type Column } from '../../terminal/table.js';
import { shortBytes, shortCount } from '../../terminal/units.js';

/** shortCount() gives small numbers a fraction, for rates. */
const count = (pages: number): string => (pages < 100 ? String(pages) : shortCount(pages));

const COLUMNS: readonly Column<Restorable>[] = [
  { title: 'base', cell: ({ base }) => base.id },
  { title: 'restores from', cell: ({ base }) => formatMicros(timeOf(base)) },
  { title: 'LSN', cell: ({ base }) => formatLsn(base.lsn) },
  { title: 'up to', cell: ({ end }) => formatLsn(end) },
  { title: 'pages', rank: 2, align: 'right', cell: ({ base }) => count(base.pages) },
  { title: 'new', rank: 3, align: 'right', cell: ({ base }) => count(base.newPages) },
  { title: 'written', rank: 2, align: 'right', cell: ({ base }) => shortBytes(base.newBytes) },
];

export function basesText(survey: Survey, archivedAt: Date | null = null): string {
  const { whole, broken, knownEnd } = survey;
  const lost = broken.map(brokenText);
  if (whole.length === 0)
    return [`There is no base ${lost.length === 0 ? 'yet ' : ''}that is whole.`, ...lost].join('\n');
  const latest = archivedAt ? `The newest WAL was archived at ${formatMicros(microsOf(archivedAt))}.` : [];
  return [tableText(COLUMNS, whole), latest, gapsBetween(whole), shortfall(survey, knownEnd) ?? [], lost]
    .flat()
    .join('\n');
}

export interface BasesJson {
  /** The base backups that can be restored, the oldest first. */
  bases: BaseJson[];
  broken: BrokenJson[];
}

export function basesJson({ whole, broken }: Survey): BasesJson {
  return { bases: whole.map(baseJson), broken: broken.map(brokenJson) };
}

export function baseJson({ base, end }: Restorable): BaseJson {
  const { id, lsn, startedAt, finishedAt, pages, newPages, newBytes } = base;
  const restoresFrom = formatMicros(timeOf(base));
  return {
    id,
    lsn: formatLsn(lsn),
    restoresFrom,
    upTo: formatLsn(end),
    startedAt,
    finishedAt,
    pages,
    newPages,
    newBytes,
  };
}

export interface BaseJson {
  id: string;
  lsn: string;
  /** Time of the newest commit in it. */
  restoresFrom: string;
  /** End of the archived WAL that follows the base backup without a gap. */
  upTo: string;
  startedAt: string;
  finishedAt: string;
  pages: number;
  newPages: number;
  newBytes: number;
}
