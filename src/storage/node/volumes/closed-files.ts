/**
 * Finds closed branches whose files were removed or cut short while the node was down. Opening a branch shows that, but
 * costs too much to do for all at each start. So a branch is opened only if its files are not as it left them.
 */
import { createHash } from 'node:crypto';
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../../base/absent-files.js';

/** Returns a hash of the names and sizes of all files in and below the directories, which need not exist. */
export async function listingOf(directories: readonly string[]): Promise<string> {
  const lines = await Promise.all(directories.map((dir, index) => linesOf(dir, String(index))));
  return createHash('sha256').update(lines.flat().sort().join('\n')).digest('hex').slice(0, 16);
}

/** The names begin with `name` instead of `dir`, because a node's directory may be moved. */
async function linesOf(dir: string, name: string): Promise<string[]> {
  const lines: string[] = [];
  for (const entry of await unlessAbsent(fs.readdir(dir, { withFileTypes: true }), [], 'ENOTDIR')) {
    const [file, below] = [path.join(dir, entry.name), `${name}/${entry.name}`];
    if (entry.isDirectory()) lines.push(...(await linesOf(file, below)));
    else lines.push(`${below} ${(await unlessAbsent(fs.stat(file), null))?.size}`);
  }
  return lines;
}
