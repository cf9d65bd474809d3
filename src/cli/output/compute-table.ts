/** The table of computes, for status and the commands that list them. */
import chalk from 'chalk';
import type { ComputeReport } from '../../cluster/status/status.js';
import type { FollowStatus, SlotStatus } from '../../compute/control/status.js';
import { lagText } from '../../engine/computes/types.js';
import { formatMicros, microsOf } from '../../engine/moment.js';
import { someNames } from '../../engine/copies/logical-state.js';
import { printable } from '../../base/printable.js';
import { shortBytes } from '../../terminal/units.js';
import { piece, tableText, type Column, type TonePiece } from '../../terminal/table.js';

/** Colours a daemon's state: good, doubtful or bad. */
export function statePiece(state: string): TonePiece {
  if (state === 'running' || state.startsWith('asleep')) return piece(state, 'good');
  return piece(state, state === 'down' || state === 'stopped' ? 'bad' : 'doubtful');
}

/** Formats the state of a compute that has been asleep since this time (ISO 8601). */
export function asleepText(since: string): string {
  return `asleep since ${formatMicros(microsOf(new Date(since.replace(/\.\d+/, ''))))}`;
}

/** Formats a value; "-" when it is unknown. */
export function orDash(value: string | number | null | undefined): string {
  return String(value ?? '-');
}

export function followLines(follow: FollowStatus): string[] {
  const { state, source, lagBytes, lagMs, problem, hint, warning } = follow;
  const lag = `${shortBytes(lagBytes)} and ${lagText(lagMs)} behind`;
  const paint = state === 'connecting' || state === 'copying' ? chalk.yellow : chalk.red;
  return [
    `following ${printable(source ?? 'no server')}: ${state}, ${state === 'stalled' && !follow.logical ? `stored WAL ${lag}` : lag}`,
    ...(problem?.split('\n') ?? []).map((line) => paint(`  ${printable(line)}`)),
    ...(hint === null ? [] : [`  hint: ${printable(hint)}`]),
    ...(warning ? [chalk.yellow(`  warning: ${printable(warning)}`)] : []),
    ...(follow.logical ? logicalLines(follow.logical).map((line) => `  ${printable(line)}`) : []),
  ];
}

function logicalLines(logical: NonNullable<FollowStatus['logical']>): string[] {
  const { isConsistent, consistentAt, refreshed, refreshedAt, leftOut } = logical;
  if (consistentAt === null) return ['main is not a consistent copy yet, and cannot be branched'];
  return [
    ...(isConsistent
      ? []
      : [`main is not a consistent copy; new branches have the state of ${consistentAt}`]),
    ...(refreshed.length > 0 ? [`refreshed at ${refreshedAt}: ${someNames(refreshed)}`] : []),
    ...(leftOut.length > 0 ? [`not as at the source: ${someNames(leftOut, '; ')}`] : []),
  ];
}

const COLUMNS: readonly Column<ComputeReport>[] = [
  { title: 'compute', cell: ({ name }) => name },
  { title: 'role', cell: ({ role, follow }) => (follow ? 'follower' : role) },
  {
    title: 'state',
    cell: ({ state, asleepSince }) => statePiece(asleepSince ? asleepText(asleepSince) : state),
  },
  { title: 'pid', rank: 3, cell: ({ pid }) => orDash(pid) },
  { title: 'postgres', rank: 6, cell: ({ postgresPid }) => orDash(postgresPid) },
  { title: 'port', cell: ({ port }) => String(port) },
  { title: 'epoch', rank: 4, cell: ({ epoch }) => orDash(epoch) },
];
const COMMIT_COLUMN: Column<ComputeReport> = { title: 'commit', cell: ({ commitLsn }) => orDash(commitLsn) };
const HOST_COLUMN: Column<ComputeReport> = { title: 'host', cell: ({ host }) => host };
const LAG_COLUMN: Column<ComputeReport> = {
  title: 'lag',
  cell: ({ replica }) => (replica ? `${replica.lagBytes} B, ${replica.lagMs} ms` : '-'),
};
const REPLICA_COLUMNS: readonly Column<ComputeReport>[] = [
  { ...COMMIT_COLUMN, rank: 7 },
  { title: 'replayed', cell: ({ replica }) => orDash(replica?.replayLsn) },
  LAG_COLUMN,
  { title: 'lease', rank: 5, cell: ({ leaseLsn }) => orDash(leaseLsn) },
];
const SHORT_REPLICA_COLUMNS: readonly Column<ComputeReport>[] = [
  { title: 'LSN', cell: ({ commitLsn, replica }) => orDash(replica?.replayLsn ?? commitLsn) },
  LAG_COLUMN,
];
export const RELEASE_COLUMN: Column<{ release: string | null }> = {
  title: 'release',
  rank: 2,
  cell: ({ release }) => orDash(release),
};
const CACHE_COLUMN: Column<ComputeReport> = {
  title: 'cache hit',
  rank: 5,
  cell: ({ cacheHitRatio }) => (cacheHitRatio === null ? '-' : `${(cacheHitRatio * 100).toFixed(1)} %`),
};

/**
 * One line per compute. A replica shows the LSN that it has replayed, and its lag, instead of a commit LSN.
 */
export function computeTable(computes: readonly ComputeReport[]): string {
  return tableText(columnsFor(computes, REPLICA_COLUMNS), computes);
}

/** The columns of `aurora status`: the primary's commit LSN and the replicas' replay LSN share one. */
export function computeSummaryColumns(computes: readonly ComputeReport[]): Column<ComputeReport>[] {
  return columnsFor(computes, SHORT_REPLICA_COLUMNS);
}

function columnsFor(
  computes: readonly ComputeReport[],
  replicaColumns: readonly Column<ComputeReport>[],
): Column<ComputeReport>[] {
  return [
    ...COLUMNS.slice(0, 1),
    ...(computes.some(({ elsewhere }) => elsewhere) ? [HOST_COLUMN] : []),
    ...COLUMNS.slice(1),
    ...(computes.some(({ replica }) => replica !== null) ? replicaColumns : [COMMIT_COLUMN]),
    ...(computes.some(({ cacheHitRatio }) => cacheHitRatio !== null) ? [CACHE_COLUMN] : []),
    RELEASE_COLUMN,
  ];
}

export const SLOT_COLUMNS: readonly Column<SlotStatus>[] = [
  { title: 'slot', cell: ({ name }) => name },
  { title: 'type', cell: ({ type, temporary }) => (temporary ? `${type}, temporary` : type) },
  { title: 'database', cell: ({ database }) => printable(orDash(database)) },
  {
    title: 'state',
    cell: ({ active, lost }) =>
      lost !== null ? piece('lost', 'bad') : active ? piece('active', 'good') : piece('unused', 'doubtful'),
  },
  { title: 'consumer', rank: 2, cell: ({ consumer }) => printable(consumer || '-') },
  { title: 'behind', rank: 3, cell: ({ behindBytes }) => shortBytes(behindBytes) },
  {
    title: 'holds',
    cell: (slot) => `${shortBytes(slot.heldBytes)} of WAL, ${slot.heldTransactions} transactions`,
  },
  { title: 'lost after', cell: ({ safeBytes }) => shortBytes(safeBytes) },
];

export const POINT_IN_TIME_COLUMNS: readonly Column<ComputeReport>[] = [
  { title: 'as of a moment', cell: ({ name }) => name },
  { title: 'LSN', cell: ({ past }) => orDash(past?.lsn) },
  { title: 'writes', cell: ({ past }) => (past ? (past.scratch ? 'scratch' : 'none') : '-') },
  { title: 'state', cell: ({ state }) => statePiece(state) },
  { title: 'pid', cell: ({ pid }) => orDash(pid) },
  { title: 'port', cell: ({ port }) => String(port) },
  { title: 'ends', cell: ({ past }) => orDash(past?.expiresAt.replace(/\.\d+/, '')) },
];

/** One line for each compute that shows a point in time. */
export function pointInTimeTable(computes: readonly ComputeReport[]): string {
  return tableText(POINT_IN_TIME_COLUMNS, computes);
}
