/**
 * Settings that `aurora config reset` reset while nothing was running. They are listed in a file in the
 * cluster's directory. The next primary starts without them, stores that in the volume, and removes the file.
 */
import { promises as fs, readFileSync } from 'node:fs';
import path from 'node:path';
import { removeFile, unlessAbsentNow } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import { replaceFileNow } from '../../base/replace-file.js';
import { parseStored, TEXTS } from '../../base/stored-json.js';
import { confEntries } from '../files/named-files.js';
import { writeFiles } from '../files/file-bundle.js';
import type { FileOwner } from '../pagein/files.js';
import { ALTERED_FILE } from '../files/volume-files.js';

/** Returns the names in lower case, or none if the file does not exist. Throws COMPUTE_RESETS. */
export function readResets(file: string): string[] {
  const text = unlessAbsentNow(() => readFileSync(file, 'utf8'), null);
  if (text === null) return [];

  return parseStored(
    text,
    TEXTS,
    () =>
      new DbError('COMPUTE_RESETS', `could not read "${file}": it is damaged`, {
        reaction: 'usage',
        hint: 'It lists settings that "aurora config reset" reset while nothing was running. Remove it, and reset them again.',
      }),
  );
}

/** Durably adds names to the file. Throws COMPUTE_RESETS. */
export function recordResets(file: string, names: readonly string[]): void {
  const all = new Set([...readResets(file), ...names.map((name) => name.toLowerCase())]);
  replaceFileNow(file, JSON.stringify([...all]));
}

/** Removes these names from the file, once the volume has the resets. Throws COMPUTE_RESETS. */
export function forgetResets(file: string, names: readonly string[]): void {
  const rest = readResets(file).filter((name) => !names.includes(name));
  if (rest.length > 0) replaceFileNow(file, JSON.stringify(rest));
  else removeFile(file);
}

/**
 * Takes settings out of a new data directory, before PostgreSQL starts. Returns the file that the volume is
 * to get, null when nothing was set there.
 */
export async function applyResets(
  dataDir: string,
  names: readonly string[],
  owner: FileOwner | null,
): Promise<Buffer | null> {
  if (names.length === 0) return null;
  const content = withoutSettings(await fs.readFile(path.join(dataDir, ALTERED_FILE), 'utf8'), names);
  if (content) await writeFiles(dataDir, [{ name: ALTERED_FILE, content }], owner, true);
  return content;
}

/** Removes the lines that set any of `names`; null if there is none. */
export function withoutSettings(text: string, names: readonly string[]): Buffer | null {
  const gone = new Set(confEntries(text).flatMap(({ name, index }) => (names.includes(name) ? [index] : [])));
  const lines = text.split('\n').filter((_, index) => !gone.has(index));
  return gone.size === 0 ? null : Buffer.from(lines.join('\n'));
}
