/** The birth time of a file, which tells it from an earlier one that had the same inode number. */
import { statSync, type BigIntStats } from 'node:fs';

const UNKNOWN = '0';

/** In ns; '0' where the file system has no such time, or the process cannot get it. */
export function birthOf({ birthtimeNs }: BigIntStats): string {
  // Where statx is refused, Node.js reports the change time instead. /proc shows that, because it has no birth time.
  const proc = statSync('/proc', { bigint: true, throwIfNoEntry: false });
  return proc?.birthtimeNs && proc.birthtimeNs === proc.ctimeNs ? UNKNOWN : String(birthtimeNs);
}

export function mayBeSameBirth(a: string, b: string): boolean {
  return a === b || a === UNKNOWN || b === UNKNOWN;
}
