/**
 * The one error type of the project. `code` is stable (AREA_REASON) and part of the interface; `message` says
 * what failed and where (file, PageKey, LSN); `hint` says what to do next.
 *
 * The `reaction` says how a caller handles it:
 *   retry    a peer failed, or the fault is temporary: try again, elsewhere or later
 *   fence    another writer holds a newer epoch: stop writing at once
 *   corrupt  bytes on disk or on the wire are not what was written: quarantine, fetch from a peer
 *   usage    the caller's input is wrong: print message and hint, exit with a usage error
 *   bug      a broken invariant: crash, let the supervisor restart
 */
import { withDirectoryNames } from './held-paths.js';
import { abridged } from './printable.js';
import type { ErrorCode } from './error-codes.js';

export type { ErrorCode };
export type Reaction = 'retry' | 'fence' | 'corrupt' | 'usage' | 'bug';

export interface DbErrorOptions {
  reaction?: Reaction;
  hint?: string;
  cause?: unknown;
  /** Structured facts for logs (never secrets). */
  details?: Record<string, unknown>;
}

export class DbError extends Error {
  /** One of error-codes.ts, unless a peer of another release has sent the error. */
  readonly code: string;
  readonly reaction: Reaction;
  readonly hint: string | undefined;
  readonly details: Record<string, unknown> | undefined;

  constructor(code: ErrorCode, message: string, options: DbErrorOptions = {}) {
    super(abridged(message), options.cause === undefined ? undefined : { cause: options.cause });
    this.name = 'DbError';
    this.code = code;
    this.reaction = options.reaction ?? AREAS.find(([, area]) => area.test(code))?.[0] ?? 'bug';
    this.hint = options.hint && abridged(options.hint);
    this.details = options.details;
  }
}

/** The areas of the codes that have each reaction, unless the thrower specifies another. All others mean a bug. */
const AREAS: readonly (readonly [Reaction, RegExp])[] = [
  ['fence', /^EPOCH_/],
  ['corrupt', /^(LOG|PAGE|REDO|WAL)_/],
  ['retry', /^(CATCHUP|FILL|LEASE|NET|NODE|QUORUM|REBUILD|SCRUB)_/],
  [
    'usage',
    /^(BACKUP|BRANCH|CLUSTER|DATABASE|EXPORT|HISTORY|IMPORT|INSTALL|MEMBER|MOMENT|PSQL|RESTORE|ROLE|SQL|UPGRADE|USAGE)_|^INTERRUPTED$/,
  ],
];

/** An error with the code of another, which is also its cause. */
export function reworded(err: DbError, message: string, options: DbErrorOptions): DbError {
  return new DbError(err.code as ErrorCode, message, { cause: err, ...options });
}

export function isDbError(err: unknown, code?: string): err is DbError {
  return err instanceof DbError && (code === undefined || err.code === code);
}

/** A handler for catch() that gives `instead` for a DbError: for any, or only for those with one of the `codes`. */
export function fallBackTo<T>(instead: T, ...codes: ErrorCode[]): (err: unknown) => T {
  return (err) => {
    if (isDbError(err) && (codes.length === 0 || codes.includes(err.code as ErrorCode))) return instead;
    throw err;
  };
}

/** A handler for catch() that passes on all errors but those with one of these codes. */
export function ignoring(...codes: [ErrorCode, ...ErrorCode[]]): (err: unknown) => void {
  return fallBackTo(undefined, ...codes);
}

/** The texts of system errors, as the C library and PostgreSQL's programs print them. */
export const ERRNO_WORDS: Readonly<Record<string, string>> = {
  EACCES: 'Permission denied',
  EPERM: 'Operation not permitted',
  ENOENT: 'No such file or directory',
  ENOTDIR: 'Not a directory',
  EISDIR: 'Is a directory',
  EEXIST: 'File exists',
  EMFILE: 'Too many open files',
  EROFS: 'Read-only file system',
  ENOSPC: 'No space left on device',
  EPIPE: 'Broken pipe',
};

/** Returns "Permission denied" for EACCES, and so on; for anything else, the error's own message. */
export function errnoWords(err: unknown): string {
  return ERRNO_WORDS[(err as NodeJS.ErrnoException).code ?? ''] ?? errorMessage(err);
}

/** Formats a system error as `cannot mkdir "/x": Permission denied`; other errors keep their message. */
export function failureMessage(err: unknown): string {
  const { code, syscall, path: file } = (err ?? {}) as NodeJS.ErrnoException;
  if (err instanceof DbError || !code || !ERRNO_WORDS[code] || !syscall) return errorMessage(err);
  return `cannot ${syscall}${file ? ` "${file}"` : ''}: ${ERRNO_WORDS[code]}`;
}

/** Message of anything thrown, for logs and user output. */
export function errorMessage(err: unknown): string {
  // A block has failed, and then the release of its resource too.
  if (err instanceof SuppressedError)
    return `${errorMessage(err.suppressed)}; then: ${errorMessage(err.error)}`;
  return withDirectoryNames(err instanceof Error ? err.message : String(err));
}

/** For a warning, which has no line for a hint. */
export function withHint(err: unknown): string {
  return isDbError(err) && err.hint ? `${err.message} (${err.hint})` : errorMessage(err);
}

/** Whether a system error has one of these codes. */
export function hasErrno(err: unknown, ...codes: string[]): boolean {
  return codes.includes((err as NodeJS.ErrnoException | null)?.code ?? '');
}

/** Whether a file system error means that a file does not exist. */
export function isAbsent(err: unknown): boolean {
  return hasErrno(err, 'ENOENT');
}
