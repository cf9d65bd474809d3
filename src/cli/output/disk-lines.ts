/** The lines of `aurora status` about disks that are full, and history that was trimmed for space. */
import chalk from 'chalk';
import type { FullDisk } from '../../cluster/status/full-disks.js';
import type { ClusterReport } from '../../cluster/status/status.js';
import { formatMicros, microsOf } from '../../engine/moment.js';
import { printable } from '../../base/printable.js';
import { shortBytes } from '../../terminal/units.js';

const HOLDERS: Readonly<Record<NonNullable<FullDisk['walHolder']>, string>> = {
  history: 'the history',
  leases: 'a lease',
  backups: 'the backups',
  slots: 'a replication slot',
  peers: 'other storage nodes',
};

export function shortenedLines({ storage }: ClusterReport): string[] {
  const nodes = storage.filter(({ history }) => history?.shortenedAt);
  const last = nodes
    .map(({ history }) => history!.shortenedAt!)
    .sort()
    .at(-1);
  if (last === undefined) return [];
  const where = `storage node${nodes.length > 1 ? 's' : ''} ${nodes.map(({ id }) => id).join(', ')}`;
  const when = formatMicros(microsOf(new Date(last)));
  return [chalk.yellow(`history was shortened for lack of disk space on ${where}, last at ${when}`)];
}

export function fullDiskLines({ fullDisks = [] }: ClusterReport): string[] {
  return fullDisks.flatMap(({ directory, totalBytes, freeBytes, lacksInodes, bytes, walHolder, hint }) => {
    const parts: [string, number][] = [
      ['pages and their history', bytes.pages],
      [walHolder ? `WAL (kept for ${HOLDERS[walHolder]})` : 'WAL', bytes.wal],
      ['branches', bytes.branches],
      ["computes' files", bytes.computes],
      ['logs', bytes.logs],
      ['other files', bytes.other],
    ];
    const free = `${shortBytes(freeBytes)} of ${shortBytes(totalBytes)} free${lacksInodes ? ', and no inodes' : ''}`;
    return [
      chalk.yellow(`the disk of ${printable(directory)} is full: ${free}`),
      ...parts
        .filter(([, size]) => size > 0)
        .sort((a, b) => b[1] - a[1])
        .map(([name, size]) => `  ${shortBytes(size).padStart(8)}  ${name}`),
      `  hint: ${printable(hint)}`,
    ];
  });
}
