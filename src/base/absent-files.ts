/** Work on files that need not exist. */
import { mkdirSync, promises as fs, readFileSync, unlinkSync } from 'node:fs';
import path from 'node:path';
import { hasErrno } from './errors.js';

/** `alike`: the codes of other errors that count as absence, such as ENOTDIR. */
export function unlessAbsent<T, U>(work: Promise<T>, instead: U, ...alike: string[]): Promise<T | U> {
  return work.catch((err: unknown) => {
    if (hasErrno(err, 'ENOENT', ...alike)) return instead;
    throw err;
  });
}

export function unlessAbsentNow<T, U>(work: () => T, instead: U, ...alike: string[]): T | U {
  try {
    return work();
  } catch (err) {
    if (hasErrno(err, 'ENOENT', ...alike)) return instead;
    throw err;
  }
}

/** Unlike rmSync(), this throws errors that have their code, such as EROFS. */
export function removeFile(file: string): void {
  unlessAbsentNow(() => unlinkSync(file), undefined);
}

/** Returns null if the file does not exist or may not be read, or is in /proc and its process has just ended. */
export function readIfThere(file: string): string | null {
  return unlessAbsentNow(() => readFileSync(file, 'utf8'), null, 'EACCES', 'ESRCH');
}

/** Returns null unless the text is JSON. A power failure may leave a file that was not synced empty. */
export function jsonOrNull<T>(text: string | null): T | null {
  try {
    return JSON.parse(text ?? 'null') as T | null;
  } catch (err) {
    if (err instanceof SyntaxError) return null;
    throw err;
  }
}

/** Returns null if the file does not exist, or is not JSON. */
export async function readJson<T>(file: string): Promise<T | null> {
  return jsonOrNull(await unlessAbsent(fs.readFile(file, 'utf8'), null));
}

export function readJsonNow<T>(file: string): T | null {
  return jsonOrNull(unlessAbsentNow(() => readFileSync(file, 'utf8'), null));
}

/** True also for a symbolic link whose target is missing. */
export async function isThere(file: string): Promise<boolean> {
  return (await unlessAbsent(fs.lstat(file), null)) !== null;
}

/**
 * Creates a directory unless it exists. Unlike a recursive mkdir, it fails if the parent is gone, and so never brings
 * back a cluster's directory that somebody has moved or deleted.
 */
export function makeSubdirectory(directory: string, mode: number): void {
  try {
    mkdirSync(directory, { mode });
  } catch (err) {
    if (!hasErrno(err, 'EEXIST')) throw err;
  }
}

/** Node.js's "recursive" option would loop forever below a held directory (held-paths.ts) that has been deleted. */
export function makeWithParents(directory: string, mode: number): void {
  try {
    makeSubdirectory(directory, mode);
  } catch (err) {
    if (!hasErrno(err, 'ENOENT') || path.dirname(directory) === directory) throw err;
    makeWithParents(path.dirname(directory), mode);
    makeSubdirectory(directory, mode);
  }
}
