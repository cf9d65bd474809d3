/**
 * Detects that a cluster was copied or moved. The manifest stores its directory's path and the identity of
 * its own file. A copy elsewhere has a different path, and a copy at the same path (on another machine, for
 * example) is a different file. The manifest's ports are valid only in the stored location; see new-place.ts.
 */
import { realpathSync, statSync } from 'node:fs';
import path from 'node:path';
import { unlessAbsentNow } from '../../base/absent-files.js';
import type { ClusterLayout } from './layout.js';
import { birthOf, mayBeSameBirth } from '../../base/birth-time.js';

export interface Place {
  /** The directory, as it is spelled at the start of the manifest's paths. */
  readonly root: string;
  /** The same without symbolic links. */
  readonly path: string;
  /**
   * The inode of the manifest's file, which is never replaced while it is in use. It is unique on its file
   * system.
   */
  readonly inode: string;
  /** The birth time of that file, because inodes are reused. */
  readonly born: string;
}

/**
 * here: unchanged. restored: a copy in the same directory. elsewhere: moved or copied to another directory.
 */
export type Standing = 'here' | 'restored' | 'elsewhere';

export function placeOf(layout: ClusterLayout): Place {
  const manifest = statSync(layout.manifest, { bigint: true, throwIfNoEntry: false });
  return {
    root: layout.root,
    path: realPath(layout.root),
    inode: String(manifest?.ino ?? ''),
    born: manifest ? birthOf(manifest) : '',
  };
}

/**
 * `storedRoot` is the directory that the manifest's paths begin with, or null if no path shows it. For
 * clusters that have not stored a place, it is the only evidence.
 */
export function standingOf(here: Place, noted: Place | undefined, storedRoot: string | null): Standing {
  const before = noted?.path ?? (storedRoot === null ? here.path : realPath(storedRoot));
  const isSameFile = !noted || (noted.inode === here.inode && mayBeSameBirth(noted.born, here.born));
  if (before === here.path) return isSameFile ? 'here' : 'restored';
  // If a link at the former path leads here, the daemons keep running, and all stored paths hold.
  return isSameFile && realPath(before) === here.path ? 'here' : 'elsewhere';
}

/** Moves the path `file` from below `from` to below `to`. Returns null if it is not below `from`. */
export function rebase(file: string, from: string, to: string): string | null {
  const relative = path.relative(from, file);
  return relative === '..' || relative.startsWith(`..${path.sep}`) ? null : path.join(to, relative);
}

/** Resolves symbolic links; a directory that is gone keeps its name. */
export function realPath(directory: string): string {
  return unlessAbsentNow(() => realpathSync.native(directory), path.resolve(directory), 'ENOTDIR', 'EACCES');
}
