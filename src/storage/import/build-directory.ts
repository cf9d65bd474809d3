/** Creates a directory so that a crash leaves all of it or none. */
import { promises as fs } from 'node:fs';
import path from 'node:path';
import { syncPath } from '../../base/sync-path.js';
import { exists, list, refusal } from './import-source.js';

/**
 * Creates the directory `dir` by filling `<dir>.partial` and renaming it. A crash leaves either the complete
 * directory or the partial one, which the next attempt removes. `build` must sync and close its own files.
 * Throws IMPORT_TARGET_EXISTS.
 */
export async function buildDirectory<T>(dir: string, build: (partialDir: string) => Promise<T>): Promise<T> {
  if ((await list(dir)).length > 0 || ((await exists(dir)) && !(await fs.stat(dir)).isDirectory()))
    throw refusal(
      'IMPORT_TARGET_EXISTS',
      `${dir} exists and is not empty`,
      'Choose another directory, or remove it.',
    );
  const partial = `${dir}.partial`;
  await fs.rm(partial, { recursive: true, force: true });
  await fs.mkdir(partial, { recursive: true, mode: 0o700 });
  try {
    const result = await build(partial);
    await syncDirectories(partial);
    if (await exists(dir)) await fs.rmdir(dir);
    await fs.rename(partial, dir);
    await syncPath(path.dirname(dir));
    return result;
  } catch (err) {
    await fs.rm(partial, { recursive: true, force: true });
    throw err;
  }
}

/** Syncs the entries of a directory and of those below it (not the contents of files). */
async function syncDirectories(dir: string): Promise<void> {
  for (const entry of await list(dir))
    if (entry.isDirectory()) await syncDirectories(path.join(dir, entry.name));
  await syncPath(dir);
}
