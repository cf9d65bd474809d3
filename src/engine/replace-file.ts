/** Replaces a small private file, such as a secret or a node's settings. */
import { closeSync, fchmodSync, fsyncSync, openSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { syncPathNow } from './sync-path.js';

/**
 * A crash leaves the old content or the new. The file gets `mode` whatever the umask is; by default only the owner can
 * read it. Durable on return.
 */
export function replaceFile(file: string, text: string, mode = 0o600): void {
  const next = `${file}.new`;
  rmSync(next, { force: true });
  const fd = openSync(next, 'wx', 0o600);
  try {
    writeFileSync(fd, text);
    fchmodSync(fd, mode);
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
  renameSync(next, file);
  syncPathNow(path.dirname(file));
}
