/**
 * Second copies of cluster.db and of the secret, in spare/ beside them. All data is on the storage nodes, but without
 * these two files no command could open it. Nothing reads a copy: a hint tells the user to put it back.
 */
import { existsSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import type Database from 'better-sqlite3';
import { makeSubdirectory, removeFile, unlessAbsentNow } from '../../base/absent-files.js';
import { hasErrno } from '../../base/errors.js';
import { openSqlite } from '../../base/sqlite.js';
import { shellWord } from '../../base/shell-word.js';
import { clusterLayout, type ClusterLayout } from '../directory/layout.js';
import { otherOwner } from '../directory/owner.js';
import { placeOf } from '../directory/place.js';

export const SPARE_DIRECTORY = 'spare';

const spareOf = (file: string): string => path.join(path.dirname(file), SPARE_DIRECTORY, path.basename(file));

/** Copies the manifest that `db` has open. The caller has just read it, so it is whole. */
export function keepSpareManifest(file: string, db: Database.Database): void {
  const layout = clusterLayout(path.dirname(file));
  if (file === layout.manifest && otherOwner(layout) === null)
    keep(file, (copy) => namingCopy(db, layout, copy));
}

/** A manifest names its own file (place.ts). So must the copy, or the cluster would count as copied once that is moved back. */
function namingCopy(db: Database.Database, layout: ClusterLayout, copy: string): Buffer {
  const [original, { inode, born }] = [placeOf(layout), placeOf({ ...layout, manifest: copy })];
  const image = openSqlite(db.serialize());
  try {
    image
      .prepare(
        `update volume set info = json_set(info, '$.place.inode', ?, '$.place.born', ?)
        where info ->> '$.place.inode' = ? and info ->> '$.place.born' = ?`,
      )
      .run(inode, born, original.inode, original.born);
    return image.serialize();
  } finally {
    image.close();
  }
}

/** The caller has checked the secret. */
export function keepSpareSecret({ secret }: ClusterLayout): void {
  keep(secret, () => readFileSync(secret));
}

/** The copy is not synced, and a disk that is full keeps the former one. Each start brings it up to date. */
function keep(file: string, contentOf: (copy: string) => Buffer): void {
  const spare = spareOf(file);
  const draft = `${spare}.${process.pid}`;
  try {
    const content = contentOf(spare);
    if (content.length === 0 || unlessAbsentNow(() => readFileSync(spare), null)?.equals(content)) return;
    makeSubdirectory(path.dirname(spare), 0o700);
    writeFileSync(draft, '', { mode: 0o600 });
    try {
      writeFileSync(draft, contentOf(draft));
      renameSync(draft, spare);
    } finally {
      removeFile(draft);
    }
  } catch (err) {
    if (!hasErrno(err, 'ENOENT', 'ENOSPC', 'EDQUOT', 'EROFS', 'EACCES', 'EPERM')) throw err;
  }
}

/** Says how to put back a file that is missing or damaged; undefined if there is no copy. */
export function spareHint(file: string): string | undefined {
  const spare = spareOf(file);
  if (!existsSync(spare) || statSync(spare).size === 0) return undefined;
  return `Put its spare copy back: mv ${shellWord(spare)} ${shellWord(file)}`;
}
