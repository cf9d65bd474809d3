/** The table of computes, for status and the commands that list them. */
import type { ComputeReport } from '../cluster/status/status.js';
import type { SlotStatus } from '../compute/control/status.js';
import { formatMicros, microsOf } from '../engine/moment.js';
import { printable } from '../engine/printable.js';
import { shortBytes } from '../terminal/units.js';
import { piece, tableText, type Column, type TonePiece } from '../terminal/table.js';

/** Colours a daemon's state: good, doubtful or bad. */
export function statePiece(state: string): TonePiece {
  if (state === 'running' || state.startsWith('asleep')) return piece(state, 'good');
  return piece(state, state === 'down' || state === 'stopped' ? 'bad' : 'doubtful');
}

/** Formats the state of a compute that has slept since this time (ISO 8601). */
export function asleepText(since: string): string {
  return `asleep since ${formatMicros(microsOf(new Date(since.replace(/\.\d+/, ''))))}`;
}

/** Formats a value; "-" when it is unknown. */
export function orDash(value: string | number | null | undefined): string {
  return String(value ?? '-');
}

const COLUMNS: readonly Column<ComputeReport>[] = [
  { title: 'compute', cell: ({ name }) => name },
  { title: 'role', cell: ({ role }) => role },
  {
    title: 'state',
    cell: ({ state, asleepSince }) => statePiece(asleepSince ? asleepText(asleepSince) : state),
  },
  { title: 'pid', cell: ({ pid }) => orDash(pid) },
  { title: 'postgres', cell: ({ postgresPid }) => orDash(postgresPid) },
  { title: 'port', cell: ({ port }) => String(port) },
  { title: 'epoch', cell: ({ epoch }) => orDash(epoch) },
  { title: 'commit', cell: ({ commitLsn }) => orDash(commitLsn) },
];
const HOST_COLUMN: Column<ComputeReport> = { title: 'host', cell: ({ host }) => host };
const REPLICA_COLUMNS: readonly Column<ComputeReport>[] = [
  { title: 'replayed', cell: ({ replica }) => orDash(replica?.replayLsn) },
  { title: 'lag', cell: ({ replica }) => (replica ? `${replica.lagBytes} B, ${replica.lagMs} ms` : '-') },
  { title: 'lease', cell: ({ leaseLsn }) => orDash(leaseLsn) },
];
export const RELEASE_COLUMN: Column<{ release: string | null }> = {
  title: 'release',
  cell: ({ release }) => orDash(release),
};
const CACHE_COLUMN: Column<ComputeReport> = {
  title: 'cache hit',
  cell: ({ cacheHitRatio }) => (cacheHitRatio === null ? '-' : `${(cacheHitRatio * 100).toFixed(1)} %`),
};

/**
 * One line a compute. Replicas have the LSN that they have
 * replayed instead of the commit LSN, and how far behind that is.
 */
export function computeTable(computes: readonly ComputeReport[]): string {
  const withLag = computes.some((compute) => compute.replica !== null);
  const withHits = computes.some((compute) => compute.cacheHitRatio !== null);
  const hosts = computes.some((compute) => compute.elsewhere) ? [HOST_COLUMN] : [];
  return tableText(
    [
      ...COLUMNS.slice(0, 1),
      ...hosts,
      ...COLUMNS.slice(1),
      ...(withLag ? REPLICA_COLUMNS : []),
      ...(withHits ? [CACHE_COLUMN] : []),
      RELEASE_COLUMN,
    ],
    computes,
  );
}

const SLOT_COLUMNS: readonly Column<SlotStatus>[] = [
  { title: 'slot', cell: ({ name }) => name },
  { title: 'type', cell: ({ type, temporary }) => (temporary ? `${type}, temporary` : type) },
  { title: 'database', cell: ({ database }) => printable(orDash(database)) },
  {
    title: 'state',
    cell: ({ active, lost }) =>
      lost !== null ? piece('lost', 'bad') : active ? piece('active', 'good') : piece('unused', 'doubtful'),
  },
  { title: 'consumer', cell: ({ consumer }) => printable(consumer || '-') },
  { title: 'behind', cell: ({ behindBytes }) => shortBytes(behindBytes) },
  {
    title: 'holds',
    cell: (slot) => `${shortBytes(slot.heldBytes)} of log, ${slot.heldTransactions} transactions`,
  },
  { title: 'lost after', cell: ({ safeBytes }) => shortBytes(safeBytes) },
];

export function slotTable(slots: readonly SlotStatus[]): string {
  return tableText(SLOT_COLUMNS, slots);
}

const POINT_IN_TIME_COLUMNS: readonly Column<ComputeReport>[] = [
  { title: 'as of a moment', cell: ({ name }) => name },
  { title: 'LSN', cell: ({ past }) => orDash(past?.lsn) },
  { title: 'writes', cell: ({ past }) => (past ? (past.scratch ? 'scratch' : 'none') : '-') },
  { title: 'state', cell: ({ state }) => statePiece(state) },
  { title: 'pid', cell: ({ pid }) => orDash(pid) },
  { title: 'port', cell: ({ port }) => String(port) },
  { title: 'ends', cell: ({ past }) => orDash(past?.expiresAt.replace(/\.\d+/, '')) },
];

/** One line for each compute that shows a moment of the past. */
export function pointInTimeTable(computes: readonly ComputeReport[]): string {
  return tableText(POINT_IN_TIME_COLUMNS, computes);
}
