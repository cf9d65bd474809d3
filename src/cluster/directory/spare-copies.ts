/**
 * Second copies of cluster.db and of the secret, in spare/ beside them. All data is on the storage nodes, but without
 * these two files no command could open it. Nothing reads a copy: a hint tells the user to put it back.
 */
import { existsSync, readFileSync, statSync } from 'node:fs';
import path from 'node:path';
import type Database from 'better-sqlite3';
import { makeSubdirectory, unlessAbsentNow } from '../../engine/absent-files.js';
import { hasErrno } from '../../engine/errors.js';
import { replaceFileNow } from '../../engine/replace-file.js';
import { shellWord } from '../shell-word.js';
import { clusterLayout, type ClusterLayout } from './layout.js';
import { otherOwner } from './owner.js';

export const SPARE_DIRECTORY = 'spare';

const spareOf = (file: string): string => path.join(path.dirname(file), SPARE_DIRECTORY, path.basename(file));

/** Copies the manifest that `db` has open. The caller has just read it, so it is whole. */
export function keepSpareManifest(file: string, db: Database.Database): void {
  const layout = clusterLayout(path.dirname(file));
  if (file === layout.manifest && otherOwner(layout) === null) keep(file, db.serialize());
}

/** The caller has checked the secret. */
export function keepSpareSecret({ secret }: ClusterLayout): void {
  keep(secret, readFileSync(secret));
}

/** The copy is not synced, and a disk that is full keeps the former one. Each start brings it up to date. */
function keep(file: string, content: Buffer): void {
  const spare = spareOf(file);
  try {
    if (content.length === 0 || unlessAbsentNow(() => readFileSync(spare), null)?.equals(content)) return;
    makeSubdirectory(path.dirname(spare), 0o700);
    replaceFileNow(spare, content, { isDurable: false, isShared: true });
  } catch (err) {
    if (!hasErrno(err, 'ENOENT', 'ENOSPC', 'EDQUOT', 'EROFS', 'EACCES', 'EPERM')) throw err;
  }
}

/** Says how to put back a file that is missing or damaged; undefined if there is no copy. */
export function spareHint(file: string): string | undefined {
  const spare = spareOf(file);
  if (!existsSync(spare) || statSync(spare).size === 0) return undefined;
  return `Put its spare copy back: cp -p ${shellWord(spare)} ${shellWord(file)}`;
}
