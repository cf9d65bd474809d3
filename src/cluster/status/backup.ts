/** The state of a volume's backups, from the reports of its storage nodes. */
import { formatLsn } from '../../engine/lsn.js';
import type { BackupStatus, NodeStatus } from '../../net/node-status.js';

export interface BackupReport {
  /** The store; null: there is no usable one, and `problem` says why. */
  url: string | null;
  /** The storage node that makes them at present. */
  node: string | null;
  /** The LSN up to which the WAL is archived. */
  archivedLsn: string | null;
  /** Age of the oldest WAL that is not archived. */
  behindMs: number;
  /** The newest complete base backup. */
  base: { id: string; lsn: string; startedAt: string; request?: number | undefined } | null;
  /** The base backup that is being made. */
  making: { lsn: string; pagesDone: number; pagesTotal: number } | null;
  /** The reason why current writes could not all be restored; null: they could. */
  problem: string | null;
}

/** The newest WAL is uploaded every ten seconds, and another node needs a few dozen seconds to take over. */
const BEHIND_MS = 120_000;

/** Null while no backups are made. */
export function backupReport(nodes: readonly NodeStatus[]): BackupReport | null {
  const reports = nodes.flatMap(({ id, backup }) => (backup ? [{ id, backup }] : []));
  const version = Math.max(...reports.map(({ backup }) => backup.version));
  const current = reports.filter(({ backup }) => backup.version === version);
  // A copied cluster has settings, but no active node.
  const writers = current.filter(({ backup }) => backup.active);
  // A node that has failed keeps its turn until it learns that another has taken over.
  const active = writers.find(({ backup }) => backup.problem === null) ?? writers[0];
  const shown =
    active ??
    current.find(({ backup }) => backup.url !== null) ??
    current.find(({ backup }) => backup.problem);
  if (!shown) return null;
  const { url, archivedLsn, behindMs, making } = shown.backup;
  // While the store is unreachable, only the node that wrote there before may know the newest base backup.
  const base = (shown.backup.lost === undefined ? current : [shown])
    .flatMap((node) => (node.backup.url === url && node.backup.base) || [])
    .reduce<BackupStatus['base']>((newest, one) => (newest && newest.lsn >= one.lsn ? newest : one), null);
  return {
    url,
    node: active?.id ?? null,
    archivedLsn: archivedLsn === null ? null : formatLsn(archivedLsn),
    behindMs,
    base: base && { ...base, lsn: formatLsn(base.lsn) },
    making: making && { ...making, lsn: formatLsn(making.lsn) },
    problem: problemOf({ ...shown.backup, base }, active !== undefined, current),
  };
}

/** Whether one node has failed, and another that could take over has not. */
export function mayBeTakenOver(nodes: readonly NodeStatus[]): boolean {
  const problems = nodes.flatMap(({ backup }) => (backup?.url ? [backup.problem] : []));
  return problems.includes(null) && problems.some((problem) => problem !== null);
}

function problemOf(
  { behindMs, gap, base, lost, problem }: BackupStatus,
  isActive: boolean,
  current: readonly { backup: BackupStatus }[],
): string | null {
  const why = problem ?? current.find(({ backup }) => backup.problem !== null)?.backup.problem;
  const because = why ? `: ${why}` : '';
  if (behindMs > BEHIND_MS)
    return `WAL of the last ${Math.round(behindMs / 60_000)} minutes is not archived${because}`;
  if (gap && (!base || base.lsn < gap.end))
    return `WAL from ${formatLsn(gap.begin)} to ${formatLsn(gap.end)} was never archived; what came after it can be restored once a new base backup is complete${because}`;
  return isActive ? (problem ?? lost ?? null) : (why ?? null);
}
