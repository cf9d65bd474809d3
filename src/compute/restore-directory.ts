/** Makes a directory usable again, without creating anything above it. */
import { chmodSync, chownSync, mkdirSync, statSync } from 'node:fs';
import { hasErrno } from '../base/errors.js';

/** Creates one directory, or gives it back the permissions of `mode`. Throws the file system's error. */
export function restoreDirectory(
  directory: string,
  mode: number,
  owner: { readonly uid: number; readonly gid: number } | null = null,
): void {
  try {
    mkdirSync(directory, { mode });
    if (owner) chownSync(directory, owner.uid, owner.gid);
  } catch (err) {
    if (!hasErrno(err, 'EEXIST')) throw err;
  }
  const found = statSync(directory).mode & 0o7777;
  if ((found & mode) !== mode) chmodSync(directory, found | mode);
}
