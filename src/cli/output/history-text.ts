/** Formats main's history as a table. */
import type { ShownPeriod } from '../../cluster/restore/in-place.js';
import type { MainPeriod } from '../../engine/main-periods.js';
import { formatMicros, microsOf } from '../../engine/moment.js';
import { tableText, type Column } from '../../terminal/table.js';

const COLUMNS: readonly Column<MainPeriod>[] = [
  { title: 'main since', cell: ({ since }) => formatMicros(microsOf(new Date(since))) },
  { title: 'reason', cell: ({ reason }) => reason ?? 'unknown' },
  { title: 'PostgreSQL', cell: ({ postgresMajor }) => String(postgresMajor ?? '-') },
];
const VOLUME: Column<MainPeriod> = { title: 'volume', cell: ({ volumeId }) => volumeId ?? 'unknown' };

export function historyText(history: readonly ShownPeriod[]): string {
  const now: Column<ShownPeriod> = {
    title: 'now in branch',
    cell: ({ branch, volumeId }) => branch ?? (volumeId === null ? '-' : '(given up)'),
  };
  return tableText<ShownPeriod>([...COLUMNS, now, { ...VOLUME, rank: 2 }], history);
}

export function backedUpHistoryText(history: readonly MainPeriod[]): string {
  return tableText([...COLUMNS, VOLUME], history);
}
