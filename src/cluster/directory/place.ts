/**
 * The place of a cluster. Its manifest stores the directory, and its own identity on the disk: a copy of the
 * directory has another path, and a copy that was put back in the same place (also on another machine) is
 * another file. The manifest's ports hold only in the stored place; see new-place.ts.
 */
import { realpathSync, statSync } from 'node:fs';
import path from 'node:path';
import type { ClusterLayout } from './layout.js';

export interface Place {
  /** The directory as the manifest's paths begin. */
  readonly root: string;
  /** The same without symbolic links. */
  readonly path: string;
  /**
   * Inode of the manifest's file, which is never replaced while it is in use: no two files of a disk share
   * one at a time.
   */
  readonly inode: string;
  /**
   * Birth time of that file, in ns, because inodes are reused. '0' where the file system has no such time.
   */
  readonly born: string;
}

/**
 * here: as noted. restored: in the same directory, but copied since. elsewhere: moved or copied to another
 * directory.
 */
export type Standing = 'here' | 'restored' | 'elsewhere';

export function placeOf(layout: ClusterLayout): Place {
  const manifest = statSync(layout.manifest, { bigint: true, throwIfNoEntry: false });
  return {
    root: layout.root,
    path: realPath(layout.root),
    inode: String(manifest?.ino ?? ''),
    born: String(manifest?.birthtimeNs ?? ''),
  };
}

/**
 * `storedRoot`: the directory that the manifest's paths begin with; null when no path shows it. Clusters that
 * stored no place have only that.
 */
export function standingOf(here: Place, noted: Place | undefined, storedRoot: string | null): Standing {
  const before = noted?.path ?? (storedRoot === null ? here.path : realPath(storedRoot));
  if (before !== here.path) return 'elsewhere';
  return !noted || (noted.inode === here.inode && noted.born === here.born) ? 'here' : 'restored';
}

/** `file`, which lay below `from`, below `to`; null when it lay elsewhere. */
export function rebase(file: string, from: string, to: string): string | null {
  const relative = path.relative(from, file);
  return relative === '..' || relative.startsWith(`..${path.sep}`) ? null : path.join(to, relative);
}

/** Resolves symbolic links; a directory that is gone keeps its name. */
export function realPath(directory: string): string {
  try {
    return realpathSync(directory);
  } catch (err) {
    const { code } = err as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR' || code === 'EACCES') return path.resolve(directory);
    throw err;
  }
}
