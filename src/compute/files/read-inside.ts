/**
 * Safely reads files in a data directory that others can write to. The daemon may run as root, and a database
 * superuser must not be able to use a link named like a settings file to make it read what PostgreSQL's own
 * account cannot.
 */
import {
  closeSync,
  constants,
  fstatSync,
  openSync,
  readFile,
  readFileSync,
  readlinkSync,
  realpathSync,
} from 'node:fs';
import path from 'node:path';
import { promisify } from 'node:util';
import { unlessAbsentNow } from '../../base/absent-files.js';
import { DbError } from '../../base/errors.js';
import { MEBIBYTE, USER_FILE_BYTES_MAX } from '../../base/user-file.js';

/** Up to this size a file is read at once, which costs less than waking a thread of the pool. */
const SMALL_BYTES = 256 * 1024;

/**
 * Returns the file's content, or its real path if that is outside `dataDir`, or null if it does not exist.
 * Throws COMPUTE_BAD_SETTINGS for a file with more than `maxBytes`; the default suits settings files.
 */
export async function readInside(
  dataDir: string,
  name: string,
  maxBytes = USER_FILE_BYTES_MAX,
): Promise<Buffer | string | null> {
  const open = (): number => openSync(path.join(dataDir, name), constants.O_RDONLY | constants.O_NONBLOCK);
  const fd = unlessAbsentNow(open, null, 'ENOTDIR', 'EACCES', 'ELOOP', 'ENXIO');
  if (fd === null) return null;
  try {
    // The real path of the open file, whatever the links on the way are by now.
    const real = readlinkSync(`/proc/self/fd/${fd}`);
    if (!isWithin(realpathSync.native(dataDir), real)) return real;
    const stat = fstatSync(fd);
    if (!stat.isFile()) return null;
    if (stat.size > maxBytes)
      throw new DbError(
        'COMPUTE_BAD_SETTINGS',
        `"${real}" is larger than the limit of ${maxBytes / MEBIBYTE} MiB`,
        {
          reaction: 'usage',
          hint: 'Shorten the file, or remove it.',
        },
      );
    return stat.size <= SMALL_BYTES ? readFileSync(fd) : await promisify(readFile)(fd);
  } finally {
    closeSync(fd);
  }
}

export function isWithin(directory: string, file: string): boolean {
  const name = path.relative(directory, file);
  return name !== '..' && !name.startsWith('../');
}
