/** How far back a volume can be read, according to its storage nodes. */
import { formatLsn, lsn } from '../../engine/lsn.js';
import { historyStart } from '../../engine/placement/history-start.js';
import type { HistoryKept, NodeStatus } from '../../net/node-status.js';
import { ASK_TIMEOUT_MS, type NodeClients } from '../connections/node-clients.js';

export interface HistoryReport {
  /** ISO 8601; null when no time is known. */
  since: string | null;
  lsn: string;
  /** Log written since then. Versions of pages take about as much again. */
  bytes: number;
  /** When history was last trimmed for lack of disk space, in ISO 8601. Absent while the window is whole. */
  shortenedAt?: string;
}

/** The history of one node, whichever groups it holds. */
export function historyOf({ vacuum: { history } }: NodeStatus): HistoryReport | null {
  return history ? reportOf(history) : null;
}

/** The history that every group has on one of these nodes. Null if none knows its own yet. */
export async function wholeHistory(
  nodes: NodeClients,
  statuses: readonly NodeStatus[],
): Promise<HistoryReport | null> {
  const kept = statuses.flatMap(({ vacuum }) => vacuum.history ?? []).sort((a, b) => a.lsn - b.lsn);
  const [oldest] = kept;
  if (!oldest) return null;
  const start = historyStart(statuses);
  if (start <= oldest.lsn) return reportOf(kept.find(({ since }) => since > 0) ?? oldest);
  const since = await commitTimeAt(nodes, statuses, start);
  // The limit in bytes puts a node's horizon inside a record, where it finds no moment.
  const own = statuses.find(({ gcLsn }) => gcLsn === start)?.vacuum.history;
  if (since === 0 && own) return reportOf(own);
  return reportOf({
    ...oldest,
    lsn: lsn(start),
    since,
    bytes: Math.max(0, oldest.bytes - (start - oldest.lsn)),
  });
}

/** The time of the last commit up to an LSN, in microseconds since 1970; 0 if none of these nodes can tell. */
export async function commitTimeAt(
  nodes: NodeClients,
  statuses: readonly NodeStatus[],
  at: number,
): Promise<number> {
  const moment = { kind: 'lsn', lsn: lsn(at) } as const;
  const answers = await nodes.askAllSettled(
    (client) => client.findMoment({ moment, lease: null }, ASK_TIMEOUT_MS),
    ({ id }) => statuses.some((status) => status.id === id && status.gcLsn <= at && at <= status.appliedLsn),
  );
  return Math.max(0, ...answers.map(({ value }) => Number(value?.committedAt ?? 0)));
}

function reportOf({ lsn: start, since, bytes, shortenedAtMs }: HistoryKept): HistoryReport {
  // To the next millisecond: history does not reach back to the one before.
  const at = since === 0 ? null : new Date(Math.ceil(since / 1000)).toISOString();
  const shortened = shortenedAtMs === undefined ? {} : { shortenedAt: new Date(shortenedAtMs).toISOString() };
  return { since: at, lsn: formatLsn(start), bytes, ...shortened };
}
