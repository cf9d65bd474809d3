/** Replaces a small private file, such as a secret or a node's settings. */
import { closeSync, fsyncSync, openSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { syncPathNow } from './sync-path.js';

/** A crash leaves the old content or the new. Only the owner can read the file. Durable on return. */
export function replaceFile(file: string, text: string): void {
  const next = `${file}.new`;
  rmSync(next, { force: true });
  const fd = openSync(next, 'wx', 0o600);
  try {
    writeFileSync(fd, text);
    fsyncSync(fd);
  } finally {
    closeSync(fd);
  }
  renameSync(next, file);
  syncPathNow(path.dirname(file));
}
