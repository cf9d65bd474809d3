/** Work on files that need not exist. */
import { promises as fs, readFileSync } from 'node:fs';
import { isAbsent } from './errors.js';

export function unlessAbsent<T, U>(work: Promise<T>, instead: U): Promise<T | U> {
  return work.catch((err: unknown) => {
    if (isAbsent(err)) return instead;
    throw err;
  });
}

export function unlessAbsentNow<T, U>(work: () => T, instead: U): T | U {
  try {
    return work();
  } catch (err) {
    if (isAbsent(err)) return instead;
    throw err;
  }
}

/** Returns null if the file does not exist or may not be read, or is in /proc and its process has just ended. */
export function readIfThere(file: string): string | null {
  try {
    return readFileSync(file, 'utf8');
  } catch (err) {
    if (['ENOENT', 'EACCES', 'ESRCH'].includes((err as NodeJS.ErrnoException).code ?? '')) return null;
    throw err;
  }
}

/** True also for a symbolic link whose target is missing. */
export async function isThere(file: string): Promise<boolean> {
  return (await unlessAbsent(fs.lstat(file), null)) !== null;
}
