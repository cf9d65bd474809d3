/** Removes the limits on replication slots that "aurora initdb" has put into postgresql.conf up to release 0.13. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../engine/absent-files.js';
import { writeFiles } from '../files/file-bundle.js';
import type { FileOwner } from '../pagein/files.js';
import { MAIN_FILE } from './flattened.js';

/** Only the lines right after the comment are ours. It goes with them, so a limit that a user sets later stays. */
const BLOCK =
  /^# Replication slots (?:outlive the compute\. Beyond .*|survive the loss of a compute\. .*\n# abandoned slot .*)\n((?:.+\n){0,2})/m;
const LIMITS = /^(max_slot_wal_keep_size = 10GB|idle_replication_slot_timeout = 7d)\n/gm;

export function withoutFormerLimits(text: string): string {
  return text.replace(BLOCK, (_, lines: string) => lines.replaceAll(LIMITS, ''));
}

/** Changes a new data directory. Returns the file that the volume is to get; null if it had no such lines. */
export async function removeFormerLimits(dataDir: string, owner: FileOwner | null): Promise<Buffer | null> {
  const before = await unlessAbsent(fs.readFile(path.join(dataDir, MAIN_FILE), 'latin1'), '');
  const content = Buffer.from(withoutFormerLimits(before), 'latin1');
  if (content.length === before.length) return null;
  await writeFiles(dataDir, [{ name: MAIN_FILE, content }], owner, true);
  return content;
}
