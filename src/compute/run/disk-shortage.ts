/** Whether a compute's disk lacks space or inodes. */
import { statfsSync } from 'node:fs';
import { unlessAbsentNow } from '../../engine/absent-files.js';

/** One WAL segment, and the files of a few tables. The cache leaves more space than that free. */
const FULL = { bytes: 16 * 1024 * 1024, inodes: 16 };

/** Says what the disk of `dir` has less of than `needed`. Null if it has enough, or cannot be measured. */
export function diskShortage(dir: string, needed = FULL): string | null {
  const disk = unlessAbsentNow(
    () => statfsSync(dir),
    null,
    'ENOTDIR',
    'EACCES',
    'EIO',
    'ESTALE',
    'ENOSYS',
    'ENOTCONN',
  );
  // Some file systems report no size at all, or no inodes.
  if (disk && disk.blocks > 0 && disk.bavail * disk.bsize < needed.bytes) return 'is full';
  return disk && disk.files > 0 && disk.ffree < needed.inodes ? 'has run out of inodes' : null;
}
