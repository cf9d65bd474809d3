/** Removes from a primary's postgresql.conf what migrations/slot-limits.ts finds in it. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../base/absent-files.js';
import { withoutFormerLimits } from '../../migrations/slot-limits.js';
import { writeFiles } from '../files/file-bundle.js';
import type { FileOwner } from '../pagein/files.js';
import { MAIN_FILE } from './flattened.js';

/** Changes a new data directory. Returns the file that the volume is to get; null if it had no such lines. */
export async function removeFormerLimits(dataDir: string, owner: FileOwner | null): Promise<Buffer | null> {
  const before = await unlessAbsent(fs.readFile(path.join(dataDir, MAIN_FILE), 'latin1'), '');
  const content = Buffer.from(withoutFormerLimits(before), 'latin1');
  if (content.length === before.length) return null;
  await writeFiles(dataDir, [{ name: MAIN_FILE, content }], owner, true);
  return content;
}
