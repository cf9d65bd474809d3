/** Whether a compute's disk lacks space or inodes. */
import { statfsSync } from 'node:fs';
import type { StatsFs } from 'node:fs';
import { unlessAbsentNow } from '../../base/absent-files.js';

/** One WAL segment, and the files of a few tables. The cache leaves more space than that free. */
const FULL = { bytes: 16 * 1024 * 1024, inodes: 16 };

function measure(dir: string): StatsFs | null {
  return unlessAbsentNow(
    () => statfsSync(dir),
    null,
    'ENOTDIR',
    'EACCES',
    'EIO',
    'ESTALE',
    'ENOSYS',
    'ENOTCONN',
  );
}

/** Infinite if the disk cannot be measured. */
export function freeBytes(dir: string): number {
  const disk = measure(dir);
  return disk && disk.blocks > 0 ? disk.bavail * disk.frsize : Infinity;
}

/** Says what the disk of `dir` has less of than `needed`. Null if it has enough, or cannot be measured. */
export function diskShortage(dir: string, needed = FULL): string | null {
  const disk = measure(dir);
  // Some file systems report no size at all, or no inodes.
  if (disk && disk.blocks > 0 && disk.bavail * disk.frsize < needed.bytes) return 'is full';
  return disk && disk.files > 0 && disk.ffree < needed.inodes ? 'has run out of inodes' : null;
}
