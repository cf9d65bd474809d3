/**
 * Formats the state of backups as one line. It is separate from bases-text.ts so that `aurora status` does
 * not load src/archive.
 */
import type { BackupReport } from '../../cluster/status/backup.js';
import { formatMicros } from '../../engine/moment.js';
import { shortAge } from '../../terminal/units.js';

/**
 * `backup to s3://bucket/prefix: WAL up to 0/1A2B3C40, 4.0 s behind; last base backup of 2026-02-01
 * 03:00:00+00`.
 */
export function backupLine({ url, archivedLsn, behindMs, base, making }: BackupReport): string {
  if (url === null) return 'no backups are made';
  const behind = behindMs === 0 ? '' : `, ${shortAge(behindMs)} behind`;
  const last = base
    ? `last base backup of ${formatMicros(BigInt(Date.parse(base.startedAt)) * 1000n)}`
    : 'no base backup yet';
  const now = making
    ? `; a base backup is being made, ${Math.floor((100 * making.pagesDone) / Math.max(1, making.pagesTotal))} %`
    : '';
  return `backup to ${url}: WAL ${archivedLsn === null ? 'not archived yet' : `up to ${archivedLsn}`}${behind}; ${last}${now}`;
}
