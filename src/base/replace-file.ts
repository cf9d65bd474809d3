/** Replaces a small file, so that a reader sees the old content or the new. The functions throw the file system's error. */
import { chmodSync, promises as fs, renameSync, statSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { removeFile } from './absent-files.js';
import { heldPath } from './held-paths.js';
import { syncPath, syncPathNow } from './sync-path.js';

export interface ReplaceOptions {
  /** It applies whatever the umask is. By default only the owner can read the file. */
  readonly mode?: number;
  /** False for a file that a power failure may lose or empty. Default: true, and the change is durable on return. */
  readonly isDurable?: boolean;
  /** Several processes may replace it at once, so each needs a temporary file of its own. */
  readonly isShared?: boolean;
}

const PRIVATE = { mode: 0o600, flag: 'wx' };

const draftOf = (file: string, isShared = false): string => `${file}.${isShared ? process.pid : 'new'}`;

export async function replaceFile(
  name: string,
  content: string | Buffer,
  { mode, isDurable = true, isShared }: ReplaceOptions = {},
): Promise<void> {
  const file = heldPath(name);
  const draft = draftOf(file, isShared);
  await fs.rm(draft, { force: true });
  await fs.writeFile(draft, content, PRIVATE);
  if (mode !== undefined) await fs.chmod(draft, mode);
  if (isDurable) await syncPath(draft);
  await fs.rename(draft, file);
  if (isDurable) await syncPath(path.dirname(file));
}

/** Leaves a draft as large as `file`. The next replacement deletes it first, and so finds space on a full disk. */
export function keepRoomToReplace(file: string): void {
  writeFileSync(draftOf(file), Buffer.alloc(statSync(file).size, ' '), { mode: PRIVATE.mode });
}

/** Blocks the thread until it is done. */
export function replaceFileNow(
  name: string,
  content: string | Buffer,
  { mode, isDurable = true, isShared }: ReplaceOptions = {},
): void {
  const file = heldPath(name);
  const draft = draftOf(file, isShared);
  removeFile(draft);
  try {
    writeFileSync(draft, content, PRIVATE);
    if (mode !== undefined) chmodSync(draft, mode);
    if (isDurable) syncPathNow(draft);
    renameSync(draft, file);
  } catch (err) {
    removeFile(draft);
    throw err;
  }
  if (isDurable) syncPathNow(path.dirname(file));
}
