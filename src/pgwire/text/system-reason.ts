/** Failures of the file system in the C library's words, as libpq and psql print them. */

const REASONS: Record<string, string> = {
  ENOENT: 'No such file or directory',
  EACCES: 'Permission denied',
  EISDIR: 'Is a directory',
  ENOTDIR: 'Not a directory',
  ENOSPC: 'No space left on device',
  EROFS: 'Read-only file system',
  EEXIST: 'File exists',
  EMFILE: 'Too many open files',
};

/** strerror() of what a file operation threw. */
export function systemReason(err: unknown): string {
  const { code, message } = err as NodeJS.ErrnoException;
  return (code !== undefined && REASONS[code]) || message;
}
