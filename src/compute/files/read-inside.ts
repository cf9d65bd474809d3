/**
 * Safely reads files in a data directory that others can write to. The daemon may run as root, and a database
 * superuser must not be able to use a link named like a settings file to make it read what PostgreSQL's own
 * account cannot.
 */
import { constants, promises as fs } from 'node:fs';
import path from 'node:path';

const ABSENT = new Set(['ENOENT', 'ENOTDIR', 'EACCES', 'ELOOP', 'ENXIO']);

/**
 * Returns the file's content, or its real path if that is outside `dataDir`, or null if it does not exist.
 */
export async function readInside(dataDir: string, name: string): Promise<Buffer | string | null> {
  let handle: fs.FileHandle;
  try {
    handle = await fs.open(path.join(dataDir, name), constants.O_RDONLY | constants.O_NONBLOCK);
  } catch (err) {
    if (ABSENT.has((err as NodeJS.ErrnoException).code ?? '')) return null;
    throw err;
  }
  try {
    // The real path of the open file, whatever the links on the way are by now.
    const real = await fs.readlink(`/proc/self/fd/${handle.fd}`);
    if (!isWithin(await fs.realpath(dataDir), real)) return real;
    return (await handle.stat()).isFile() ? await handle.readFile() : null;
  } finally {
    await handle.close();
  }
}

export function isWithin(directory: string, file: string): boolean {
  const name = path.relative(directory, file);
  return name !== '..' && !name.startsWith('../');
}
