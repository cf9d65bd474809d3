/** The files that a following cluster keeps on one host, and never in the volume. Some hold a password. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { unlessAbsent } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import { replaceFile } from '../../base/replace-file.js';
import type { Rule } from '../../base/rules.js';
import { parseStored } from '../../base/stored-json.js';
import { syncPath } from '../../base/sync-path.js';

/** Undefined if the file does not exist. Throws USAGE_CONFIG with `hint` if it is damaged. */
export async function readPrivate<T>(file: string, schema: Rule, hint: string): Promise<T | undefined> {
  const text = await unlessAbsent(fs.readFile(file, 'utf8'), null);
  if (text === null) return undefined;
  return parseStored<T>(text, schema, () => new DbError('USAGE_CONFIG', `"${file}" is damaged`, { hint }));
}

/** Durably replaces the file, or removes it if `content` is null. Creates its directory if needed. */
export async function writePrivate(file: string, content: string | Buffer | null): Promise<void> {
  const directory = path.dirname(file);
  if ((await fs.mkdir(directory, { recursive: true, mode: 0o700 })) !== undefined)
    await syncPath(path.dirname(directory));
  if (content !== null) return replaceFile(file, content, { isShared: true });
  await fs.rm(file, { force: true });
  await syncPath(directory);
}
