/**
 * The marker file that says that a cluster's directory was copied while the original stays in use. The volume
 * is not new, so nothing else tells the next primary to disable what the copy has inherited (first-start.ts).
 */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { syncPath } from '../../base/sync-path.js';

export async function markCopied(file: string): Promise<void> {
  await fs.writeFile(file, '', { mode: 0o600, flush: true });
  await syncPath(path.dirname(file));
}

/** Removes the marker durably, so that no later start disables what the user enables from now on. */
export async function forgetCopied(file: string): Promise<void> {
  await fs.rm(file, { force: true });
  await syncPath(path.dirname(file));
}
