/**
 * The outcome of the upload with which a node closes a volume that has backups. It stays in the volume's directory
 * until the next opening, so that the command that has stopped the node can tell the user.
 */
import { readFileSync, realpathSync } from 'node:fs';
import path from 'node:path';
import { removeFile, unlessAbsentNow } from '../../../base/absent-files.js';
import type { Lsn } from '../../../engine/lsn.js';
import { replaceFileNow } from '../../../base/replace-file.js';

/** The backup settings in a volume's directory. Only the file's owner can read it. */
export const SETTINGS_FILE = 'backup.json';
const FILE = 'last-upload.json';

export interface LastUpload {
  /** The end of the archive; null: not known. */
  readonly archivedLsn: Lsn | null;
  /** The end of the WAL that the node knew to be committed, and of all that it has. */
  readonly committedLsn: Lsn;
  readonly endLsn: Lsn;
  /** Why the committed WAL cannot all be restored; null if it can. */
  readonly problem: string | null;
  /** The nodes that had the volume open at that time. */
  readonly peers: readonly string[];
}

export function saveLastUpload(dir: string, upload: LastUpload): void {
  replaceFileNow(path.join(dir, FILE), JSON.stringify(upload));
}

export function forgetLastUpload(dir: string): void {
  removeFile(path.join(dir, FILE));
}

/** Null: the volume has no backups. 'none': it has, but was not closed with an upload. */
export function loadLastUpload(dir: string): LastUpload | 'none' | null {
  const read = <T>(file: string): T | null =>
    unlessAbsentNow(() => JSON.parse(readFileSync(path.join(dir, file), 'utf8')) as T, null);
  const realpathOf = (one: string): string => unlessAbsentNow(() => realpathSync(one), one, 'EACCES');
  const kept = read<{ dir: string; settings: { place: unknown } }>(SETTINGS_FILE);
  if (!kept?.settings.place || realpathOf(kept.dir) !== realpathOf(dir)) return null;
  return read<LastUpload>(FILE) ?? 'none';
}
