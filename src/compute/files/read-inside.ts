/**
 * Reads files of a data directory that others can write to: the daemon may be root, and a database superuser
 * must not make it read files that PostgreSQL's own account cannot, by a link under the name of a settings
 * file.
 */
import { constants, promises as fs } from 'node:fs';
import path from 'node:path';

const ABSENT = new Set(['ENOENT', 'ENOTDIR', 'EACCES', 'ELOOP', 'ENXIO']);

/**
 * The file's content; the path that it really has, if that
 * is outside of `dataDir`; null when there is no such file.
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
